//! What a host asks of a running instance.

use cluster_types::{Node, NodeName};

/// Why an instance is being stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StopReason {
    /// The local node is leaving the cluster. Tell the other nodes if you can.
    Leave,
    /// Another instance will take over, or the daemon is restarting. The local node stays in the cluster.
    Restart,
}

/// An operation for a connector to perform.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{Node, Operation};
///
/// let operation = Operation::Connect(Node::try_new("a@10.0.0.7")?.address("10.0.0.7:9000"));
/// let (kind, record) = operation.encode();
/// assert_eq!(Operation::decode(kind, &record), Some(operation));
/// assert_eq!(Operation::decode(kind, b"nonsense"), None);
/// # Ok::<(), cluster_sdk::NodeError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Connect to a node.
    Connect(Node),
    /// Disconnect from a node.
    Disconnect(NodeName),
    /// List all connections.
    List,
    /// Disconnect from a node if its machine is dead.
    DisconnectIfDead(NodeName),
}
