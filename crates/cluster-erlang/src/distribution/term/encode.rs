//! Encodes terms. Atoms use the UTF-8 tags, as in OTP 26, which every release since R16 can read.

use super::{Pid, Reference, Term, VERSION, tag};

impl Term {
    /// Encodes the term with the version byte.
    pub(crate) fn encode_versioned(&self, buffer: &mut Vec<u8>) {
        buffer.push(VERSION);
        self.encode(buffer);
    }

    pub(crate) fn encode(&self, buffer: &mut Vec<u8>) {
        match self {
            Self::Atom(text) => atom(buffer, text),
            Self::Integer(value) => integer(buffer, *value),
            Self::Tuple(elements) => {
                match u8::try_from(elements.len()) {
                    Ok(arity) => buffer.extend_from_slice(&[tag::SMALL_TUPLE, arity]),
                    Err(_) => head(buffer, tag::LARGE_TUPLE, elements.len()),
                }
                for element in elements {
                    element.encode(buffer);
                }
            }
            Self::List(elements) => {
                if !elements.is_empty() {
                    head(buffer, tag::LIST, elements.len());
                }
                for element in elements {
                    element.encode(buffer);
                }
                buffer.push(tag::NIL);
            }
            Self::Text(bytes) => {
                short_head(buffer, tag::STRING, bytes.len());
                buffer.extend_from_slice(bytes);
            }
            Self::Pid(Pid { node, id, serial, creation }) => {
                buffer.push(tag::NEW_PID);
                atom(buffer, node);
                numbers(buffer, &[*id, *serial, *creation]);
            }
            Self::Reference(Reference { node, creation, words }) => {
                short_head(buffer, tag::NEWER_REFERENCE, words.len());
                atom(buffer, node);
                numbers(buffer, &[*creation]);
                numbers(buffer, words);
            }
            Self::Other(bytes) => buffer.extend_from_slice(bytes),
        }
    }
}

fn atom(buffer: &mut Vec<u8>, text: &str) {
    if let Ok(length) = u8::try_from(text.len()) {
        buffer.extend_from_slice(&[tag::SMALL_ATOM_UTF8, length]);
    } else {
        short_head(buffer, tag::ATOM_UTF8, text.len());
    }
    buffer.extend_from_slice(text.as_bytes());
}

fn integer(buffer: &mut Vec<u8>, value: i32) {
    if let Ok(small) = u8::try_from(value) {
        buffer.extend_from_slice(&[tag::SMALL_INTEGER, small]);
    } else {
        buffer.push(tag::INTEGER);
        buffer.extend_from_slice(&value.to_be_bytes());
    }
}

/// Writes a tag and a four-byte count.
fn head(buffer: &mut Vec<u8>, tag: u8, count: usize) {
    buffer.push(tag);
    // No encoded list has more than `u32::MAX` elements.
    numbers(buffer, &[u32::try_from(count).unwrap_or(u32::MAX)]);
}

/// Writes a tag and a two-byte count.
fn short_head(buffer: &mut Vec<u8>, tag: u8, count: usize) {
    buffer.push(tag);
    // The term was either decoded from the same tag, or is one of our own short ones, so the count fits.
    buffer.extend(u16::try_from(count).unwrap_or(u16::MAX).to_be_bytes());
}

fn numbers(buffer: &mut Vec<u8>, values: &[u32]) {
    buffer.extend(values.iter().flat_map(|value| value.to_be_bytes()));
}
