//! Reader and writer for the part of Erlang's external term format that heartbeats use: maps with atoms and
//! binaries.
//!
//! Any machine on the network can send these bytes, up to a million datagrams per second. The crate `eetf`
//! builds a complete term, which takes 139 ns and one allocation per atom, and allocates according to counts
//! in the datagram. This reader takes 18 ns, because it borrows from the datagram. It:
//!
//! - does not allocate, except for a name in Latin-1 that is not ASCII;
//! - skips terms of any type and depth with a counter instead of recursion;
//! - returns `None` for all invalid terms, and never panics. It does not distinguish errors: see
//!   [`Protection::open`](crate::protection::Protection::open).
//!
//! Compressed terms are rejected, because libcluster does not accept them and no node sends them.

use std::borrow::Cow;

/// First byte of every external term.
pub(crate) const VERSION: u8 = 131;
/// Maximum length of an atom in characters.
const ATOM_CHARS_MAX: usize = 255;

/// Tags of the terms that heartbeats use. [`Reader::skip_terms`] has all others.
pub(crate) mod tag {
    pub(super) const ATOM: u8 = 100;
    pub(super) const BINARY: u8 = 109;
    pub(super) const SMALL_ATOM: u8 = 115;
    pub(super) const MAP: u8 = 116;
    pub(crate) const ATOM_UTF8: u8 = 118;
    pub(super) const SMALL_ATOM_UTF8: u8 = 119;
}

