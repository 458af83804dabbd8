//! The SHA-256 hash of a file's content. On processors without SHA instructions, `ring` computes it about twice as fast
//! as `sha2`.

use std::{
    fmt,
    fs::File,
    io::{self, Read as _, Seek as _},
    str::FromStr,
};

use data_encoding::HEXLOWER_PERMISSIVE;
use ring::digest::{Context, Digest, SHA256, digest};
use serde::{Deserialize, Deserializer, de::Error as _};

/// How much is read at a time.
const CHUNK_BYTES: usize = 64 * 1024;

/// A SHA-256 hash, written as 64 hexadecimal digits.
///
/// # Examples
///
/// ```
/// use cluster_loader::ContentHash;
///
/// let text = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
/// let hash: ContentHash = text.to_uppercase().parse()?;
/// assert_eq!(hash.to_string(), text);
/// assert!("ba7816bf".parse::<ContentHash>().is_err());
/// # Ok::<(), cluster_loader::NotAHash>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ContentHash([u8; 32]);

/// A string that is not 64 hexadecimal digits.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a SHA-256 hash: write its 64 hexadecimal digits")]
pub struct NotAHash(String);

impl ContentHash {
    /// Computes the hash of some bytes.
    #[must_use]
    pub fn of_bytes(bytes: &[u8]) -> Self {
        Self::from_digest(digest(&SHA256, bytes))
    }

    /// Hashes a file, and rewinds it afterwards.
    pub(super) fn of(mut file: &File) -> io::Result<Self> {
        let mut hasher = Context::new(&SHA256);
        let mut buffer = vec![0; CHUNK_BYTES];
        file.rewind()?;
        while let read @ 1.. = file.read(&mut buffer)? {
            hasher.update(buffer.get(..read).unwrap_or_default());
        }
        file.rewind()?;
        Ok(Self::from_digest(hasher.finish()))
    }

    fn from_digest(digest: Digest) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest.as_ref());
        Self(bytes)
    }
}

impl FromStr for ContentHash {
    type Err = NotAHash;

    fn from_str(text: &str) -> Result<Self, NotAHash> {
        let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).unwrap_or_default();
        bytes.try_into().map(Self).map_err(|_other_length| NotAHash(text.to_owned()))
    }
}

impl<'de> Deserialize<'de> for ContentHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl fmt::Display for ContentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER_PERMISSIVE.encode_write(&self.0, f)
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
