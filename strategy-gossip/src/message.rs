//! Messages of the gossip protocol: heartbeats and leave messages.
//!
//! ```text
//! "heartbeat::"    | Erlang term    heartbeat of libcluster: see `etf`
//! "cluster-host::" | CBOR map       message of a daemon: see `Fields`
//! ```
//!
//! libcluster ignores the second prefix, so a daemon sends each heartbeat once more in libcluster's format. Other
//! daemons ignore that copy, because it doesn't name a cluster. A leave message has no such copy, because libcluster
//! would connect to the leaving node. [`crate::protection`] describes the rest of a datagram.

use std::time::Duration;

use cluster_sdk::{LocalNode, Node, NodeName};
use minicbor::{Decode, Decoder, Encode, bytes::ByteSlice};

use crate::etf;

pub(crate) const LIBCLUSTER_PREFIX: &[u8] = b"heartbeat::";
pub(crate) const DAEMON_PREFIX: &[u8] = b"cluster-host::";

/// Values of [`Fields::kind`].
const HEARTBEAT: u8 = 0;
const LEAVE: u8 = 1;
const LISTENING: u8 = 2;

/// A message from one node to all others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) sender: NodeName,
    /// Name of the cluster. libcluster sends none.
    pub(crate) cluster: Option<&'a str>,
    /// Incarnation of the sender. libcluster sends none.
    pub(crate) incarnation: Option<u64>,
    pub(crate) content: Content<'a>,
}

/// Content of a [`Message`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Content<'a> {
    /// The sender's heartbeat, with its addresses and attributes. libcluster's have no [`Sender`].
    Heartbeat(Node, Option<Sender<'a>>),
    /// Copy of a heartbeat that libcluster reads.
    ForLibcluster,
    /// The sender announces no node, as a watcher does, but wants the heartbeats of the others.
    Listening(Sender<'a>),
    /// Leave message of the sender.
    Leave,
    /// A message from a later version, which is ignored.
    Unknown,
}

/// What a daemon says about itself in each heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
#[cbor(map)]
pub(crate) struct Sender<'a> {
    /// Longest time until its next heartbeat.
    #[n(0)]
    pub(crate) interval_ms: u32,
    /// Its [`LocalNode::monitored`]. Without that, it needs frequent heartbeats.
    #[n(1)]
    pub(crate) is_monitored: bool,
    /// Whether it has heard no node yet. The others can't always tell, because a daemon that restarts next to its
    /// node keeps the node's incarnation.
    #[n(2)]
    pub(crate) is_alone: bool,
    /// Port of its failure detector and its name for this topology, if it runs a failure detector.
    #[b(3)]
    pub(crate) detector: Option<(u16, &'a str)>,
}

/// A daemon's message on the wire. Never change or reuse a field number. Receivers skip unknown fields, and
/// older senders omit new ones, so a new field must be an `Option`.
#[derive(Encode, Decode)]
#[cbor(map)]
struct Fields<'a> {
    #[n(0)]
    kind: u8,
    #[b(1)]
    name: &'a str,
    #[b(2)]
    cluster: Option<&'a str>,
    #[n(3)]
    incarnation: Option<u64>,
    /// Addresses and attributes, as in [`Node::entry_bytes`].
    #[b(4)]
    record: &'a ByteSlice,
    #[b(5)]
    sender: Option<Sender<'a>>,
}

impl Sender<'_> {
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.into())
    }
}

impl<'a> Message<'a> {
    /// Creates a message of the local node.
    pub(crate) fn of(local: &'a LocalNode, sender: NodeName, content: Content<'a>) -> Self {
        Self { sender, cluster: Some(&local.cluster), incarnation: Some(local.incarnation), content }
    }

    /// Creates a message in libcluster's format, which has only a name. If it `is_copy`, a daemon has sent it.
    pub(crate) fn of_libcluster(name: &str, is_copy: bool) -> Option<Self> {
        let sender: NodeName = name.parse().ok()?;
        let content = if is_copy {
            Content::ForLibcluster
        } else {
            Content::Heartbeat(Node::new(sender.clone()), None)
        };
        Some(Self { sender, cluster: None, incarnation: None, content })
    }

    /// Reads the message at the start of the bytes, and returns it with the remaining bytes. Returns `None`
    /// if any part of the message is not valid.
    pub(crate) fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        if let Some(term) = bytes.strip_prefix(LIBCLUSTER_PREFIX) {
            let (name, is_copy, rest) = etf::read(term)?;
            return Some((Self::of_libcluster(&name, is_copy)?, rest));
        }

        let mut decoder = Decoder::new(bytes.strip_prefix(DAEMON_PREFIX)?);
        let fields: Fields<'_> = decoder.decode().ok()?;
        let sender: NodeName = fields.name.parse().ok()?;
        let content = match fields.kind {
            HEARTBEAT => {
                let node = Node::from_entry_bytes(sender.clone(), fields.record).ok()?;
                Content::Heartbeat(node, fields.sender)
            }
            LEAVE => Content::Leave,
            LISTENING => Content::Listening(fields.sender?),
            _ => Content::Unknown,
        };
        // The rules for late messages depend on the incarnation, so a daemon's message must have one.
        let message =
            Self { sender, cluster: fields.cluster, incarnation: Some(fields.incarnation?), content };
        Some((message, decoder.input().get(decoder.position()..)?))
    }

    /// Encodes the message.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let name = self.sender.as_str();
        let (kind, record, sender) = match &self.content {
            Content::ForLibcluster => return [LIBCLUSTER_PREFIX, &etf::write(name)].concat(),
            Content::Heartbeat(node, sender) => (HEARTBEAT, node.entry_bytes(), *sender),
            Content::Leave => (LEAVE, &[][..], None),
            Content::Listening(sender) => (LISTENING, &[][..], Some(*sender)),
            Content::Unknown => (u8::MAX, &[][..], None),
        };
        let Self { cluster, incarnation, .. } = *self;
        let fields = Fields { kind, name, cluster, incarnation, record: record.into(), sender };
        // Writing to a vector cannot fail.
        [DAEMON_PREFIX, &minicbor::to_vec(fields).unwrap_or_default()].concat()
    }
}

#[cfg(test)]
mod tests;
