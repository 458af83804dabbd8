//! The [distribution handshake], in which two nodes exchange names and prove that they share a cookie. We
//! only ever initiate it.
//!
//! [distribution handshake]: https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#distribution-handshake

#[cfg(test)]
mod tests;

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    connection::Stream,
    flags::Flags,
    handshake_message::{self, Challenge, HandshakeMessageError, MESSAGE_BYTES_MAX, Status, is_equal, proof},
};

/// The first two bytes of a TLS alert, which is how a TLS node answers plain text. They can't be mistaken for
/// a length, because it would exceed the limit.
const TLS_ALERT: [u8; 2] = [21, 3];

/// Our creation. epmd normally assigns one, but we don't register there.
pub(crate) const UNREGISTERED_CREATION: u32 = 4;

/// The size of the length prefix on each handshake message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LengthPrefix {
    /// Two bytes, over TCP.
    Two,
    /// Four bytes, over TLS.
    Four,
}

/// Who we are in a handshake.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hello<'a> {
    pub(crate) name: &'a str,
    pub(crate) cookie: &'a [u8],
}

/// A stream of length-prefixed messages.
struct Messages<'a, S> {
    stream: &'a mut S,
    length: LengthPrefix,
}

/// Why the handshake failed. The stream is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// The node hung up after receiving our proof.
    #[error("the node rejected the cookie")]
    CookieRejected,
    /// The node's proof is wrong.
    #[error("the node has another cookie")]
    PeerCookieMismatch,
    /// The node doesn't allow our name, or needs a capability that we lack.
    #[error("the node refuses the connection; its log says why")]
    NotAllowed,
    /// The node is already setting up a connection under our name, or has that name itself.
    #[error("the node is busy with another connection under the same name")]
    Nok,
    /// Another node answered.
    #[error("another node answered: {found}")]
    OtherNode { found: String },
    /// The other node lacks a required capability.
    #[error("the node lacks required capabilities (flags {0:?}); OTP 23 or newer is required")]
    Flags(Flags),
    #[error("not an Erlang node: {0}")]
    Message(#[from] HandshakeMessageError),
    #[error("not an Erlang node: handshake message of {0} bytes")]
    TooLong(usize),
    /// The response is a TLS alert.
    #[error("the node requires TLS")]
    TlsRequired,
    /// The connection ended before the cookies were compared.
    #[error("the node closed the connection during the handshake; it may require TLS")]
    Closed,
    #[error("the connection failed during the handshake: {}", .0.kind())]
    Io(io::Error),
}

/// Performs the handshake with the node named `expected`, and returns that node's creation.
///
/// # Errors
/// [`HandshakeError`].
pub(crate) async fn initiate(
    stream: &mut impl Stream,
    length: LengthPrefix,
    hello: Hello<'_>,
    expected: &str,
) -> Result<u32, HandshakeError> {
    let mut messages = Messages { stream, length };
    match messages.introduce(hello.name).await? {
        Status::Ok => {}
        // Nobody else uses our name, so the connection that the node still has under it must be dead.
        Status::Alive => messages.send(handshake_message::REPLACE_OLD_CONNECTION).await?,
        Status::Nok => return Err(HandshakeError::Nok),
        Status::NotAllowed => return Err(HandshakeError::NotAllowed),
    }

    // Check who answered before we send anything that is derived from the cookie.
    let Challenge { flags, challenge, creation, name } = Challenge::decode(&messages.receive().await?)?;
    if name != expected {
        return Err(HandshakeError::OtherNode { found: name });
    }
    if !flags.has(Flags::HANDSHAKE_23) {
        return Err(HandshakeError::Flags(flags));
    }

    let our_challenge = getrandom::u32().map_err(|error| io::Error::other(error.to_string()))?;
    messages.send(&handshake_message::encode_reply(our_challenge, &proof(hello.cookie, challenge))).await?;
    let ack = match messages.receive().await {
        // The protocol has no message for a wrong cookie. The node just hangs up.
        Err(HandshakeError::Closed) => return Err(HandshakeError::CookieRejected),
        other => handshake_message::decode_ack(&other?)?,
    };
    if !is_equal(&ack, &proof(hello.cookie, our_challenge)) {
        return Err(HandshakeError::PeerCookieMismatch);
    }
    Ok(creation)
}

/// Asks a node for its capabilities. This stops at the challenge, so it needs no cookie.
///
/// # Errors
/// [`HandshakeError`].
pub(crate) async fn request_flags(stream: &mut impl Stream, name: &str) -> Result<Flags, HandshakeError> {
    let mut messages = Messages { stream, length: LengthPrefix::Two };
    match messages.introduce(name).await? {
        Status::Ok => Ok(Challenge::decode(&messages.receive().await?)?.flags),
        // The node hasn't yet cleaned up after an earlier request.
        Status::Nok | Status::Alive => Err(HandshakeError::Nok),
        Status::NotAllowed => Err(HandshakeError::NotAllowed),
    }
}

impl<S: Stream> Messages<'_, S> {
    /// Sends our name, and returns the node's answer.
    async fn introduce(&mut self, name: &str) -> Result<Status, HandshakeError> {
        self.send(&handshake_message::encode_name(Flags::OURS, UNREGISTERED_CREATION, name)).await?;
        Ok(Status::decode(&self.receive().await?)?)
    }

    /// Sends the length and the message in one write, because a second write would wait for the first one's ACK.
    async fn send(&mut self, message: &[u8]) -> Result<(), HandshakeError> {
        let length = u16::try_from(message.len()).map_err(|_error| HandshakeError::TooLong(message.len()))?;
        let frame = match self.length {
            LengthPrefix::Two => [&length.to_be_bytes()[..], message].concat(),
            LengthPrefix::Four => [&u32::from(length).to_be_bytes()[..], message].concat(),
        };
        self.stream.write_all(&frame).await?;
        Ok(self.stream.flush().await?)
    }

    async fn receive(&mut self) -> Result<Vec<u8>, HandshakeError> {
        let length = match self.length {
            LengthPrefix::Two => {
                let length = self.stream.read_u16().await?;
                if length.to_be_bytes() == TLS_ALERT {
                    return Err(HandshakeError::TlsRequired);
                }
                usize::from(length)
            }
            LengthPrefix::Four => self.stream.read_u32().await?.try_into().unwrap_or(usize::MAX),
        };
        if length > MESSAGE_BYTES_MAX {
            return Err(HandshakeError::TooLong(length));
        }
        let mut message = vec![0; length];
        self.stream.read_exact(&mut message).await?;
        Ok(message)
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        if is_closed(&error) { Self::Closed } else { Self::Io(error) }
    }
}

/// Whether an error means that the other node has hung up.
pub(super) fn is_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
    )
}
