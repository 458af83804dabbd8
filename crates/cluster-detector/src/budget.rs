//! Budget of unanswered pings, and the back-off of an overloaded daemon.
//!
//! A round may leave a limited number of probes unanswered, and each ack makes room for a further one. So the traffic
//! follows the speed of the answers, as with the congestion window of TCP.

use std::{collections::BTreeSet, time::Duration};

use crate::{message::NodeId, peers::around};

/// Number of running probes above which new peers wait. Peers that are expected to answer wait above twice as
/// many. So Linux searches about 300 or 600 absent neighbours at a time, and has room for 1,024.
const PROBES_MAX: usize = 64;
/// Largest factor for the time of a round. It is the default of Lifeguard's local health multiplier.
const MULTIPLIER_MAX: u32 = 8;
/// Rounds that a round trip may take without a back-off. By default, these are 250 ms.
const ROUND_TRIP_ROUNDS: u32 = 5;
/// Maximum number of datagrams for which the end of a round waits, so that a flood cannot stop the probes. It is
/// more than the receive buffer of a daemon holds.
const BACKLOG_DATAGRAMS_MAX: usize = 4_096;

/// Urgency of a ping. The most urgent variant is first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// The peer may just have died.
    Urgent,
    /// The peer is up, or has sent a message.
    Expected,
    /// A list can have thousands of machines that do not exist.
    Listed,
}

#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// Number of probes whose pings of this round are unanswered.
    unanswered: usize,
    /// Peers that wait for a probe, by [`Priority`].
    expected: BTreeSet<NodeId>,
    listed: BTreeSet<NodeId>,
    /// Last round trips. The shortest counts, so that one slow peer causes no back-off.
    round_trips: [Duration; 4],
    /// Smoothed round trip, as in [RFC 6298](https://www.rfc-editor.org/rfc/rfc6298#section-2).
    smoothed: Option<Duration>,
    /// Datagrams that count for [`BACKLOG_DATAGRAMS_MAX`].
    backlog: usize,
}

impl Priority {
    /// Returns the share of the budget. The lowest one allows 80 absent machines per second.
    fn unanswered_max(self) -> usize {
        match self {
            Self::Urgent => 64,
            Self::Expected => 32,
            Self::Listed => 24,
        }
    }
}

impl Budget {
    /// Counts the pings of one probe. Returns `false` if they have to wait.
    pub(crate) fn spend(&mut self, priority: Priority) -> bool {
        let has_room = self.unanswered < priority.unanswered_max();
        self.unanswered += usize::from(has_room);
        has_room
    }

    pub(crate) fn refund(&mut self) {
        self.unanswered = self.unanswered.saturating_sub(1);
    }

    pub(crate) fn begin_round(&mut self) {
        (self.unanswered, self.backlog) = (0, 0);
    }

    /// Counts a batch of datagrams after which further ones wait. Returns whether the round has waited long enough.
    pub(crate) fn add_backlog(&mut self, datagrams: usize) -> bool {
        self.backlog = self.backlog.saturating_add(datagrams);
        self.backlog >= BACKLOG_DATAGRAMS_MAX
    }

    pub(crate) fn add_round_trip(&mut self, time: Duration) {
        self.round_trips.rotate_right(1);
        self.round_trips[0] = time;
        self.smoothed = Some(self.smoothed.map_or(time, |smoothed| (smoothed * 7 + time) / 8));
    }

    /// Returns the shortest time between two pings of a peer that has not answered yet. The first ping also needs a
    /// handshake, and a daemon that has just started has one with each member.
    pub(crate) fn retry_time(&self, timeout: Duration) -> Duration {
        self.smoothed.map_or(timeout / 4, |smoothed| (4 * smoothed).min(2 * timeout))
    }

    /// Returns the time of a round, which is `usual` in a healthy cluster.
    pub(crate) fn round_time(&self, usual: Duration) -> Duration {
        let round_trip = self.round_trips.into_iter().min().unwrap_or_default();
        (round_trip / ROUND_TRIP_ROUNDS).clamp(usual, usual * MULTIPLIER_MAX)
    }

    /// Lets a peer wait for a probe.
    pub(crate) fn enqueue(&mut self, id: NodeId) {
        if !self.expected.contains(&id) {
            self.listed.insert(id);
        }
    }

    /// Marks a peer as expected to answer, if it waits.
    pub(crate) fn expect(&mut self, id: NodeId) {
        self.expected.extend(self.listed.take(&id));
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        self.expected.remove(&id);
        self.listed.remove(&id);
    }

    /// Takes the next peer, if the budget allows a further probe. Each node begins at its own position, so that
    /// nodes that start together ping different peers.
    pub(crate) fn dequeue(&mut self, own: NodeId, probes: usize) -> Option<(NodeId, Priority)> {
        let (queue, priority, probes_max) = if self.expected.is_empty() {
            (&mut self.listed, Priority::Listed, PROBES_MAX)
        } else {
            (&mut self.expected, Priority::Expected, 2 * PROBES_MAX)
        };
        if probes >= probes_max || self.unanswered >= priority.unanswered_max() {
            return None;
        }
        let id = around(queue, own).next()?;
        Some((queue.take(&id)?, priority))
    }
}
