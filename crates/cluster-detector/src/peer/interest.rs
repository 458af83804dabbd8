//! Why we track a peer, and what the detector's users want from it.

use std::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Interest {
    pub(crate) rank: PeerRank,
    /// The peer's topologies that our pings ask to join, while discovery has it as a candidate.
    pub(crate) joins: Vec<String>,
    /// If set, the membership wants an ack to a ping sent after this time, even if the description is unchanged.
    pub(crate) confirm_from: Option<Instant>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PeerRank {
    /// Only discovery wants it, because another daemon or a heartbeat has named it.
    #[default]
    Candidate,
    /// It's a member, but nothing else suggests that it runs. A list can have thousands of machines that don't exist.
    Listed,
    /// It's a member that is up, for example by its heartbeats or a connection.
    Up,
}

impl Interest {
    /// Whether the peer will probably answer.
    pub(crate) fn expects_answer(&self) -> bool {
        self.rank != PeerRank::Listed
    }
}