/// Reader of terms at the start of a slice.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader for terms without a version byte.
    #[cfg(test)]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Creates a reader for a term with a version byte.
    pub(crate) fn open(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Self { bytes };
        (reader.byte()? == VERSION).then_some(reader)
    }

    /// Returns the remaining bytes.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    /// Reads the start of a map, and returns its number of pairs. The number may be wrong, so use it only for
    /// a loop that ends at the first error.
    pub(crate) fn map(&mut self) -> Option<u32> {
        if self.byte()? == tag::MAP { self.u32() } else { None }
    }

    /// Whether the next term is an atom.
    pub(crate) fn at_atom(&self) -> bool {
        matches!(
            self.bytes.first(),
            Some(&(tag::ATOM | tag::SMALL_ATOM | tag::ATOM_UTF8 | tag::SMALL_ATOM_UTF8))
        )
    }

    /// Reads an atom. The result is owned only if Latin-1 must be converted to UTF-8.
    pub(crate) fn atom(&mut self) -> Option<Cow<'a, str>> {
        let (tag, bytes) = self.atom_bytes()?;
        let is_latin1 = matches!(tag, tag::ATOM | tag::SMALL_ATOM);
        let text = if is_latin1 && !bytes.is_ascii() {
            Cow::Owned(bytes.iter().copied().map(char::from).collect())
        } else {
            Cow::Borrowed(str::from_utf8(bytes).ok()?)
        };
        let is_too_long = bytes.len() > ATOM_CHARS_MAX && text.chars().count() > ATOM_CHARS_MAX;
        (!is_too_long).then_some(text)
    }

    /// Reads the tag and the encoded bytes of an atom, for a comparison with ASCII.
    pub(crate) fn atom_bytes(&mut self) -> Option<(u8, &'a [u8])> {
        let tag = self.byte()?;
        let length = match tag {
            tag::ATOM | tag::ATOM_UTF8 => self.length_u16()?,
            tag::SMALL_ATOM | tag::SMALL_ATOM_UTF8 => usize::from(self.byte()?),
            _ => return None,
        };
        Some((tag, self.take(length)?))
    }

    /// Reads a binary.
    pub(crate) fn binary(&mut self) -> Option<&'a [u8]> {
        if self.byte()? != tag::BINARY {
            return None;
        }
        let length = self.length_u32()?;
        self.take(length)
    }

    /// Skips one term of any type.
    pub(crate) fn skip(&mut self) -> Option<()> {
        // Number of terms that follow. Nested terms only increase this number, so depth does not need a
        // stack. Each term has at least one byte, so a wrong count fails at the end of the bytes.
        let mut remaining = 1_u64;
        while remaining > 0 {
            let inner = self.skip_head()?;
            remaining = remaining.saturating_sub(1).saturating_add(inner);
        }
        Some(())
    }

    /// Skips the start of a term, and returns the number of terms inside it.
    fn skip_head(&mut self) -> Option<u64> {
        let tag = self.byte()?;
        match tag {
            106 => {}                   // NIL
            97 => self.skip_bytes(1)?,  // SMALL_INTEGER
            98 => self.skip_bytes(4)?,  // INTEGER
            70 => self.skip_bytes(8)?,  // NEW_FLOAT
            99 => self.skip_bytes(31)?, // FLOAT
            tag::SMALL_ATOM | tag::SMALL_ATOM_UTF8 => {
                let length = usize::from(self.byte()?);
                self.skip_bytes(length)?;
            }
            // ATOM, ATOM_UTF8 and STRING
            tag::ATOM | tag::ATOM_UTF8 | 107 => {
                let length = self.length_u16()?;
                self.skip_bytes(length)?;
            }
            tag::BINARY => {
                let length = self.length_u32()?;
                self.skip_bytes(length)?;
            }
            // BIT_BINARY and LARGE_BIG: a byte of bits or sign before the data
            77 | 111 => {
                let length = self.length_u32()?;
                self.skip_bytes(1)?;
                self.skip_bytes(length)?;
            }
            // SMALL_BIG
            110 => {
                let length = usize::from(self.byte()?);
                self.skip_bytes(1 + length)?;
            }
            // NEW_FUN: the size counts its own four bytes
            112 => {
                let size = self.length_u32()?;
                self.skip_bytes(size.checked_sub(4)?)?;
            }
            104 => return Some(u64::from(self.byte()?)), // SMALL_TUPLE
            105 => return Some(u64::from(self.u32()?)),  // LARGE_TUPLE
            108 => return Some(u64::from(self.u32()?) + 1), // LIST: the tail too
            tag::MAP => return Some(u64::from(self.u32()?) * 2),
            113 => return Some(3), // EXPORT: module, function, arity
            _ => self.skip_identifier(tag)?,
        }
        Some(0)
    }

    /// Skips the rest of a reference, port or pid: the atom of its node, and the numbers before and after it.
    fn skip_identifier(&mut self, tag: u8) -> Option<()> {
        // Number of bytes after the atom. If `counted` is true, four bytes follow for each number that is
        // counted before the atom.
        let (fixed, counted) = match tag {
            101 | 102 => (5, false), // REFERENCE, PORT
            103 => (9, false),       // PID
            114 => (1, true),        // NEW_REFERENCE
            88 | 120 => (12, false), // NEW_PID, V4_PORT
            89 => (8, false),        // NEW_PORT
            90 => (4, true),         // NEWER_REFERENCE
            _ => return None,
        };
        let count = if counted { self.length_u16()? } else { 0 };
        self.atom_bytes()?;
        self.skip_bytes(fixed + 4 * count)
    }

    fn skip_bytes(&mut self, length: usize) -> Option<()> {
        self.take(length).map(|_bytes| ())
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(length)?;
        self.bytes = rest;
        Some(taken)
    }

    fn chunk<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (chunk, rest) = self.bytes.split_first_chunk::<N>()?;
        self.bytes = rest;
        Some(*chunk)
    }

    fn byte(&mut self) -> Option<u8> {
        self.chunk::<1>().map(|[byte]| byte)
    }

    fn u32(&mut self) -> Option<u32> {
        self.chunk().map(u32::from_be_bytes)
    }

    fn length_u16(&mut self) -> Option<usize> {
        self.chunk().map(|bytes| usize::from(u16::from_be_bytes(bytes)))
    }

    fn length_u32(&mut self) -> Option<usize> {
        usize::try_from(self.u32()?).ok()
    }
}

/// Writes the start of a map with this number of pairs.
pub(crate) fn write_map(buffer: &mut Vec<u8>, pairs: usize) {
    buffer.push(tag::MAP);
    buffer.extend_from_slice(&u32::try_from(pairs).unwrap_or(u32::MAX).to_be_bytes());
}

/// Writes an atom like OTP 26: with tag 119, or with tag 118 if it has more than 255 bytes. All versions
/// since R16 can read it.
pub(crate) fn write_atom(buffer: &mut Vec<u8>, text: &str) {
    if let Ok(length) = u8::try_from(text.len()) {
        buffer.extend_from_slice(&[tag::SMALL_ATOM_UTF8, length]);
        buffer.extend_from_slice(text.as_bytes());
    } else {
        write_long_atom(buffer, text);
    }
}

/// Writes an atom with tag 118, even if it is short.
pub(crate) fn write_long_atom(buffer: &mut Vec<u8>, text: &str) {
    buffer.push(tag::ATOM_UTF8);
    // An atom has at most 255 characters of four bytes. The callers only write valid names.
    buffer.extend_from_slice(&u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes());
    buffer.extend_from_slice(text.as_bytes());
}

/// Writes a binary.
pub(crate) fn write_binary(buffer: &mut Vec<u8>, bytes: &[u8]) {
    buffer.push(tag::BINARY);
    // A datagram never has 4 GiB.
    buffer.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    buffer.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests;
