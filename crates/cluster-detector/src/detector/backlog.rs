//! Decides what to do when datagrams arrive faster than the daemon can read them.
//!
//! The missing acks may be among them, so at first the deadlines wait. But a queue that is answered in order makes every
//! answer late, and late answers bring more pings. So a daemon that hasn't caught up after a whole timeout drops the
//! queue. The protocol copes with lost datagrams anyway, and whoever still needs an answer asks again.

use std::time::{Duration, Instant};

/// How many queued datagrams may hold up the deadlines, so that a flood can't stall a fast daemon's probes. It's more
/// than a receive buffer holds.
const WAITING_DATAGRAMS_MAX: usize = 4_096;

/// What the runtime has to do with the datagrams that are still queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum QueuedDatagrams {
    /// Pass them in, as usual.
    Read,
    /// Drop them without looking at them.
    Discard,
}

/// A run of batches of datagrams, each of which had more queued behind it.
#[derive(Debug)]
pub(super) struct DatagramBacklog {
    since: Instant,
    /// How many datagrams have been read since the deadlines were last handled.
    datagrams: usize,
}

impl DatagramBacklog {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, datagrams: 0 }
    }

    pub(super) fn is_hopeless(&self, timeout: Duration, now: Instant) -> bool {
        now > self.since + timeout
    }

    /// Counts a batch. Returns whether the deadlines have waited long enough.
    pub(super) fn add(&mut self, datagrams: usize) -> bool {
        self.datagrams += datagrams;
        let has_waited_enough = self.datagrams >= WAITING_DATAGRAMS_MAX;
        if has_waited_enough {
            self.datagrams = 0;
        }
        has_waited_enough
    }
}
