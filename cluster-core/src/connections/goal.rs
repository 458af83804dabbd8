//! What the membership asks of a [connection](super::connection).

use std::{sync::Arc, time::Duration};

/// What the topologies want from the connection to a node.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionGoal {
    pub(crate) wanted: Wanted,
    /// Whether every source has dropped the node, so that the connection may close as soon as its machine is dead.
    pub(crate) is_dropped: bool,
    pub(crate) addresses: Arc<[String]>,
    /// See [`Node::with_lease`](crate::Node::with_lease).
    pub(crate) lease: Option<Duration>,
    pub(crate) recovery: Recovery,
    pub(crate) verdict: Option<ConnectionVerdict>,
}

/// What the failure detector has found out about an incarnation of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionVerdict {
    /// This incarnation answers.
    Answers(u64),
    /// This incarnation's machine can't be reached.
    Unreachable(u64),
}

/// Whether the topologies of a connector want a connection to a node. Each variant allows more than the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wanted {
    /// No topology reports the node.
    No,
    /// The node is leaving or not ready. An existing connection stays, but no new one is made.
    Keep,
    /// The node is silent. An existing connection stays, and only one that we closed in an outage is made again.
    Restore,
    /// Each attempt needs a fresh heartbeat, as in libcluster. Otherwise it could reach a node from another cluster
    /// that has taken over a crashed node's name.
    AfterHeartbeat,
    /// Connect the node, and keep retrying.
    Yes,
}

/// How a node has become available again. Each variant implies the earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Recovery {
    #[default]
    None,
    /// A silent node is sending heartbeats again, so an attempt starts right away.
    Resumed,
    /// The node is ready again. This also ends flap damping.
    Ready,
    /// The node has a new incarnation.
    Started,
}
