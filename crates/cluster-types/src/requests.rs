//! What a host asks of a running instance.

use crate::{Node, NodeList, NodeName};

// The operations' codes in the ABI.
const CONNECT: u32 = 1;
const DISCONNECT: u32 = 2;
const LIST: u32 = 3;
const DISCONNECT_IF_DEAD: u32 = 4;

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

impl Operation {
    /// Encodes the operation for the ABI's `submit`: its code, and the node in the format of [`Node::encode`].
    #[must_use]
    pub fn encode(&self) -> (u32, Vec<u8>) {
        let (code, node) = match self {
            Self::Connect(node) => (CONNECT, node.clone()),
            Self::Disconnect(name) => (DISCONNECT, Node::new(name.clone())),
            Self::DisconnectIfDead(name) => (DISCONNECT_IF_DEAD, Node::new(name.clone())),
            Self::List => return (LIST, Vec::new()),
        };
        let mut record = Vec::new();
        node.encode(&mut record);
        (code, record)
    }

    /// Decodes an operation from its ABI code and record. Returns `None` if they are invalid.
    #[must_use]
    pub fn decode(kind: u32, record: &[u8]) -> Option<Self> {
        if kind == LIST {
            return Some(Self::List);
        }
        let list = NodeList::parse(record.to_vec()).ok()?;
        let node = list.iter().next()?.to_node().ok()?;
        match kind {
            CONNECT => Some(Self::Connect(node)),
            DISCONNECT => Some(Self::Disconnect(node.name().clone())),
            DISCONNECT_IF_DEAD => Some(Self::DisconnectIfDead(node.name().clone())),
            _ => None,
        }
    }
}
