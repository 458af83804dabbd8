//! SHA-256 of the content of a file.

use std::{fmt, fs::File, io, os::unix::fs::FileExt as _, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use sha2::{Digest as _, Sha256};

/// Size of one read.
const CHUNK_BYTES: usize = 64 * 1024;
const HASH_BYTES: usize = 32;

/// SHA-256 of a content, written as 64 hexadecimal digits.
///
/// # Examples
///
/// ```
/// use cluster_plugin::ContentHash;
///
/// let text = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
/// let hash: ContentHash = text.to_uppercase().parse()?;
/// assert_eq!(hash.to_string(), text);
/// assert!("ba7816bf".parse::<ContentHash>().is_err());
/// # Ok::<(), cluster_plugin::NotAHash>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContentHash([u8; HASH_BYTES]);

/// A string that is not 64 hexadecimal digits.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a SHA-256 hash: write its 64 hexadecimal digits")]
pub struct NotAHash(String);

/// Reads a file from its beginning, whatever its position is.
pub(crate) fn read_chunks(file: &File, mut on_chunk: impl FnMut(&[u8])) -> io::Result<()> {
    let (mut buffer, mut position) = (vec![0; CHUNK_BYTES], 0);
    loop {
        let read = match file.read_at(&mut buffer, position) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => read?,
        };
        let Some(chunk) = buffer.get(..read).filter(|chunk| !chunk.is_empty()) else {
            return Ok(());
        };
        on_chunk(chunk);
        position += chunk.len() as u64;
    }
}

impl ContentHash {
    /// Computes the hash of some bytes.
    #[must_use]
    pub fn of_bytes(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// Computes the hash of a file.
    pub(super) fn of(file: &File) -> io::Result<Self> {
        let mut hasher = Sha256::new();
        read_chunks(file, |chunk| hasher.update(chunk))?;
        Ok(Self(hasher.finalize().into()))
    }
}

impl FromStr for ContentHash {
    type Err = NotAHash;

    fn from_str(text: &str) -> Result<Self, NotAHash> {
        let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
        let mut hash = [0; HASH_BYTES];
        let (pairs, rest) = text.as_bytes().as_chunks::<2>();
        if pairs.len() != HASH_BYTES || !rest.is_empty() {
            return Err(NotAHash(text.to_owned()));
        }
        for (byte, [high, low]) in hash.iter_mut().zip(pairs) {
            let (Some(high), Some(low)) = (digit(*high), digit(*low)) else {
                return Err(NotAHash(text.to_owned()));
            };
            *byte = high << 4 | low;
        }
        Ok(Self(hash))
    }
}

impl<'de> Deserialize<'de> for ContentHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl Serialize for ContentHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for ContentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ContentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    /// The first example of SHA-256 in FIPS 180-4.
    const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    #[test]
    fn hashes_with_sha_256() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"abc").unwrap();
        assert_eq!(ContentHash::of(&file).unwrap().to_string(), ABC);
    }

    #[test]
    fn parses_exactly_64_hexadecimal_digits() {
        assert_eq!(ABC.to_uppercase().parse::<ContentHash>().unwrap().to_string(), ABC);
        let one_more = format!("{ABC}0");
        let two_more = format!("{ABC}00");
        for invalid in ["", "abc", &one_more, &two_more, &ABC.replace('b', "g"), &ABC.replace('b', "é")] {
            invalid.parse::<ContentHash>().unwrap_err();
        }
    }
}
