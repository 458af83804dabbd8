//! Events: one for each change of the cluster.

use std::{fmt, str::FromStr, sync::Arc, time::SystemTime};

use crate::{
    member::Member,
    name::{NodeName, TopologyName, names},
    reason::Reason,
    status::TopologyStatus,
};

/// A change of the cluster. It contains the complete new state of the member or the topology, so that
/// [`Snapshot::apply`](crate::Snapshot::apply) needs nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Event {
    /// Number of the event. It grows by one with each event.
    pub revision: u64,
    /// Kind of the change.
    #[cfg_attr(feature = "serde", serde(rename = "type"))]
    pub kind: EventKind,
    /// Name of the node; absent for [`EventKind::TopologyChanged`].
    pub node: Option<NodeName>,
    /// The member after the change; `None` (null in JSON) if it was removed.
    pub member: Option<Arc<Member>>,
    /// Topology that caused the change.
    pub topology: Option<TopologyName>,
    /// Status of the topology after [`EventKind::TopologyChanged`]; absent if it was removed.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "Option::is_none"))]
    pub status: Option<Arc<TopologyStatus>>,
    /// Reason for the change.
    #[cfg_attr(feature = "serde", serde(flatten, with = "crate::json::ReasonFields"))]
    pub reason: Option<Reason>,
    /// Whether the daemon is [isolated](crate::Snapshot::is_isolated) after the change; absent if it is not.
    #[cfg_attr(feature = "serde", serde(rename = "isolated"))]
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "crate::json::is_default"))]
    pub is_isolated: bool,
    /// Time of the change.
    #[cfg_attr(feature = "serde", serde(with = "crate::Rfc3339"))]
    pub at: SystemTime,
}

/// Kind of an [`Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub enum EventKind {
    /// A strategy reports a new node.
    NodeDiscovered,
    /// A member is up (`nodeup` of `net_kernel:monitor_nodes/1` in Erlang).
    NodeUp,
    /// A member is no longer up (`nodedown` in Erlang).
    NodeDown,
    /// No strategy reports the node any more, and it is no longer a member.
    NodeLeft,
    /// Another property of a member changed.
    NodeUpdated,
    /// An attempt to connect failed for the first time, or for a new reason.
    ConnectFailed,
    /// The status of a topology changed.
    TopologyChanged,
}

names!(EventKind {
    NodeDiscovered => "node_discovered", NodeUp => "node_up", NodeDown => "node_down", NodeLeft => "node_left",
    NodeUpdated => "node_updated", ConnectFailed => "connect_failed", TopologyChanged => "topology_changed",
});

/// Identity of one lifetime of an event log, written as 16 hexadecimal digits.
///
/// A daemon that has lost its state starts a new epoch, so that an old cursor causes a resync instead of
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

/// Position in an event log, after the event with this revision. It is written `EPOCH:REVISION`.
///
/// ```
/// use cluster_core::{Cursor, Epoch};
///
/// let cursor: Cursor = "0192a5c7d1e8f402:17".parse()?;
/// assert_eq!((cursor.revision, cursor.to_string().as_str()), (17, "0192a5c7d1e8f402:17"));
/// // A number is a revision of the current epoch.
/// assert_eq!(Cursor::parse("17", Epoch(1))?.epoch, Epoch(1));
/// assert!(Cursor::parse("yesterday", Epoch(1)).is_err());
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
#[error("{0:?} is not a valid cursor: use EPOCH:REVISION, as in an event, or a revision")]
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

impl Cursor {
    /// Parses `EPOCH:REVISION`, or a revision of the `current` epoch.
    ///
    /// # Errors
    /// [`CursorError`] for any other string.
    pub fn parse(text: &str, current: Epoch) -> Result<Self, CursorError> {
        match text.parse() {
            Ok(revision) => Ok(Self { epoch: current, revision }),
            Err(_not_a_number) => text.parse(),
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
        let parse = || {
            let (epoch, revision) = text.split_once(':')?;
            Some(Self { epoch: epoch.parse().ok()?, revision: revision.parse().ok()? })
        };
        parse().ok_or_else(|| CursorError(text.to_owned()))
    }
}
