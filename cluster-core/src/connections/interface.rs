//! The messages between the membership and the connectors.

use std::{collections::BTreeSet, ops, sync::Arc, time::Duration};

use cluster_types::{Backoff, Health, Node, NodeName, Reason};

/// How many connections that no topology reports a connector may have, before further ones are ignored. This bounds the
/// memory that a faulty plugin can use.
pub const UNMANAGED_MAX: usize = 10_000;
/// How long persistent connections stay `unknown` after their connector stops, before they count as lost. It spans
/// several plugin restarts, so that a crash causes no `node_down`.
pub const UNKNOWN_MAX: Duration = Duration::from_secs(30);
/// Grace period after an operation's deadline. The connector's own timeout error is more precise than ours, and needs a
/// moment to arrive.
pub const OUTCOME_GRACE: Duration = Duration::from_secs(1);

/// Identifies a connector. The caller chooses it, and topologies with the same `connect` share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectorId(pub u32);

/// Identifies an operation. Each connector numbers its operations from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(pub u64);

/// The connector settings that matter to the membership.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub struct ConnectorSpec {
    /// Identity of the connector.
    pub id: ConnectorId,
    /// Name in messages and explanations, such as `tcp`.
    pub name: Arc<str>,
    /// Whether it dials addresses, so that a node must be reconnected when its address changes.
    pub uses_addresses: bool,
    /// The attributes that it connects by, so that a node must be reconnected when one of them changes.
    pub uses_attributes: Vec<String>,
    /// Whether connections outlive the connector, as an Erlang node's do. After a restart, their state is unknown until
    /// the connector reports them. They are exempt from flap damping.
    pub connections_persist: bool,
    /// Whether it can find out that a node's machine is dead, and close the connection then. It's asked to do so for
    /// as long as a node that its sources have dropped stays connected.
    pub disconnects_dead_nodes: bool,
    /// What makes the membership close a connection.
    pub lifetime: ConnectionLifetime,
    /// Whether it makes Erlang connections. It then leaves out the nodes that take none, unless a source lists them.
    pub is_erlang: bool,
    /// Maximum number of operations in flight that are younger than 250 ms. A larger number forms a big
    /// cluster faster, and needs more sockets or processes at the same time.
    pub dials_max: usize,
    /// Time after which an operation is cancelled and counts as failed. [`OUTCOME_GRACE`] is added.
    pub deadline: Duration,
    /// Backoff between failed attempts to reach one node.
    pub retry: Backoff,
    /// How often to ask for the list of connections, which makes up for lost events. At least 1 s, or `None` for never.
    pub list_interval: Option<Duration>,
}

/// When the membership closes a connection. Each variant includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionLifetime {
    /// When its member is removed. Erlang needs connections to survive an outage, because `global` reacts to one closed
    /// connection by closing others.
    Member,
    /// When the failure detector can't reach the member's machine.
    Machine,
    /// When the node leaves, exits, freezes or restarts. It's dialed only while it answers. That's for connectors that
    /// may never notice by themselves that a node has exited.
    Node,
}

/// An event from a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectorInput {
    /// A new instance has started.
    Started,
    /// The instance has stopped.
    Stopped {
        /// Why it stopped.
        reason: Reason,
    },
    /// An operation has finished.
    Completed {
        /// The operation.
        operation: OperationId,
        /// Its outcome.
        outcome: Outcome,
    },
    /// A connection came up or ended without an operation.
    Changed {
        /// Grows each time the connector starts over. Events from an earlier generation are ignored.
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
    /// Whether the connector can work at the moment, or why it can't.
    Availability(Result<(), Reason>),
    /// A problem that doesn't stop the connector from working, or `None` once it's solved.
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

/// Connection attempts, counted by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dials {
    /// Attempts that made a connection.
    pub connected: u64,
    /// Attempts that failed, or took too long.
    pub failed: u64,
}

impl Dials {
    pub(super) fn count(&mut self, outcome: &Outcome) {
        if *outcome == Outcome::Done {
            self.connected += 1;
        } else {
            self.failed += 1;
        }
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
        /// Identifies the operation in its outcome.
        operation: OperationId,
        /// The node, with its addresses, and the member's attributes and incarnation.
        node: Node,
        /// How long the operation may take.
        deadline: Duration,
    },
    /// End the connection to a node.
    Disconnect {
        /// The connector.
        connector: ConnectorId,
        /// Identifies the operation in its outcome.
        operation: OperationId,
        /// The node.
        node: NodeName,
        /// Whether to keep the connection unless the node's machine is dead. The outcome is then ignored, because the
        /// connector reports the end of the connection itself.
        only_if_dead: bool,
        /// How long the operation may take.
        deadline: Duration,
    },
    /// List all connections.
    List {
        /// The connector.
        connector: ConnectorId,
        /// Identifies the operation in the answer.
        operation: OperationId,
        /// How long the operation may take.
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
