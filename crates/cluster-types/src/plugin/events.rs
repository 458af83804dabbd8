//! The events that an instance emits.

use std::{collections::BTreeMap, fmt};

use crate::{Health, NodeName, Reason};

/// The status of a strategy or connector.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InstanceStatus {
    /// The topology's health.
    pub health: Health,
    /// The explanation for that health, with a suggested fix.
    pub reason: Option<Reason>,
    /// Totals since the instance started, by name. See `Context::count` in the SDK.
    pub counters: BTreeMap<String, u64>,
    /// Whether the instance itself says that it has a problem. The health also covers what the host finds in its lists.
    pub is_failing: bool,
}

/// The result of a connector operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationOutcome {
    /// The operation succeeded.
    Done,
    /// The operation failed.
    Unreachable(Reason),
    /// The local node can't make connections right now.
    NotPartOfNetwork(Reason),
    /// The connector does not support this operation.
    Unsupported,
    /// The connector chose to keep the connection open.
    Retained(Reason),
}

/// A connection that opened or closed without the host asking.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionChange {
    /// The connection's generation. A newer generation supersedes all connections from older ones.
    pub generation: u64,
    /// The node at the other end.
    pub node: NodeName,
    /// Whether the connection is up.
    pub up: bool,
    /// Why the connection was lost, if known.
    pub reason: Option<Reason>,
}

/// How and why an instance exited.
///
/// # Examples
///
/// ```
/// use cluster_sdk::host::{Exit, ExitKind};
///
/// let exit = Exit { kind: ExitKind::Failed, reason: Some("the token has expired".into()) };
/// assert_eq!(exit.to_string(), "failed: the token has expired");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exit {
    /// How the instance exited.
    pub kind: ExitKind,
    /// The error, the panic and its location, or why the instance didn't stop in time.
    pub reason: Option<Reason>,
}

/// The kind of [`Exit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ExitKind {
    /// `run` returned `Ok`, or a diagnosis is complete.
    Finished,
    /// The instance returned an error.
    Failed,
    /// The instance panicked.
    Panicked,
    /// The host stopped the instance.
    Stopped,
}

impl InstanceStatus {
    /// Creates a status without counters.
    #[must_use]
    pub fn new(health: Health, reason: Option<Reason>) -> Self {
        let is_failing = matches!(health, Health::Degraded | Health::Denied);
        Self { health, reason, counters: BTreeMap::new(), is_failing }
    }
}

impl ConnectionChange {
    /// Describes a connection that has opened (`up`) or closed.
    #[must_use]
    pub fn new(generation: u64, node: NodeName, up: bool, reason: Option<Reason>) -> Self {
        Self { generation, node, up, reason }
    }
}

impl fmt::Display for ExitKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Finished => "finished",
            Self::Failed => "failed",
            Self::Panicked => "panicked",
            Self::Stopped => "stopped",
        })
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.reason {
            Some(reason) => write!(f, "{}: {reason}", self.kind),
            None => self.kind.fmt(f),
        }
    }
}

/// Produces a reason such as `failed: the token has expired`, keeping the suggested fix.
impl From<Exit> for Reason {
    fn from(exit: Exit) -> Self {
        match exit.reason {
            Some(reason) => reason.context(exit.kind),
            None => exit.kind.to_string().into(),
        }
    }
}
