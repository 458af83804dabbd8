//! Decodes terms from untrusted input.

use super::{DEPTH_MAX, Pid, REFERENCE_WORDS_MAX, Reference, TERMS_MAX, Term, VERSION, tag};
use crate::byte_reader::{ByteReader, Truncated};

/// Why a term couldn't be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TermError {
    /// The input ends too early, or a length exceeds the remaining input.
    #[error("incomplete term")]
    Truncated,
    /// The first byte is not 131.
    #[error("term of version {0}")]
    Version(u8),
    /// The tag is unknown.
    #[error("term with unknown tag {0}")]
    Tag(u8),
    /// Terms are nested deeper than [`DEPTH_MAX`].
    #[error("term nested deeper than {DEPTH_MAX}")]
    TooDeep,
    /// The message has more than [`TERMS_MAX`] terms.
    #[error("message with more than {TERMS_MAX} terms")]
    TooMany,
    /// An atom is not UTF-8, or a reference has too many words.
    #[error("invalid atom or reference")]
    Malformed,
}

/// Decodes one term, and returns it with the remaining bytes.
///
/// # Errors
/// [`TermError`].
pub(crate) fn decode(bytes: &[u8]) -> Result<(Term, &[u8]), TermError> {
    let mut decoder = Decoder { bytes: ByteReader::new(bytes), terms: 0 };
    match decoder.bytes.u8()? {
        VERSION => {}
        other => return Err(TermError::Version(other)),
    }
    let term = decoder.term(0)?;
    Ok((term, decoder.bytes.rest()))
}

struct Decoder<'a> {
    bytes: ByteReader<'a>,
    terms: usize,
}

impl From<Truncated> for TermError {
    fn from(Truncated: Truncated) -> Self {
        Self::Truncated
    }
}

impl Decoder<'_> {
    fn term(&mut self, depth: usize) -> Result<Term, TermError> {
        if depth > DEPTH_MAX {
            return Err(TermError::TooDeep);
        }
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return Err(TermError::TooMany);
        }

        let before = self.bytes;
        let tag = self.bytes.u8()?;
        match tag {
            tag::SMALL_INTEGER => Ok(Term::Integer(self.bytes.u8()?.into())),
            tag::INTEGER => Ok(Term::Integer(i32::from_be_bytes(self.bytes.array()?))),
            tag::SMALL_TUPLE => {
                let arity = self.bytes.u8()?.into();
                Ok(Term::Tuple(self.sequence(arity, depth)?))
            }
            tag::LARGE_TUPLE => {
                let arity = self.bytes.length()?;
                Ok(Term::Tuple(self.sequence(arity, depth)?))
            }
            tag::NIL => Ok(Term::List(Vec::new())),
            tag::STRING => Ok(Term::Text(self.bytes.prefixed()?.to_vec())),
            tag::LIST => {
                let length = self.bytes.length()?;
                let elements = self.sequence(length, depth)?;
                match self.term(depth + 1)? {
                    Term::List(tail) if tail.is_empty() => Ok(Term::List(elements)),
                    // Recent OTP releases tag their calls with an improper list.
                    _ => Ok(self.encoded_since(before)),
                }
            }
            tag::NEW_PID => Ok(Term::Pid(self.pid()?)),
            tag::NEWER_REFERENCE => Ok(Term::Reference(self.reference()?)),
            tag::ATOM | tag::SMALL_ATOM | tag::ATOM_UTF8 | tag::SMALL_ATOM_UTF8 => {
                // Rewind, because `atom` reads the tag itself.
                self.bytes = before;
                Ok(Term::Atom(self.atom()?))
            }
            _ => {
                self.skip(tag, depth)?;
                Ok(self.encoded_since(before))
            }
        }
    }

    /// Returns the term that began at an earlier position, as it was encoded.
    fn encoded_since(&self, start: ByteReader<'_>) -> Term {
        let length = start.len() - self.bytes.len();
        Term::Other(start.rest().get(..length).unwrap_or_default().to_vec())
    }

    /// Decodes `count` terms. The count is untrusted, so the vector grows as they arrive.
    fn sequence(&mut self, count: usize, depth: usize) -> Result<Vec<Term>, TermError> {
        // Each term takes at least one byte.
        if count > self.bytes.len() {
            return Err(TermError::Truncated);
        }
        let mut elements = Vec::new();
        for _ in 0..count {
            elements.push(self.term(depth + 1)?);
        }
        Ok(elements)
    }

    fn atom(&mut self) -> Result<String, TermError> {
        let tag = self.bytes.u8()?;
        let length = match tag {
            tag::ATOM | tag::ATOM_UTF8 => self.bytes.u16()?.into(),
            tag::SMALL_ATOM | tag::SMALL_ATOM_UTF8 => self.bytes.u8()?.into(),
            other => return Err(TermError::Tag(other)),
        };
        let bytes = self.bytes.take(length)?;
        // The two old tags hold Latin-1.
        if matches!(tag, tag::ATOM | tag::SMALL_ATOM) {
            return Ok(bytes.iter().copied().map(char::from).collect());
        }
        String::from_utf8(bytes.to_vec()).map_err(|_error| TermError::Malformed)
    }

    fn pid(&mut self) -> Result<Pid, TermError> {
        let node = self.atom()?;
        Ok(Pid { node, id: self.bytes.u32()?, serial: self.bytes.u32()?, creation: self.bytes.u32()? })
    }

    fn reference(&mut self) -> Result<Reference, TermError> {
        let count = usize::from(self.bytes.u16()?);
        if count > REFERENCE_WORDS_MAX {
            return Err(TermError::Malformed);
        }
        let node = self.atom()?;
        let creation = self.bytes.u32()?;
        let words = (0..count).map(|_| self.bytes.u32()).collect::<Result<_, _>>()?;
        Ok(Reference { node, creation, words })
    }

    /// Skips a term that we don't look into. The tags from before `BIG_CREATION` and `NEW_FLOATS` are missing,
    /// because a node never sends them to one with those flags.
    fn skip(&mut self, tag: u8, depth: usize) -> Result<(), TermError> {
        let rest_bytes = match tag {
            // NEW_FLOAT
            70 => 8,
            tag::BINARY => self.bytes.length()?,
            // The digits follow a byte with the sign.
            tag::SMALL_BIG => usize::from(self.bytes.u8()?) + 1,
            // BIT_BINARY and LARGE_BIG: the data follows a byte with the bits or the sign.
            77 | 111 => self.bytes.length()?.saturating_add(1),
            // NEW_FUN: the size includes its own four bytes.
            112 => self.bytes.length()?.checked_sub(4).ok_or(Truncated)?,
            // EXPORT: module, function and arity.
            113 => return self.sequence(3, depth).map(drop),
            tag::MAP => {
                let pairs = self.bytes.length()?;
                return self.sequence(pairs.saturating_mul(2), depth).map(drop);
            }
            // NEW_PORT and V4_PORT: an atom, followed by numbers.
            89 | 120 => {
                self.atom()?;
                if tag == 89 { 8 } else { 12 }
            }
            other => return Err(TermError::Tag(other)),
        };
        self.bytes.take(rest_bytes)?;
        Ok(())
    }
}
