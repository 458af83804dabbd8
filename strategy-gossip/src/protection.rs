//! Encoding of datagrams: messages with their encryption and authentication.
//!
//! ```text
//! gossip                  "heartbeat::" | message
//! gossip with a secret    16 bytes IV | AES-256-CBC of "heartbeat::" | message | padding (PKCS#7)
//! authenticated_gossip    "CHAG" 02 | 12 bytes nonce | AES-256-GCM of header | message
//!                         "LCAG" 01 | 12 bytes nonce | AES-256-GCM of timestamp | name        for libcluster
//! ```
//!
//! The first two are the formats of libcluster's `Gossip`, and the last one is that of its
//! `AuthenticatedGossip`. See [`crate::message`] for the messages, [`crate::cipher`] and
//! [`crate::authenticated`] for the encryption, and [`Header`] for the protection against replay.

pub(crate) use cluster_datagram::DATAGRAM_BYTES_MAX;
use cluster_datagram::Header;

use crate::{
    authenticated::{AuthenticatedCipher, Prefix},
    cipher::{Cipher, looks_encrypted},
    message::{Content, Message},
};

/// First bytes of a message of `gossip`.
pub(crate) const PREFIX: &[u8] = b"heartbeat::";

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
    /// `None` unless the message is authenticated.
    pub(crate) stamp: Option<Stamp>,
}

/// Part of a datagram that makes it unique.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stamp {
    /// Time in milliseconds since 1970, for the formats of libcluster.
    Time(u64),
    /// Counter and challenges, for `authenticated_gossip` between daemons.
    Header(Header),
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
        } else if Prefix::of(datagram).is_some() {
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
                rest.is_empty().then_some(Opened { message, stamp: None })
            }
            Ciphers::Encrypted(ciphers) => {
                let mut is_read = |cipher: &Cipher| {
                    cipher.decrypt(datagram, buffer).and_then(|()| padded(buffer)).is_some()
                };
                if !ciphers.iter().any(&mut is_read) {
                    return None;
                }
                padded(buffer).map(|message| Opened { message, stamp: None })
            }
            Ciphers::Authenticated(ciphers) => {
                let prefix = Prefix::of(datagram)?;
                let mut opened =
                    ciphers.iter().filter(|cipher| cipher.of(prefix).open(datagram, buffer).is_some());
                let cipher = opened.next()?;
                if prefix == Prefix::Own {
                    let (header, content) = Header::split(buffer)?;
                    let (message, _) = Message::split(content).filter(|(_, rest)| rest.is_empty())?;
                    return Some(Opened { message, stamp: Some(Stamp::Header(header)) });
                }
                let (timestamp, name) = buffer.split_first_chunk()?;
                let mut message = Message::of_libcluster(str::from_utf8(name).ok()?.parse().ok()?);
                if cipher.of(prefix).has_derived_nonce(datagram, buffer) {
                    message.content = Content::ForLibcluster;
                }
                Some(Opened { message, stamp: Some(Stamp::Time(u64::from_be_bytes(*timestamp))) })
            }
        }
    }

    /// Whether messages between daemons have a [`Stamp::Header`].
    pub(crate) fn is_authenticated(&self) -> bool {
        matches!(self.0, Ciphers::Authenticated(_))
    }

    /// Encodes a message. Each message needs a different stamp. With a time, `authenticated_gossip` sends only
    /// the name, for libcluster.
    pub(crate) fn seal(&self, message: &Message<'_>, stamp: Stamp) -> Vec<u8> {
        let encode = |mut plain: Vec<u8>| {
            message.encode(&mut plain);
            plain
        };
        let sealed = match (&self.0, stamp) {
            (Ciphers::None, _) => Some(encode(PREFIX.to_vec())),
            (Ciphers::Encrypted(ciphers), Stamp::Time(time)) => {
                ciphers.first().map(|cipher| cipher.encrypt(&encode(PREFIX.to_vec()), time))
            }
            (Ciphers::Encrypted(_), Stamp::Header(_)) => None,
            (Ciphers::Authenticated(ciphers), Stamp::Time(time)) => {
                let plain = [&time.to_be_bytes(), message.sender.as_str().as_bytes()].concat();
                ciphers.first().map(|cipher| cipher.of(Prefix::Libcluster).seal(&plain))
            }
            (Ciphers::Authenticated(ciphers), Stamp::Header(header)) => {
                let mut plain = Vec::new();
                header.encode(&mut plain);
                ciphers.first().map(|cipher| cipher.of(Prefix::Own).seal(&encode(plain)))
            }
        };
        sealed.unwrap_or_default()
    }

    /// Encodes a message between daemons, with any stamp.
    #[cfg(test)]
    pub(crate) fn seal_any(&self, message: &Message<'_>, time: u64) -> Vec<u8> {
        self.seal(
            message,
            if self.is_authenticated() { Stamp::Header(Header::default()) } else { Stamp::Time(time) },
        )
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
