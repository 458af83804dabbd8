//! The subset of the [external term format] that our requests and their results need.
//!
//! Binaries, maps, floats, funs, ports, big numbers and improper lists stay encoded, because we only ever pass
//! them on.
//! Decoding is bounded by [`DEPTH_MAX`], [`TERMS_MAX`] and the size of the input.
//!
//! [external term format]: https://www.erlang.org/doc/apps/erts/erl_ext_dist.html

mod decode;
mod encode;
#[cfg(test)]
mod tests;

use std::fmt;

pub(crate) use self::decode::{TermError, decode};

/// First byte of each encoded term.
pub(crate) const VERSION: u8 = 131;
/// Maximum depth of nested terms.
pub(crate) const DEPTH_MAX: usize = 64;
/// Maximum number of terms in one message. The names of 200,000 nodes need less than half of it.
pub(crate) const TERMS_MAX: usize = 500_000;
/// Maximum number of words in a reference (OTP 24 and newer: five).
const REFERENCE_WORDS_MAX: usize = 5;
/// How many characters of a term an error message shows.
const TEXT_CHARS_MAX: usize = 300;

/// Erlang term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Term {
    Atom(String),
    Integer(i32),
    Tuple(Vec<Self>),
    /// Proper list.
    List(Vec<Self>),
    /// List of bytes, which is a string in Erlang.
    Text(Vec<u8>),
    Pid(Pid),
    Reference(Reference),
    /// Any other term, still encoded.
    Other(Vec<u8>),
}

/// Process identifier.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Pid {
    pub(crate) node: String,
    pub(crate) id: u32,
    pub(crate) serial: u32,
    pub(crate) creation: u32,
}

/// A unique reference, as `make_ref/0` returns.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Reference {
    pub(crate) node: String,
    pub(crate) creation: u32,
    pub(crate) words: Vec<u32>,
}

/// The tags that we refer to by name.
mod tag {
    pub(super) const SMALL_INTEGER: u8 = 97;
    pub(super) const INTEGER: u8 = 98;
    pub(super) const ATOM: u8 = 100;
    pub(super) const SMALL_TUPLE: u8 = 104;
    pub(super) const LARGE_TUPLE: u8 = 105;
    pub(super) const NIL: u8 = 106;
    pub(super) const STRING: u8 = 107;
    pub(super) const LIST: u8 = 108;
    pub(super) const BINARY: u8 = 109;
    pub(super) const SMALL_BIG: u8 = 110;
    pub(super) const SMALL_ATOM: u8 = 115;
    pub(super) const MAP: u8 = 116;
    pub(super) const ATOM_UTF8: u8 = 118;
    pub(super) const SMALL_ATOM_UTF8: u8 = 119;
    pub(super) const NEW_PID: u8 = 88;
    pub(super) const NEWER_REFERENCE: u8 = 90;
}

impl Term {
    pub(crate) fn atom(text: &str) -> Self {
        Self::Atom(text.to_owned())
    }

    pub(crate) fn text(text: &str) -> Self {
        Self::Text(text.as_bytes().to_vec())
    }

    pub(crate) fn is_atom(&self, text: &str) -> bool {
        self.as_atom() == Some(text)
    }

    pub(crate) fn as_atom(&self) -> Option<&str> {
        match self {
            Self::Atom(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_integer(&self) -> Option<i32> {
        match self {
            Self::Integer(value) => Some(*value),
            _ => None,
        }
    }

    pub(crate) fn as_tuple(&self) -> Option<&[Self]> {
        match self {
            Self::Tuple(elements) => Some(elements),
            _ => None,
        }
    }

    /// Returns the elements of a proper list, unless it was encoded as a string.
    pub(crate) fn as_list(&self) -> Option<&[Self]> {
        match self {
            Self::List(elements) => Some(elements),
            _ => None,
        }
    }

    /// Formats the term for a message, and cuts it off if it is long.
    pub(crate) fn summary(&self) -> String {
        let text = self.to_string();
        let ellipsis = if text.chars().count() > TEXT_CHARS_MAX { "…" } else { "" };
        format!("{text:.TEXT_CHARS_MAX$}{ellipsis}")
    }
}

impl fmt::Display for Term {
    /// Formats the term roughly like `~w`. The decoder has already limited its depth.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Atom(atom) => f.write_str(atom),
            Self::Integer(value) => write!(f, "{value}"),
            Self::Tuple(elements) => write!(f, "{{{}}}", join(elements)),
            Self::List(elements) => write!(f, "[{}]", join(elements)),
            Self::Text(bytes) => write!(f, "{:?}", String::from_utf8_lossy(bytes)),
            Self::Pid(pid) => write!(f, "<{}:{}.{}>", pid.node, pid.id, pid.serial),
            Self::Reference(_) => f.write_str("#Ref"),
            Self::Other(_) => f.write_str("#Term"),
        }
    }
}

fn join(elements: &[Term]) -> String {
    elements.iter().map(Term::to_string).collect::<Vec<_>>().join(",")
}
