//! Messages between failure detectors.

use std::net::SocketAddr;

use cluster_core::{Liveness, Node, NodeName};
use cluster_datagram::{Endpoint, Transport};
use serde::{Deserialize, Serialize};

use crate::digest::Digest;

/// Maximum size of the name, the addresses and the attributes of a node, as
/// [`Node::encode`](cluster_core::Node::encode) writes them. The rest of a datagram is for the reason of a
/// failed check and for headers, also those of gossip.
pub const DESCRIPTION_BYTES_MAX: usize = 700;
/// Number of alerts that fit in a datagram.
pub(crate) const ALERTS_MAX: usize = 48;

/// Hash of the name of a node. It is the position of the node in the ring, and stands for the name in
/// messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub(crate) u64);

/// Description of a node by its own daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Name, incarnation and attributes of the node, and whether it is leaving or failing.
    #[serde(with = "record")]
    pub node: Node,
    /// Whether the application runs on while its daemon restarts. Then a stopped daemon has a grace period.
    pub outlives_daemon: bool,
    /// Whether the node has stopped answering its own daemon. The other daemons report it as
    /// [`Liveness::Frozen`].
    pub is_frozen: bool,
    /// Whether the daemon has a [`Guard`](crate::Guard).
    pub is_guarded: bool,
    pub(crate) revision: Revision,
}

/// Position of a description among those of one start of its daemon. Datagrams can overtake each other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revision {
    /// Random number of the start.
    pub(crate) start: u32,
    pub(crate) number: u32,
}

/// Message of one failure detector to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub(crate) sender: NodeId,
    /// Start of the sender. Two starts of one name can run at the same time.
    pub(crate) incarnation: Option<u64>,
    pub(crate) digest: Digest,
    pub(crate) body: Body,
}

/// New variants belong at the end, because their numbers are part of the datagram.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Body {
    /// Ring message: shows the successor in the ring that the sender lives. It has no answer.
    Ring,
    /// Request for an `Ack`. A witness sets `relay_to` to the observer, so that it needs no state.
    Ping {
        description: Description,
        relay_to: Option<Requester>,
        deaths: Deaths,
    },
    /// Answer to a `Ping`. It is also sent to all members when the description changes.
    Ack {
        description: Description,
        relay_to: Option<Requester>,
        deaths: Deaths,
    },
    /// Request to a witness to ping a suspect, at the address that the witness knows, and at this one.
    PingRequest {
        target: NodeId,
        address: Option<SocketAddr>,
        transport: Transport,
        round: u32,
        epoch: Epoch,
    },
    /// Immediate reply of a witness, with its own opinion of the suspect.
    Nack {
        target: NodeId,
        round: u32,
        conclusion: Option<Conclusion>,
    },
    /// Answer of a suspect at `address`, passed on by a witness.
    IndirectAck {
        description: Description,
        address: Endpoint,
        epoch: Epoch,
    },
    /// Conclusions of the sender, at most [`ALERTS_MAX`].
    Alerts(Vec<Alert>),
    Guard(GuardMessage),
    /// `Ping` of a watcher. For this time, it also receives the messages that the receiver sends to all members.
    Watch {
        lease_seconds: u32,
        deaths: Deaths,
    },
    /// Peers that are dead for the sender, at most [`ALERTS_MAX`]. Unlike alerts, they may be out of date.
    DeadPeers(Vec<NodeId>),
}

/// Sender of a `PingRequest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Requester {
    pub(crate) address: Endpoint,
    pub(crate) epoch: Epoch,
}

/// Counter of an observer, which starts at a random value and advances when a peer is found dead. An indirect answer
/// repeats the epoch of its request, like SWIM's sequence number. A slow witness can pass it on after the death.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Epoch(pub(crate) u8);

/// Number of deaths that the sender of a ping has found so far. The answer repeats it, and refutes only these deaths,
/// because a slow daemon can answer an old ping after it has become unreachable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Deaths(pub(crate) u32);

impl Deaths {
    /// Value in a repeated answer.
    pub(crate) const NONE: Self = Self(0);
    /// Value in a new description, which is sent without a ping.
    pub(crate) const ALL: Self = Self(u32::MAX);
}

/// Message of one [`Guard`](crate::Guard) to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GuardMessage {
    /// Request to test all connections.
    Request {
        poll: u32,
        is_vote: bool,
    },
    Answer {
        poll: u32,
        summary: Summary,
    },
    /// Order to close all connections that leave a group.
    Close {
        group: Group,
    },
}

