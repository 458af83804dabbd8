//! The nodes that a daemon runs itself, which are its *local nodes*.

use std::{fmt, sync::Arc};

use crate::{
    local_nodes::hold::HoldName,
    members::member::{Found, SavedDrain},
};

/// Tells a daemon's local nodes apart.
///
/// One of them is the *anchor*, which answers the failure detector for all, and is the only one that plugins know of. The
/// others are the daemon's *services*, and each has the name by which an operator selects it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LocalKey(Option<Arc<str>>);

/// What a local node stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LocalKind {
    /// An instance of an application.
    #[default]
    Application,
    /// Nothing that gets requests. It only exists to be the anchor for the daemon's services.
    StandIn,
}

/// What the daemon knows about a local node beyond its member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalStatus {
    /// Its key.
    pub key: LocalKey,
    /// Its kind.
    pub kind: LocalKind,
    /// How a strategy has reported it, unless it's configured.
    pub found: Option<Arc<Found>>,
    /// What has been changed at run time.
    pub overrides: Overrides,
}

/// What operators and deploys have done to a local node, on top of its configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Overrides {
    /// Its drain.
    pub drain: Option<Arc<SavedDrain>>,
    /// The reason for its own hold. The machine's hold doesn't show here.
    pub hold: Option<String>,
    /// The name that this hold has, or would have.
    pub hold_name: Option<HoldName>,
    /// The keys of the attributes that were set or removed.
    pub runtime_attributes: Arc<[String]>,
}

impl LocalKey {
    /// The anchor's key, which is the default, and sorts first.
    pub const ANCHOR: Self = Self(None);

    /// Returns the key of the service with this name.
    #[must_use]
    pub fn service(name: impl Into<Arc<str>>) -> Self {
        Self(Some(name.into()))
    }

    /// Returns the key of a found service, which is the part of its name before the `@`.
    #[must_use]
    pub fn of_found(found: &Found) -> Self {
        Self::service(found.node.name().basename())
    }

    /// Whether this is the anchor's key.
    #[must_use]
    pub fn is_anchor(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the service's name, or `None` for the anchor.
    #[must_use]
    pub fn instance(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl fmt::Display for LocalKey {
    /// Writes `node`, or `service NAME`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(name) => write!(f, "service {name}"),
            None => f.write_str("node"),
        }
    }
}
