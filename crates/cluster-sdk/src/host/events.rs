//! Events of an instance.

use std::{collections::BTreeMap, fmt};

use cluster_core::{Health, NodeName, Reason};

/// Status of a strategy or a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InstanceStatus {
    /// Health of the topology.
    pub health: Health,
    /// Reason for the health, with a suggested fix.
    pub reason: Option<Reason>,
    /// Totals since the start of the instance, by name: see [`Context::count`](crate::Context::count).
    pub counters: BTreeMap<String, u64>,
}

/// Result of an operation of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationOutcome {
    /// The operation succeeded.
    Done,
    /// The operation failed.
    Unreachable(Reason),
    /// The local node cannot make connections at the moment.
    NotPartOfNetwork(Reason),
    /// The connector does not support this operation.
    Unsupported,
    /// The connector deliberately did not disconnect the node.
    Retained(Reason),
}

/// Change of a connection that the host did not request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionChange {
    /// Generation of the connection. A higher generation replaces all connections of the lower ones.
    pub generation: u64,
    /// Node at the other end.
    pub node: NodeName,
    /// Whether the connection is up.
    pub up: bool,
    /// Reason for the loss of the connection, if it is known.
    pub reason: Option<Reason>,
}

/// Why an instance ended.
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
    /// Kind of the end.
    pub kind: ExitKind,
    /// The error, the panic with its location, or the reason why the instance did not stop in time.
    pub reason: Option<Reason>,
}

/// Kind of an [`Exit`].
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

/// `failed: the token has expired`, with the suggested fix.
impl From<Exit> for Reason {
    fn from(exit: Exit) -> Self {
        match exit.reason {
            Some(reason) => reason.context(exit.kind),
            None => exit.kind.to_string().into(),
        }
    }
}
