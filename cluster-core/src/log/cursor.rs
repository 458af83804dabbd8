//! Positions in an event log.

use std::{fmt, str::FromStr};

/// Identifies one lifetime of an event log. It is written as 16 hexadecimal digits.
///
/// A daemon that has crashed or lost its state starts a new epoch, so that an old cursor causes a resync instead of
/// wrong events. Revisions of different epochs cannot be compared.
///
/// # Examples
///
/// ```
/// use cluster_core::Epoch;
///
/// assert_eq!(Epoch(11).to_string(), "000000000000000b");
/// assert_eq!("000000000000000b".parse(), Ok(Epoch(11)));
/// assert!("b".parse::<Epoch>().is_err(), "an epoch has sixteen digits");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Epoch(pub u64);

/// A position in an event log, just after the event with this revision. It is written `EPOCH:REVISION`.
///
/// ```
/// use cluster_core::Cursor;
///
/// let cursor: Cursor = "0192a5c7d1e8f402:17".parse()?;
/// assert_eq!((cursor.revision, cursor.to_string().as_str()), (17, "0192a5c7d1e8f402:17"));
/// assert!("17".parse::<Cursor>().is_err(), "a revision means nothing without its epoch");
/// # Ok::<(), cluster_core::CursorError>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Cursor {
    /// Epoch of the log.
    pub epoch: Epoch,
    /// Revision of the last event before the position.
    pub revision: u64,
}

/// The string is not a valid cursor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid cursor: use EPOCH:REVISION, as in an event")]
pub struct CursorError(pub String);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Epoch {
    type Err = CursorError;
    fn from_str(text: &str) -> Result<Self, CursorError> {
        match u64::from_str_radix(text, 16) {
            Ok(epoch) if text.len() == 16 => Ok(Self(epoch)),
            _ => Err(CursorError(text.to_owned())),
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.epoch, self.revision)
    }
}

impl FromStr for Cursor {
    type Err = CursorError;
    fn from_str(text: &str) -> Result<Self, CursorError> {
        if let Some((epoch, revision)) = text.split_once(':')
            && let Ok(epoch) = epoch.parse()
            && let Ok(revision) = revision.parse()
        {
            return Ok(Self { epoch, revision });
        }
        Err(CursorError(text.to_owned()))
    }
}
