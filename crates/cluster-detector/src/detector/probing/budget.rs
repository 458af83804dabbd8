//! Limits the unanswered pings, and slows an overloaded daemon down.
//!
//! Pinging thousands of listed machines that may not exist would overflow the kernel's neighbor table, and a slow
//! daemon would provoke more acks than it can read. So each round may leave only so many probes unanswered, and every
//! ack makes room for another. Traffic therefore follows the pace of the answers, much like TCP's congestion window.
//! The [crate documentation](crate#terms) defines probes and rounds.

use std::{collections::BTreeSet, time::Duration};

use crate::{message::NodeId, peers::around, timing::ROUNDS};

/// How many probes may run before new peers have to wait. Peers that we expect to answer get twice as many. That has
/// Linux resolving about 300 or 600 absent neighbors at a time, in a table with room for 1,024.
const PROBES_MAX: usize = 64;
/// How many rounds a round trip may take before we slow down. By default that is 300 ms.
const ROUND_TRIP_ROUNDS: u32 = 6;

/// How urgent a ping is, from most to least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// The peer may just have died.
    Urgent,
    /// The peer is up, or has sent a message.
    Expected,
    /// The peer is merely listed, and a list can have thousands of machines that don't exist.
    Listed,
}

#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// How many probes have unanswered pings in this round.
    unanswered: usize,
    /// Peers waiting for a probe, by [`Priority`].
    expected: BTreeSet<NodeId>,
    listed: BTreeSet<NodeId>,
    /// The latest round trips, of which the second shortest counts. One slow peer doesn't slow everything down then, and
    /// one lucky reply doesn't hide an overload: a throttled daemon answers at once while it has quota left.
    round_trips: [Duration; 4],
    /// Smoothed round trip, as in [RFC 6298](https://www.rfc-editor.org/rfc/rfc6298#section-2).
    smoothed: Option<Duration>,
}

impl Priority {
    /// Returns the number of unanswered probes in a round at which this priority has to wait. The lowest allows for 80
    /// absent machines per second.
    fn unanswered_max(self) -> usize {
        match self {
            Self::Urgent => 64,
            Self::Expected => 32,
            Self::Listed => 24,
        }
    }
}

impl Budget {
    /// Charges one probe's pings to the budget. Returns `false` if they have to wait.
    pub(crate) fn spend(&mut self, priority: Priority) -> bool {
        let has_room = self.unanswered < priority.unanswered_max();
        self.unanswered += usize::from(has_room);
        has_room
    }

    pub(crate) fn refund(&mut self) {
        self.unanswered = self.unanswered.saturating_sub(1);
    }

    pub(crate) fn begin_round(&mut self) {
        self.unanswered = 0;
    }

    pub(crate) fn add_round_trip(&mut self, time: Duration) {
        self.round_trips.rotate_right(1);
        self.round_trips[0] = time;
        self.smoothed = Some(self.smoothed.map_or(time, |smoothed| (smoothed * 7 + time) / 8));
    }

    /// Returns the shortest time between two pings to a peer that hasn't answered yet.
    ///
    /// It's generous, because the first ping has to wait for a handshake, and a daemon that has just started is busy
    /// with one for each member.
    pub(crate) fn retry_time(&self, timeout: Duration) -> Duration {
        self.smoothed.map_or(timeout / 4, |smoothed| (4 * smoothed).min(2 * timeout))
    }

    /// Returns how long a round lasts, which is `usual` in a healthy cluster.
    ///
    /// Beyond [`ROUND_TRIP_ROUNDS`], it grows as fast as the round trip, up to a whole timeout. So however late the
    /// replies are, a probe has only a few rounds in flight, and sends less as the queues grow.
    pub(crate) fn round_time(&self, usual: Duration) -> Duration {
        let mut round_trips = self.round_trips;
        round_trips.sort_unstable();
        let [_, round_trip, ..] = round_trips;
        round_trip.saturating_sub(usual * (ROUND_TRIP_ROUNDS - 1)).clamp(usual, usual * ROUNDS)
    }

    /// Queues a peer for a probe.
    pub(crate) fn enqueue(&mut self, id: NodeId) {
        if !self.expected.contains(&id) {
            self.listed.insert(id);
        }
    }

    /// Moves a queued peer ahead, because we expect it to answer.
    pub(crate) fn expect(&mut self, id: NodeId) {
        self.expected.extend(self.listed.take(&id));
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        self.expected.remove(&id);
        self.listed.remove(&id);
    }

    /// Takes the next peer, if the budget allows another probe. Each node starts from its own position in the ring, so
    /// that nodes that start together ping different peers.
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
