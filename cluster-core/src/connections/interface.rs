//! Inputs from the connectors, and operations for them.

use std::{collections::BTreeSet, ops, sync::Arc, time::Duration};

use crate::{backoff::Backoff, health::Health, name::NodeName, node::Node, reason::Reason};

/// Number of connections of a connector from which on further unmanaged ones are ignored. It limits the
/// memory that a faulty plugin can take.
pub const CONNECTIONS_MAX: usize = 200_000;
/// Time after the end of a connector in which its persistent connections have an unknown state. Afterwards,
/// they count as lost. It covers several restarts of a plugin, so that a crash causes no `node_down`.
pub const UNKNOWN_MAX: Duration = Duration::from_secs(30);
/// Grace period after the deadline of an operation. The connector's own error for the time-out is more
/// precise than ours, and needs this time to arrive.
pub const OUTCOME_GRACE: Duration = Duration::from_secs(1);

/// Identity of a connector, which the caller chooses. Topologies with the same `connect` share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectorId(pub u32);

/// Identity of an operation. Each connector counts its operations from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

/// Settings of a connector that concern the membership.
#[derive(Debug, Clone)]
pub struct ConnectorSpec {
    /// Identity of the connector.
    pub id: ConnectorId,
    /// Name in messages and explanations, such as `tcp`.
    pub name: Arc<str>,
    /// Whether it connects to addresses, so a node with another address is connected again.
    pub uses_addresses: bool,
    /// Whether connections outlive the connector, as those of an Erlang node do. When it restarts, their
    /// state is unknown until it reports them. Such a connection counts as up immediately, even after a short
    /// one.
    pub connections_persist: bool,
    /// Maximum number of operations in flight that are younger than 250 ms. A larger number forms a big
    /// cluster faster, and needs more sockets or processes at the same time.
    pub dials_max: usize,
    /// Time after which an operation is cancelled and counts as failed. [`OUTCOME_GRACE`] is added.
    pub deadline: Duration,
    /// Back-off between failed attempts for one node.
    pub retry: Backoff,
    /// Time between two requests for the list of connections, which repairs lost events; at least 1 s. `None`
    /// means that the list is not requested.
    pub list_interval: Option<Duration>,
}

/// An event of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectorInput {
    /// A new instance runs.
    Started,
    /// The instance has ended.
    Stopped {
        /// Why it has ended.
        reason: Reason,
    },
    /// An operation has ended.
    Completed {
        /// The operation.
        operation: OperationId,
        /// Its outcome.
        outcome: Outcome,
    },
    /// A connection came up or ended without an operation.
    Changed {
        /// Number that grows when the connector starts again. Events of an earlier generation are ignored.
        generation: u64,
        /// The node.
        node: NodeName,
        /// Why the connection has ended, if it has.
        state: Result<(), Reason>,
    },
    /// Complete list of the connections.
    Listed {
        /// As in [`ConnectorInput::Changed`].
        generation: u64,
        /// The request that this list answers, if there was one. Connections that changed after the request
        /// may be missing.
        operation: Option<OperationId>,
        /// The nodes.
        nodes: BTreeSet<NodeName>,
    },
    /// Whether the connector can work now, or the reason why not.
    Availability(Result<(), Reason>),
    /// A problem of a connector that works. `None` means that the problem is solved.
    Health(Option<(Health, Reason)>),
}

/// Outcome of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded.
    Done,
    /// The operation failed, for this reason.
    Failed(Reason),
    /// The connector refuses to end the connection, for this reason. The connection is unmanaged from now on.
    Retained(Reason),
}

/// Numbers of attempts to connect, by their outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dials {
    /// Attempts that made a connection.
    pub connected: u64,
    /// Attempts that failed, or took too long.
    pub failed: u64,
}

impl Dials {
    pub(super) fn count(&mut self, outcome: &Outcome) {
        let count = if *outcome == Outcome::Done { &mut self.connected } else { &mut self.failed };
        *count = count.saturating_add(1);
    }
}

impl ops::Add for Dials {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            connected: self.connected.saturating_add(other.connected),
            failed: self.failed.saturating_add(other.failed),
        }
    }
}

/// An operation for a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Connect a node.
    Connect {
        /// The connector.
        connector: ConnectorId,
        /// Identity of the operation, for its outcome.
        operation: OperationId,
        /// The node, with its addresses.
        node: Node,
        /// Time that the operation may take.
        deadline: Duration,
    },
    /// End the connection to a node.
    Disconnect {
        /// The connector.
        connector: ConnectorId,
        /// Identity of the operation, for its outcome.
        operation: OperationId,
        /// The node.
        node: NodeName,
        /// Time that the operation may take.
        deadline: Duration,
    },
    /// List all connections.
    List {
        /// The connector.
        connector: ConnectorId,
        /// Identity of the operation, for the answer.
        operation: OperationId,
        /// Time that the operation may take.
        deadline: Duration,
    },
    /// Cancel an operation. Its outcome is ignored.
    Cancel {
        /// The connector.
        connector: ConnectorId,
        /// The operation.
        operation: OperationId,
    },
}
