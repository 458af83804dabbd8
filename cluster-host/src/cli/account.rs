//! The user that a daemon runs as.

use std::fmt;

use nix::unistd::{Gid, Uid, User};

use crate::config::installation::SERVICE_USER;

/// A user and its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) uid: Uid,
    pub(super) gid: Gid,
}

impl Account {
    /// Returns the user that the Debian package creates, if it exists.
    pub(super) fn of_package() -> Option<Self> {
        let User { uid, gid, .. } = User::from_name(SERVICE_USER).ok()??;
        Some(Self { uid, gid })
    }
}

impl fmt::Display for Account {
    /// Writes `UID:GID`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.uid, self.gid)
    }
}
