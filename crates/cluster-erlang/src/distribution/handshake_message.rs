//! Version 6 of the handshake messages, without their length prefix.
//!
//! ```text
//!  connecting node                    accepting node
//!    N flags creation name  --------->
//!                           <---------  s status           ok | ok_simultaneous | nok | not_allowed | alive
//!    s true | false         --------->                     only after alive
//!                           <---------  N flags challenge creation name
//!    r challenge digest     --------->
//!                           <---------  a digest
//! ```
//!
//! A digest is the MD5 hash of the cookie followed by the other side's challenge in decimal.

#[cfg(test)]
mod tests;

use md5::{Digest as _, Md5};

use super::flags::Flags;
use crate::byte_reader::{ByteReader, Truncated};

/// Maximum size of a handshake message in bytes: a name of 255 characters and some numbers.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2_048;

/// The MD5 hash of the cookie and a challenge, which the specification calls a digest.
pub(crate) type Proof = [u8; 16];

/// Our answer to [`Status::Alive`].
pub(crate) const REPLACE_OLD_CONNECTION: &[u8] = b"strue";

/// The accepting node's answer to our name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// The handshake continues. This includes `ok_simultaneous`.
    Ok,
    /// The node is already setting up a connection under our name, or has that name itself.
    Nok,
    /// The node doesn't allow us to connect.
    NotAllowed,
    /// The node already has a connection under our name, and asks whether to replace it.
    Alive,
}

/// The accepting node's description of itself, with the number that we must hash together with the cookie.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Challenge {
    pub(crate) flags: Flags,
    pub(crate) challenge: u32,
    pub(crate) creation: u32,
    pub(crate) name: String,
}

/// An invalid handshake message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HandshakeMessageError {
    #[error("incomplete handshake message")]
    Truncated,
    #[error("handshake message of unknown kind {0}")]
    Unknown(u8),
    /// The node runs OTP 22 or older.
    #[error("the node runs OTP 22 or older; OTP 23 or newer is required")]
    TooOld,
    #[error("unknown status {0:?}")]
    UnknownStatus(String),
    #[error("invalid node name")]
    Name,
}

impl From<Truncated> for HandshakeMessageError {
    fn from(Truncated: Truncated) -> Self {
        Self::Truncated
    }
}

/// Answers a challenge, which proves that we have the cookie.
pub(crate) fn proof(cookie: &[u8], challenge: u32) -> Proof {
    Md5::new().chain_update(cookie).chain_update(challenge.to_string()).finalize().into()
}

/// Compares two proofs in constant time.
pub(crate) fn is_equal(a: &Proof, b: &Proof) -> bool {
    a.iter().zip(b).fold(0, |differing, (a, b)| differing | (a ^ b)) == 0
}

/// Encodes the first message.
pub(crate) fn encode_name(flags: Flags, creation: u32, name: &str) -> Vec<u8> {
    // A name has at most 255 characters of four bytes, so its length fits.
    let length = u16::try_from(name.len()).unwrap_or(u16::MAX);
    [&b"N"[..], &flags.0.to_be_bytes(), &creation.to_be_bytes(), &length.to_be_bytes(), name.as_bytes()]
        .concat()
}

/// Encodes our own challenge, with the answer to the node's challenge.
pub(crate) fn encode_reply(challenge: u32, proof: &Proof) -> Vec<u8> {
    [&b"r"[..], &challenge.to_be_bytes(), proof].concat()
}

/// Decodes the last message: the node's answer to our challenge.
pub(crate) fn decode_ack(message: &[u8]) -> Result<Proof, HandshakeMessageError> {
    Ok(body(b'a', message)?.array()?)
}

impl Status {
    pub(crate) fn decode(message: &[u8]) -> Result<Self, HandshakeMessageError> {
        match body(b's', message)?.rest() {
            b"ok" | b"ok_simultaneous" => Ok(Self::Ok),
            b"nok" => Ok(Self::Nok),
            b"not_allowed" => Ok(Self::NotAllowed),
            b"alive" => Ok(Self::Alive),
            other => {
                let shown = other.get(..64).unwrap_or(other);
                Err(HandshakeMessageError::UnknownStatus(String::from_utf8_lossy(shown).into_owned()))
            }
        }
    }
}

impl Challenge {
    pub(crate) fn decode(message: &[u8]) -> Result<Self, HandshakeMessageError> {
        // Version 5 of the handshake used a lowercase tag.
        if message.starts_with(b"n") {
            return Err(HandshakeMessageError::TooOld);
        }

        let mut bytes = body(b'N', message)?;
        Ok(Self {
            flags: Flags(bytes.u64()?),
            challenge: bytes.u32()?,
            creation: bytes.u32()?,
            name: decode_name(bytes.prefixed()?)?,
        })
    }
}

/// Checks a message's tag, and returns what follows it.
fn body(tag: u8, message: &[u8]) -> Result<ByteReader<'_>, HandshakeMessageError> {
    let mut bytes = ByteReader::new(message);
    match bytes.u8()? {
        found if found == tag => Ok(bytes),
        other => Err(HandshakeMessageError::Unknown(other)),
    }
}

fn decode_name(name: &[u8]) -> Result<String, HandshakeMessageError> {
    // Nodes before OTP 26 encode names in Latin-1.
    let name = match str::from_utf8(name) {
        Ok(name) => name.to_owned(),
        Err(_latin1) => name.iter().copied().map(char::from).collect(),
    };
    if name.is_empty() || name.contains(char::is_control) {
        Err(HandshakeMessageError::Name)
    } else {
        Ok(name)
    }
}
