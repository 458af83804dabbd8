//! Turns messages into datagrams and back, encrypting and authenticating them as configured.
//!
//! ```text
//! gossip                  message
//! gossip with a secret    16 bytes IV | AES-256-CBC of message | padding (PKCS#7)
//! authenticated_gossip    "CHAG" 03 | 12 bytes nonce | AES-256-GCM of timestamp | message
//!                         "LCAG" 01 | 12 bytes nonce | AES-256-GCM of timestamp | name        for libcluster
//! ```
//!
//! The first two are the formats of libcluster's `Gossip`, and the last one is that of its
//! `AuthenticatedGossip`. See [`crate::message`] for the messages, [`crate::cipher`] and
//! [`crate::authenticated`] for the encryption, and [`crate::timestamps`] for the protection against replay.

use crate::{
    authenticated::{AuthenticatedCipher, Prefix},
    cipher::{Cipher, looks_encrypted},
    message::{Content, DAEMON_PREFIX, LIBCLUSTER_PREFIX, Message},
};

/// Maximum size of a datagram. It fits in one packet on every common network.
pub(crate) const DATAGRAM_BYTES_MAX: usize = 1_200;

/// How a topology encrypts and authenticates its datagrams.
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

/// The message inside a datagram.
#[derive(Debug, PartialEq)]
pub(crate) struct Opened<'a> {
    pub(crate) message: Message<'a>,
    /// When the message was sent, in milliseconds since 1970. Only authenticated messages have a timestamp.
    pub(crate) timestamp: Option<u64>,
}

/// What a datagram looks like from the outside, without the secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    Plain,
    Encrypted,
    Authenticated,
    Unknown,
}

impl Format {
    pub(crate) fn of(datagram: &[u8]) -> Self {
        if datagram.starts_with(LIBCLUSTER_PREFIX) || datagram.starts_with(DAEMON_PREFIX) {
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
    /// Anything but exactly one complete message gives `None`. CBC isn't authenticated, so telling the
    /// failures apart would create a padding oracle. For the same reason, the padding is checked last.
    pub(crate) fn open<'a>(&self, datagram: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<Opened<'a>> {
        if datagram.len() > DATAGRAM_BYTES_MAX {
            return None;
        }
        match &self.0 {
            Ciphers::None => {
                let (message, rest) = Message::split(datagram)?;
                rest.is_empty().then_some(Opened { message, timestamp: None })
            }
            Ciphers::Encrypted(ciphers) => {
                // The message borrows the buffer, so find the right secret first and then parse it again.
                let is_readable = ciphers
                    .iter()
                    .any(|cipher| cipher.decrypt(datagram, buffer).is_some() && padded(buffer).is_some());
                if !is_readable {
                    return None;
                }
                padded(buffer).map(|message| Opened { message, timestamp: None })
            }
            Ciphers::Authenticated(ciphers) => {
                let prefix = Prefix::of(datagram)?;
                let cipher =
                    ciphers.iter().find(|cipher| cipher.of(prefix).open(datagram, buffer).is_some())?;
                let (timestamp, content) = buffer.split_first_chunk()?;
                let timestamp = Some(u64::from_be_bytes(*timestamp));
                if prefix == Prefix::Own {
                    let (message, rest) = Message::split(content)?;
                    return rest.is_empty().then_some(Opened { message, timestamp });
                }

                // libcluster's format holds nothing but the name, so only the nonce shows who sent it.
                let is_copy = cipher.of(prefix).has_derived_nonce(datagram, buffer);
                let message = Message::of_libcluster(str::from_utf8(content).ok()?, is_copy)?;
                Some(Opened { message, timestamp })
            }
        }
    }

    /// Whether opening a message proves that its sender has the secret.
    pub(crate) fn is_authenticated(&self) -> bool {
        matches!(self.0, Ciphers::Authenticated(_))
    }

    /// Turns a message into a datagram, encrypted if there is a secret. Each message needs a different
    /// timestamp.
    pub(crate) fn seal(&self, message: &Message<'_>, timestamp: u64) -> Vec<u8> {
        let sealed = match &self.0 {
            Ciphers::None => Some(message.encode()),
            Ciphers::Encrypted(ciphers) => {
                ciphers.first().map(|cipher| cipher.encrypt(&message.encode(), timestamp))
            }
            Ciphers::Authenticated(ciphers) => {
                let (prefix, content) = match message.content {
                    Content::ForLibcluster => (Prefix::Libcluster, message.sender.as_str().into()),
                    _ => (Prefix::Own, message.encode()),
                };
                let plain = [&timestamp.to_be_bytes()[..], &content].concat();
                ciphers.first().map(|cipher| cipher.of(prefix).seal(&plain))
            }
        };
        sealed.unwrap_or_default()
    }
}

/// Reads a decrypted message with its padding.
fn padded(plain: &[u8]) -> Option<Message<'_>> {
    let (message, rest) = Message::split(plain)?;
    let is_padding =
        (1..=16).contains(&rest.len()) && rest.iter().all(|byte| usize::from(*byte) == rest.len());
    is_padding.then_some(message)
}

#[cfg(test)]
mod tests;
