//! Handshake of the Erlang distribution: exchanges names, and proves that both nodes have the same cookie.

#[cfg(test)]
mod tests;

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::{
    flags::Flags,
    handshake_message::{HandshakeMessageError, MESSAGE_BYTES_MAX, Message, Status, is_equal, proof},
};

/// Beginning of a TLS alert: its type and the first byte of the version. A TLS node answers with it. As a
/// length it would exceed the limit.
const TLS_ALERT: [u8; 2] = [21, 3];

/// Creation of an unregistered node. OTP does not use this value itself.
pub(crate) const UNREGISTERED_CREATION: u32 = 4;

/// Length field before each handshake message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Length {
    /// Two bytes, over TCP.
    Two,
    /// Four bytes, over TLS.
    Four,
}

/// Identity of this node in a handshake.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hello<'a> {
    pub(crate) name: Name<'a>,
    pub(crate) cookie: &'a [u8],
}

/// Stream of messages with a length field.
struct Messages<'a, S> {
    stream: &'a mut S,
    length: Length,
}

/// Name of this node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Name<'a> {
    /// Full name, with the creation from epmd.
    Static { name: &'a str, creation: u32 },
    /// The other node chooses a name with this host.
    Dynamic { host: &'a str },
}

/// Other node after a successful handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) name: String,
    pub(crate) creation: u32,
    pub(crate) flags: Flags,
    /// Name of this node on the connection.
    pub(crate) own_name: String,
    pub(crate) own_creation: u32,
}

/// Reason why the handshake failed. The stream is no longer usable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// The other node closed the connection after it received the proof of this node.
    #[error("the node rejected the cookie")]
    CookieRejected,
    /// The proof of the other node is wrong.
    #[error("the node has another cookie")]
    PeerCookieMismatch,
    /// The other node refuses this node by name, or requires a missing capability. Its log contains the
    /// reason.
    #[error("the node refuses this node; its log contains the reason")]
    NotAllowed,
    /// The other node connects to this node itself, or has the same name.
    #[error("the node uses a connection that it opened itself")]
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
    #[error("unexpected handshake message")]
    Unexpected,
    /// The connection ended before the cookies were compared.
    #[error("the node closed the connection during the handshake; it may require TLS")]
    Closed,
    #[error("the connection failed during the handshake: {}", .0.kind())]
    Io(io::Error),
}

/// Performs the handshake as the connecting node. `expected` is the required name of the other node, or
/// `None` for any.
///
/// # Errors
/// [`HandshakeError`].
pub(crate) async fn initiate<S>(
    stream: &mut S,
    length: Length,
    hello: Hello<'_>,
    expected: Option<&str>,
) -> Result<Peer, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut messages = Messages { stream, length };
    let (name, creation, flags) = match hello.name {
        Name::Static { name, creation } => (name, creation, Flags::OURS),
        Name::Dynamic { host } => (host, 0, Flags::OURS.with(Flags::NAME_ME)),
    };
    messages.send(&Message::Name { flags, creation, name: name.to_owned() }).await?;
    let (own_name, own_creation) = match Message::decode(&messages.receive().await?)? {
        Message::Status(Status::Named { name, creation }) => (name, creation),
        Message::Status(Status::Ok | Status::OkSimultaneous) => (name.to_owned(), creation),
        Message::Status(Status::Alive) => {
            // This node owns the name, so an older connection of this name is dead.
            messages.send(&Message::Status(Status::IsDead(true))).await?;
            (name.to_owned(), creation)
        }
        Message::Status(Status::Nok) => return Err(HandshakeError::Nok),
        Message::Status(Status::NotAllowed) => return Err(HandshakeError::NotAllowed),
        _ => return Err(HandshakeError::Unexpected),
    };
    let challenge = Message::decode_challenge(&messages.receive().await?)?;
    let Message::Challenge { flags, challenge, creation, name } = challenge else {
        return Err(HandshakeError::Unexpected);
    };
    if expected.is_some_and(|expected| expected != name) {
        return Err(HandshakeError::OtherNode { found: name });
    }
    check_flags(flags)?;
    let challenge_sent = random()?;
    messages
        .send(&Message::Reply { challenge: challenge_sent, digest: proof(hello.cookie, challenge) })
        .await?;
    let ack = match messages.receive().await {
        Err(HandshakeError::Closed) => return Err(HandshakeError::CookieRejected),
        other => Message::decode(&other?)?,
    };
    match ack {
        Message::Ack { digest } if is_equal(&digest, &proof(hello.cookie, challenge_sent)) => {
            Ok(Peer { name, creation, flags, own_name, own_creation })
        }
        Message::Ack { .. } => Err(HandshakeError::PeerCookieMismatch),
        _ => Err(HandshakeError::Unexpected),
    }
}

