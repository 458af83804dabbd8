//! Keeps an eye on dead peers' machines by testing their TCP ports.
//!
//! A connection keeps a `stopped` member up, so we have to notice if its machine dies too. We also have to notice a
//! machine that comes back without its daemon, as after a rollback to libcluster.

use std::time::{Duration, Instant};

use cluster_core::{NodeName, PortState};

use super::Detector;
use crate::{
    message::{NodeId, ProbeResult},
    output::Output,
    peer::{ConnectionAge, Peer},
    probe::{Probe, Purpose},
};

/// How long after a verdict we test the machine frequently, even without a connection.
const RECENT: Duration = Duration::from_mins(1);
/// Probe intervals between the tests of a machine that matters, because we have a connection to it or a recent verdict.
const FREQUENT_INTERVALS: u64 = 2;
/// Probe intervals between the tests that all dead peers take turns at, one at a time.
const RARE_INTERVALS: u64 = 8;
/// Maximum number of machines tested at once. Any more take turns.
const MACHINES_MAX: usize = 48;

impl Detector {
    /// Sets whether a connector of the local node holds a connection to a member.
    pub(crate) fn set_connected(&mut self, name: &NodeName, is_connected: bool) {
        let id = NodeId::of(name);
        if let Some(peer) = self.peers.get_mut(id) {
            peer.set_connected(is_connected);
        }
        // A connection to a machine that we think is unreachable suggests that it's back.
        self.test_port_of_unreachable(id, ConnectionAge::New);
    }

    /// Handles the result of [`Output::Connect`].
    pub(crate) fn handle_port(&mut self, id: NodeId, port: PortState, now: Instant) {
        if let Some(probe) = self.probes.get_mut(&id) {
            probe.handle_port(port);
            // The machine has answered, which is all that this probe wanted to know.
            if probe.purpose == Purpose::Machine && probe.has_reached_machine() {
                self.probes.remove(&id);
                self.budget.refund();
            }
        }

        if let Some(peer) = self.peers.get_mut(id)
            && let Some(liveness) = peer.handle_port(port)
        {
            let incarnation = peer.incarnation;
            self.declare(id, ProbeResult { liveness, incarnation }, now);
        }
        self.finish(now);
    }

    /// Tests a peer's port, if the peer is unreachable and its connection is of this age.
    pub(crate) fn test_port_of_unreachable(&mut self, id: NodeId, connection: ConnectionAge) {
        let peer = self.peers.get(id).filter(|peer| peer.is_unreachable() && peer.connection == connection);
        if let Some(address) = peer.and_then(|peer| self.address(&peer.name)) {
            self.outputs.push_back(Output::Connect(id, address));
        }
    }

    /// Tests the machines that are due in this interval.
    pub(super) fn follow_machines(&mut self, now: Instant) {
        // A connection depends on the verdict, so its daemon has to keep that current by itself. Without one, the tests
        // are part of the search, which a large cluster thins out.
        let is_searching = self.takes_part_in_search();
        let is_frequent = |peer: &Peer| match peer.connection {
            ConnectionAge::New => true,
            ConnectionAge::Old => peer.daemon_state.is_some(),
            ConnectionAge::None => {
                is_searching && peer.daemon_state.is_some() && now < peer.declared_at + RECENT
            }
        };

        let mut due = Vec::new();
        if self.intervals.is_multiple_of(FREQUENT_INTERVALS) {
            let is_due = |id| self.peers.get(id).is_some_and(is_frequent);
            due = self.turns.frequent_machine.take_if(self.peers.dead(), MACHINES_MAX, is_due);
        }
        if self.intervals.is_multiple_of(RARE_INTERVALS) && is_searching {
            due.extend(self.turns.machine.take(self.peers.dead(), 1));
        }

        for id in due {
            // One attempt can show that a machine is back, but it takes a whole probe to show that it's gone.
            if let Some(peer) = self.peers.get(id)
                && peer.is_unreachable()
            {
                self.test_port_of_unreachable(id, peer.connection);
            } else if !self.probes.contains_key(&id) {
                self.start_probe(id, Probe::new(Purpose::Machine, now), now);
            }
        }
    }
}
