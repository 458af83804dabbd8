//! Encoding of datagrams: messages with their encryption and authentication.
//!
//! ```text
//! gossip                  "heartbeat::" | message
//! gossip with a secret    16 bytes IV | AES-256-CBC of "heartbeat::" | message | padding (PKCS#7)
//! authenticated_gossip    "CHAG" 01 | 12 bytes nonce | AES-256-GCM of timestamp | message
//!                         "LCAG" 01 | 12 bytes nonce | AES-256-GCM of timestamp | name        for libcluster
//! ```
//!
//! The first two are the formats of libcluster's `Gossip`, and the last one is that of its
//! `AuthenticatedGossip`. See [`crate::message`] for the messages, [`crate::cipher`] and
//! [`crate::authenticated`] for the encryption.

use crate::{
    authenticated::{AuthenticatedCipher, Header},
    cipher::{Cipher, looks_encrypted},
    message::{Content, Message},
};

/// First bytes of a message of `gossip`.
pub(crate) const PREFIX: &[u8] = b"heartbeat::";
/// Maximum size of a datagram, sent or received. On nearly all networks it fits in one packet. So one lost
/// packet loses one heartbeat, and no sender can make routers reassemble packets.
pub(crate) const DATAGRAM_BYTES_MAX: usize = 1_400;

/// Encryption and authentication of the datagrams of a topology.
#[derive(Debug)]
pub struct Protection(Ciphers);

#[derive(Debug)]
enum Ciphers {
    /// `gossip` without a secret.
    None,
    /// `gossip` with secrets. The first one encrypts, and all of them decrypt.
    Encrypted(Vec<Cipher>),
    /// `authenticated_gossip` with secrets. The first one seals, and all of them open.
    Authenticated(Vec<AuthenticatedCipher>),
}

/// Message of a datagram.
#[derive(Debug, PartialEq)]
pub(crate) struct Opened<'a> {
    pub(crate) message: Message<'a>,
    /// Time when the message was sent, in milliseconds since 1970, if it is authenticated.
    pub(crate) timestamp: Option<u64>,
}

/// Format of a datagram, which can be recognised without a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    Plain,
    Encrypted,
    Authenticated,
    Unknown,
}

impl Format {
    pub(crate) fn of(datagram: &[u8]) -> Self {
        if datagram.starts_with(PREFIX) {
            Self::Plain
        } else if Header::of(datagram).is_some() {
            Self::Authenticated
        } else if looks_encrypted(datagram) {
            Self::Encrypted
        } else {
            Self::Unknown
        }
    }
}

impl Protection {
    /// Creates the protection of `gossip`. Without a secret, there is none.
    #[must_use]
    pub fn gossip(secrets: &[impl AsRef<[u8]>]) -> Self {
        if secrets.is_empty() {
            return Self(Ciphers::None);
        }
        Self(Ciphers::Encrypted(secrets.iter().map(Cipher::new).collect()))
    }

    /// Creates the protection of `authenticated_gossip`.
    #[must_use]
    pub fn authenticated_gossip(secrets: &[impl AsRef<[u8]>]) -> Self {
        Self(Ciphers::Authenticated(secrets.iter().map(AuthenticatedCipher::new).collect()))
    }

    /// Reads the message in a datagram, and decrypts it in `buffer`.
    ///
    /// If the datagram is not exactly one complete message, the result is `None` for any reason. CBC has no
    /// authentication, so the reasons must be indistinguishable. For this, the padding is checked last.
    pub(crate) fn open<'a>(&self, datagram: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<Opened<'a>> {
        if datagram.len() > DATAGRAM_BYTES_MAX {
            return None;
        }
        match &self.0 {
            Ciphers::None => {
                let (message, rest) = Message::split(datagram.strip_prefix(PREFIX)?)?;
                rest.is_empty().then_some(Opened { message, timestamp: None })
            }
            Ciphers::Encrypted(ciphers) => {
                let mut is_read = |cipher: &Cipher| {
                    cipher.decrypt(datagram, buffer).and_then(|()| padded(buffer)).is_some()
                };
                if !ciphers.iter().any(&mut is_read) {
                    return None;
                }
                padded(buffer).map(|message| Opened { message, timestamp: None })
            }
            Ciphers::Authenticated(ciphers) => {
                let header = Header::of(datagram)?;
                let mut opened =
                    ciphers.iter().filter(|cipher| cipher.of(header).open(datagram, buffer).is_some());
                let cipher = opened.next()?;
                let (timestamp, content) = buffer.split_first_chunk()?;
                let message = match header {
                    Header::Own => Message::split(content).filter(|(_, rest)| rest.is_empty())?.0,
                    Header::Libcluster => {
                        let mut message = Message::of_libcluster(str::from_utf8(content).ok()?.parse().ok()?);
                        if cipher.of(header).has_derived_nonce(datagram, buffer) {
                            message.content = Content::ForLibcluster;
                        }
                        message
                    }
                };
                Some(Opened { message, timestamp: Some(u64::from_be_bytes(*timestamp)) })
            }
        }
    }

    /// Encodes a message. Each message needs a different timestamp.
    pub(crate) fn seal(&self, message: &Message<'_>, timestamp: u64) -> Vec<u8> {
        let mut plain = Vec::new();
        match &self.0 {
            Ciphers::None | Ciphers::Encrypted(_) => {
                plain.extend_from_slice(PREFIX);
                message.encode(&mut plain);
            }
            Ciphers::Authenticated(_) => {
                plain.extend_from_slice(&timestamp.to_be_bytes());
                if message.content == Content::ForLibcluster {
                    plain.extend_from_slice(message.sender.as_str().as_bytes());
                } else {
                    message.encode(&mut plain);
                }
            }
        }
        match &self.0 {
            Ciphers::None => plain,
            Ciphers::Encrypted(ciphers) => {
                ciphers.first().map(|cipher| cipher.encrypt(&plain, timestamp)).unwrap_or_default()
            }
            Ciphers::Authenticated(ciphers) => {
                let header = match message.content {
                    Content::ForLibcluster => Header::Libcluster,
                    _ => Header::Own,
                };
                ciphers.first().map(|cipher| cipher.of(header).seal(&plain)).unwrap_or_default()
            }
        }
    }
}

/// Reads a decrypted message with its padding.
fn padded(plain: &[u8]) -> Option<Message<'_>> {
    let (message, rest) = Message::split(plain.strip_prefix(PREFIX)?)?;
    let is_padding =
        (1..=16).contains(&rest.len()) && rest.iter().all(|byte| usize::from(*byte) == rest.len());
    is_padding.then_some(message)
}

#[cfg(test)]
mod tests;
