//! What the failure detector asks the daemon to do.

use std::net::{IpAddr, SocketAddr};

use cluster_core::{NodeName, Observation, Suspicion};

use crate::{
    datagram::PeerAddress,
    message::{Message, NodeId},
};

/// Work that a [`Detector`](crate::Detector) requests from its [`Protocol`](crate::Protocol).
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all outputs are messages")]
pub(crate) enum Output {
    /// Send a message to each of these addresses.
    Send(Vec<PeerAddress>, Message),
    /// Test a TCP port.
    Connect(NodeId, SocketAddr),
    /// Tell the membership about this result.
    Observed(NodeName, Observation),
    /// A member with several addresses is now heard at this one.
    Heard(NodeName, IpAddr),
    /// The daemon at the address of the first node, which has never answered, has the second name.
    Misnamed(NodeName, NodeName),
    /// This peer turns out to have forgotten the local node.
    Unlisted(NodeId),
    /// Log and count this. It changes no member.
    Suspicion(NodeName, SuspicionEvent, Suspicion),
}

/// A change in a peer, for a user of the [`Detector`](crate::Detector) that keeps its own facts about peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerEvent {
    /// Its current description has arrived, with this value of [`is_guarded`](crate::Description::is_guarded).
    Described { is_guarded: bool },
    /// It has answered a probe.
    Answered,
    /// Its daemon was found stopped.
    Stopped,
    /// The detector no longer tracks it.
    Removed,
}

/// A stage in a suspicion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SuspicionEvent {
    /// A living member has missed its first pings, or an alert about it has arrived.
    Raised,
    /// The suspect has answered.
    Refuted,
    /// The member is dead.
    Confirmed,
}

impl SuspicionEvent {
    /// All steps, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Raised, Self::Refuted, Self::Confirmed];

    /// Returns the name for logs and metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Raised => "raised",
            Self::Refuted => "refuted",
            Self::Confirmed => "confirmed",
        }
    }
}