/// Requests the capabilities of a node. Ends the handshake at the challenge, before any cookie is used.
///
/// # Errors
/// [`HandshakeError`].
pub(crate) async fn request_flags<S>(stream: &mut S, name: &str) -> Result<Flags, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut messages = Messages { stream, length: Length::Two };
    let (creation, name) = (UNREGISTERED_CREATION, name.to_owned());
    messages.send(&Message::Name { flags: Flags::OURS, creation, name }).await?;
    match Message::decode(&messages.receive().await?)? {
        Message::Status(Status::Ok | Status::OkSimultaneous) => {}
        // The node still has the connection of an earlier request.
        Message::Status(Status::Nok | Status::Alive) => return Err(HandshakeError::Nok),
        _ => return Err(HandshakeError::Unexpected),
    }
    match Message::decode_challenge(&messages.receive().await?)? {
        Message::Challenge { flags, .. } => Ok(flags),
        _ => Err(HandshakeError::Unexpected),
    }
}

fn check_flags(flags: Flags) -> Result<(), HandshakeError> {
    if flags.has(Flags::HANDSHAKE_23) { Ok(()) } else { Err(HandshakeError::Flags(flags)) }
}

fn random() -> Result<u32, HandshakeError> {
    getrandom::u32().map_err(|error| HandshakeError::Io(io::Error::other(error.to_string())))
}

impl<S: AsyncRead + AsyncWrite + Unpin> Messages<'_, S> {
    /// Each message is one write, because a second one would wait for the acknowledgement of the first.
    async fn send(&mut self, message: &Message) -> Result<(), HandshakeError> {
        let message = message.encode();
        let length = u16::try_from(message.len()).map_err(|_error| HandshakeError::TooLong(message.len()))?;
        let frame = match self.length {
            Length::Two => [&length.to_be_bytes()[..], &message].concat(),
            Length::Four => [&u32::from(length).to_be_bytes()[..], &message].concat(),
        };
        self.stream.write_all(&frame).await.map_err(io_error)?;
        self.stream.flush().await.map_err(io_error)
    }

    async fn receive(&mut self) -> Result<Vec<u8>, HandshakeError> {
        let length = match self.length {
            Length::Two => {
                let length = self.array().await?;
                if length == TLS_ALERT {
                    return Err(HandshakeError::TlsRequired);
                }
                usize::from(u16::from_be_bytes(length))
            }
            Length::Four => usize::try_from(u32::from_be_bytes(self.array().await?)).unwrap_or(usize::MAX),
        };
        if length > MESSAGE_BYTES_MAX {
            return Err(HandshakeError::TooLong(length));
        }
        let mut message = vec![0; length];
        self.stream.read_exact(&mut message).await.map_err(io_error)?;
        Ok(message)
    }

    async fn array<const N: usize>(&mut self) -> Result<[u8; N], HandshakeError> {
        let mut array = [0; N];
        self.stream.read_exact(&mut array).await.map_err(io_error)?;
        Ok(array)
    }
}

fn io_error(error: io::Error) -> HandshakeError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => {
            HandshakeError::Closed
        }
        _ => HandshakeError::Io(error),
    }
}