/// Result of a test of connections. Its size does not depend on their number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) group: Group,
    pub(crate) clearance: Clearance,
}

/// Digest of a set of nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group(u64);

/// Whether a node may be connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Clearance {
    Clear,
    /// The connection to this node may have been closed by its other end.
    Stale(NodeId),
    /// A connected node has no guard, so nothing is closed early, and no dial waits.
    Unguarded,
}

/// Conclusion that an observer sends to all members, which verify it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Alert {
    pub(crate) target: NodeId,
    pub(crate) conclusion: Conclusion,
}

/// Finding that one start of a node is dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Conclusion {
    pub(crate) liveness: Liveness,
    pub(crate) incarnation: Option<u64>,
}

impl Message {
    /// Returns the message in the format of postcard.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Postcard fails only for a sequence of unknown length.
        postcard::to_stdvec(self).unwrap_or_default()
    }

    /// Reads the result of [`Message::encode`]. Returns `None` for other bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl NodeId {
    pub(crate) fn of(name: &NodeName) -> Self {
        Self(hash(name.as_str().as_bytes()))
    }
}

impl Group {
    pub(crate) fn of(ids: impl Iterator<Item = NodeId>) -> Self {
        Self(ids.fold(0, |sum, id| sum.wrapping_add(id.0)))
    }
}

impl Revision {
    pub(crate) fn is_before(self, other: Self) -> bool {
        self.start == other.start && self.number < other.number
    }
}

impl Description {
    /// Creates a description.
    #[must_use]
    pub fn new(node: Node, outlives_daemon: bool) -> Self {
        Self { node, outlives_daemon, is_frozen: false, is_guarded: false, revision: Revision::default() }
    }

    /// Creates the description of a daemon without a node. No member has this name.
    #[expect(clippy::expect_used, reason = "the name is a valid constant")]
    pub(crate) fn of_watcher() -> Self {
        Self::new(Node::try_new("watcher@nohost").expect("a valid name"), false)
    }

    /// Returns a number that changes with the description. It is never 0.
    pub(crate) fn version(&self) -> u64 {
        let name = hash(self.node.name().as_str().as_bytes()).rotate_left(1 + u32::from(self.is_frozen));
        (hash(self.node.entry_bytes()) ^ name) | 1
    }
}

/// FNV-1a with the finalizer of `SplitMix64`, which spreads similar names over the ring. The hashers of `std`
/// may change between versions of Rust.
fn hash(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let mut hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, step);
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// Serde format of a node: its name, and its encoded entries.
mod record {
    use cluster_core::{Node, NodeName};
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(node: &Node, serializer: S) -> Result<S::Ok, S::Error> {
        (node.name().as_str(), node.entry_bytes()).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Node, D::Error> {
        let (name, entries) = <(String, Vec<u8>)>::deserialize(deserializer)?;
        let name = NodeName::try_new(&name).map_err(D::Error::custom)?;
        Node::from_entry_bytes(name, &entries).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use cluster_core::FAILURE_BYTES_MAX;
    use cluster_datagram::{DATAGRAM_BYTES_MAX, Sessions};

    use super::*;

    #[test]
    fn the_largest_messages_fit_in_a_datagram() {
        let node = Node::try_new("a@h").unwrap().attribute("k", &"x".repeat(DESCRIPTION_BYTES_MAX));
        let node = node.with_incarnation(u64::MAX).with_leaving().with_not_ready();
        let description = Description::new(node.with_failure(&"x".repeat(2 * FAILURE_BYTES_MAX)), true);
        let mut digest = Digest::default();
        digest.replace(u64::MAX - 1, 0, u64::MAX);
        let address = Endpoint::tcp((Ipv6Addr::LOCALHOST, u16::MAX).into());
        let relay_to = Some(Requester { address, epoch: Epoch(u8::MAX) });
        let conclusion = Conclusion { liveness: Liveness::Unreachable, incarnation: Some(u64::MAX) };
        let alerts = vec![Alert { target: NodeId(u64::MAX), conclusion }; ALERTS_MAX];
        for body in [Body::Ack { description, relay_to, deaths: Deaths::ALL }, Body::Alerts(alerts)] {
            let message = Message { sender: NodeId(u64::MAX), incarnation: Some(u64::MAX), digest, body };
            assert_eq!(Message::decode(&message.encode()).as_ref(), Some(&message));
            assert!(message.encode().len() + Sessions::OVERHEAD_BYTES <= DATAGRAM_BYTES_MAX);
        }
    }
}
