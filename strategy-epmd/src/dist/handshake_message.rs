//! Messages of the handshake, version 6, without their length field.
//!
//! ```text
//!  connecting node                    accepting node
//!    N flags creation name  --------->
//!                           <---------  s status           ok | ok_simultaneous | nok | not_allowed | alive | named:…
//!    s true | false         --------->                     only after alive
//!                           <---------  N flags challenge creation name
//!    r challenge digest     --------->
//!                           <---------  a digest
//! ```
//!
//! A digest is the MD5 hash of the cookie followed by the challenge of the other node as a decimal number.

#[cfg(test)]
mod tests;

use md5::{Digest as _, Md5};

use super::flags::Flags;
use crate::byte_reader::{ByteReader, Truncated};

/// Maximum size of a handshake message in bytes: a name of 255 characters and some numbers.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2_048;

/// MD5 hash of the cookie and a challenge.
pub(crate) type Proof = [u8; 16];

/// Handshake message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    Name { flags: Flags, creation: u32, name: String },
    Status(Status),
    Challenge { flags: Flags, challenge: u32, creation: u32, name: String },
    Reply { challenge: u32, digest: Proof },
    Ack { digest: Proof },
}

/// Response of the accepting node to the name of the connecting node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Status {
    Ok,
    /// Like `Ok`. The accepting node cancels its own connection attempt to this node.
    OkSimultaneous,
    /// The accepting node uses its own connection attempt to this node, or has the same name.
    Nok,
    /// The accepting node refuses this node.
    NotAllowed,
    /// The accepting node already has a connection with this name. The connecting node answers whether it is
    /// dead.
    Alive,
    /// The accepting node assigned a name.
    Named {
        name: String,
        creation: u32,
    },
    /// Response to `Alive`.
    IsDead(bool),
}

/// Error of a handshake message.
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

/// Returns the proof of a node that has the cookie.
pub(crate) fn proof(cookie: &[u8], challenge: u32) -> Proof {
    let mut hasher = Md5::new();
    hasher.update(cookie);
    hasher.update(challenge.to_string());
    hasher.finalize().into()
}

/// Compares two proofs in constant time.
pub(crate) fn is_equal(a: &Proof, b: &Proof) -> bool {
    a.iter().zip(b).fold(0, |differing, (a, b)| differing | (a ^ b)) == 0
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self {
            Self::Name { flags, creation, name } => {
                bytes.push(b'N');
                bytes.extend_from_slice(&flags.0.to_be_bytes());
                bytes.extend_from_slice(&creation.to_be_bytes());
                put_name(&mut bytes, name);
            }
            Self::Status(status) => {
                bytes.push(b's');
                status.encode(&mut bytes);
            }
            Self::Challenge { flags, challenge, creation, name } => {
                bytes.push(b'N');
                bytes.extend_from_slice(&flags.0.to_be_bytes());
                bytes.extend_from_slice(&challenge.to_be_bytes());
                bytes.extend_from_slice(&creation.to_be_bytes());
                put_name(&mut bytes, name);
            }
            Self::Reply { challenge, digest } => {
                bytes.push(b'r');
                bytes.extend_from_slice(&challenge.to_be_bytes());
                bytes.extend_from_slice(digest);
            }
            Self::Ack { digest } => {
                bytes.push(b'a');
                bytes.extend_from_slice(digest);
            }
        }
        bytes
    }

    /// Decodes the challenge. It begins with the same byte as the first message.
    pub(crate) fn decode_challenge(bytes: &[u8]) -> Result<Self, HandshakeMessageError> {
        let mut bytes = ByteReader::new(bytes);
        match bytes.u8()? {
            b'N' => {}
            b'n' => return Err(HandshakeMessageError::TooOld),
            other => return Err(HandshakeMessageError::Unknown(other)),
        }
        let flags = Flags(bytes.u64()?);
        let (challenge, creation) = (bytes.u32()?, bytes.u32()?);
        Ok(Self::Challenge { flags, challenge, creation, name: take_name(&mut bytes)? })
    }

    /// Decodes any other message.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, HandshakeMessageError> {
        let mut bytes = ByteReader::new(bytes);
        match bytes.u8()? {
            b's' => Status::decode(bytes.rest()).map(Self::Status),
            b'r' => Ok(Self::Reply { challenge: bytes.u32()?, digest: bytes.array()? }),
            b'a' => Ok(Self::Ack { digest: bytes.array()? }),
            other => Err(HandshakeMessageError::Unknown(other)),
        }
    }
}

const NAMED: &[u8] = b"named:";

impl Status {
    fn encode(&self, bytes: &mut Vec<u8>) {
        let word = match self {
            Self::Ok => "ok",
            Self::OkSimultaneous => "ok_simultaneous",
            Self::Nok => "nok",
            Self::NotAllowed => "not_allowed",
            Self::Alive => "alive",
            Self::IsDead(true) => "true",
            Self::IsDead(false) => "false",
            Self::Named { name, creation } => {
                bytes.extend_from_slice(NAMED);
                put_name(bytes, name);
                bytes.extend_from_slice(&creation.to_be_bytes());
                return;
            }
        };
        bytes.extend_from_slice(word.as_bytes());
    }

    fn decode(bytes: &[u8]) -> Result<Self, HandshakeMessageError> {
        if let Some(named) = bytes.strip_prefix(NAMED) {
            let mut named = ByteReader::new(named);
            let name = take_name(&mut named)?;
            return Ok(Self::Named { name, creation: named.u32()? });
        }
        match bytes {
            b"ok" => Ok(Self::Ok),
            b"ok_simultaneous" => Ok(Self::OkSimultaneous),
            b"nok" => Ok(Self::Nok),
            b"not_allowed" => Ok(Self::NotAllowed),
            b"alive" => Ok(Self::Alive),
            b"true" => Ok(Self::IsDead(true)),
            b"false" => Ok(Self::IsDead(false)),
            other => {
                let shown = other.get(..64).unwrap_or(other);
                Err(HandshakeMessageError::UnknownStatus(String::from_utf8_lossy(shown).into_owned()))
            }
        }
    }
}

fn put_name(bytes: &mut Vec<u8>, name: &str) {
    // Names have at most 255 characters of four bytes.
    bytes.extend_from_slice(&u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes());
    bytes.extend_from_slice(name.as_bytes());
}

fn take_name(bytes: &mut ByteReader<'_>) -> Result<String, HandshakeMessageError> {
    let length = bytes.u16()?.into();
    let name = bytes.take(length)?;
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
