//! Keeps an eye on dead peers' machines by testing their TCP ports.
//!
//! A connection keeps a `stopped` member up, so we have to notice if its machine dies too. We also have to notice a
//! machine that comes back without its daemon, as after a rollback to libcluster.

use std::time::{Duration, Instant};

use super::{context::Context, search, turn::Turn};
use crate::{
    message::NodeId,
    peer::{ConnectionAge, Peer},
};

/// How long after a verdict we test the machine frequently, even without a connection. It covers a machine's shutdown,
/// which the protocol's times have no bearing on.
const RECENT: Duration = Duration::from_mins(1);
/// Probe intervals between the tests of a machine that matters, because we have a connection to it or a recent verdict.
const FREQUENT_INTERVALS: u64 = 2;
/// Probe intervals between the tests that all dead peers take turns at, one at a time.
const RARE_INTERVALS: u64 = 8;
/// Maximum number of machines tested at once. Any more take turns.
const MACHINES_MAX: usize = 48;

#[derive(Debug)]
pub(super) struct Machines {
    frequent: Turn,
    rare: Turn,
}

impl Machines {
    pub(super) fn new(local: NodeId) -> Self {
        Self { frequent: Turn::new(local), rare: Turn::new(local) }
    }

    /// Returns the dead peers whose machines are due in the interval with this number.
    pub(super) fn take_due(&mut self, context: &mut Context, interval: u64, now: Instant) -> Vec<NodeId> {
        // A connection depends on the verdict, so its daemon has to keep that current by itself. Without one, the tests
        // are part of the search, which a large cluster thins out.
        let is_searching = search::takes_part(context);
        let is_frequent = |peer: &Peer| match peer.connection() {
            ConnectionAge::New => true,
            ConnectionAge::Old => peer.halt().is_some(),
            ConnectionAge::None => {
                let is_recent = peer.death().is_some_and(|death| now < death.since + RECENT);
                is_searching && peer.halt().is_some() && is_recent
            }
        };

        let peers = &context.peers;
        let mut due = Vec::new();
        if interval.is_multiple_of(FREQUENT_INTERVALS) {
            due = self
                .frequent
                .take_if(peers.dead(), MACHINES_MAX, |id| peers.get(id).is_some_and(is_frequent));
        }
        if interval.is_multiple_of(RARE_INTERVALS) && is_searching {
            due.extend(self.rare.take(peers.dead(), 1));
        }
        due
    }
}
