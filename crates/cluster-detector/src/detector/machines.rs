//! Follows the machines of dead peers, with tests of their TCP ports.
//!
//! A connection keeps a `stopped` member up. So the death of its machine must be found, and also a machine that has
//! returned without its daemon, as after a rollback to libcluster.

use std::time::{Duration, Instant};

use cluster_core::{NodeName, PortState};

use super::Detector;
use crate::{
    message::{NodeId, ProbeResult},
    output::Output,
    peer::{ConnectionAge, Peer},
    probe::{Probe, Purpose},
};

/// Age of a result until which its machine is tested often, even without a connection.
const RECENT: Duration = Duration::from_mins(1);
/// Intervals between two such tests, and between the tests of two other machines.
const FREQUENT_INTERVALS: u64 = 2;
const RARE_INTERVALS: u64 = 8;
/// Maximum number of machines that are tested together. Further ones take turns.
const MACHINES_MAX: usize = 48;

impl Detector {
    /// Sets whether a connector of the local node holds a connection to a member.
    pub fn set_connected(&mut self, name: &NodeName, is_connected: bool) {
        let id = NodeId::of(name);
        if let Some(peer) = self.peers.get_mut(id) {
            peer.set_connected(is_connected);
        }
        self.test_port_of_unreachable(id, ConnectionAge::New);
    }

    /// Handles the result of [`Output::Connect`].
    pub fn handle_port(&mut self, id: NodeId, port: PortState, now: Instant) {
        if let Some(probe) = self.probes.get_mut(&id) {
            probe.handle_port(port);
            if probe.purpose == Purpose::Machine && probe.has_port() {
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

    /// Tests the port of a peer, if it is unreachable and has this connection.
    pub(crate) fn test_port_of_unreachable(&mut self, id: NodeId, connection: ConnectionAge) {
        let peer = self.peers.get(id).filter(|peer| peer.is_unreachable() && peer.connection == connection);
        if let Some(address) = peer.and_then(|peer| self.address(&peer.name)) {
            self.outputs.push_back(Output::Connect(id, address));
        }
    }

    /// Tests the machines that are due in this interval.
    pub(super) fn follow_machines(&mut self, now: Instant) {
        let is_frequent = |peer: &Peer| {
            let matters = peer.connection != ConnectionAge::None || now < peer.declared_at + RECENT;
            peer.connection == ConnectionAge::New || (peer.daemon_state.is_some() && matters)
        };
        let mut due = Vec::new();
        if self.intervals.is_multiple_of(FREQUENT_INTERVALS) {
            let is_due = |id| self.peers.get(id).is_some_and(is_frequent);
            due = self.turns.frequent_machine.take_if(self.peers.dead(), MACHINES_MAX, is_due);
        }
        if self.intervals.is_multiple_of(RARE_INTERVALS) {
            due.extend(self.turns.machine.take(self.peers.dead(), 1));
        }
        for id in due {
            match self.peers.get(id) {
                Some(peer) if peer.is_unreachable() => self.test_port_of_unreachable(id, peer.connection),
                _ if self.probes.contains_key(&id) => {}
                _ => self.start_probe(id, Probe::new(Purpose::Machine, now), now),
            }
        }
    }
}
