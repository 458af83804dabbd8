//! Finds what ring messages and alerts do not show: peers that answer again, and lost messages. Each step has a
//! constant number of messages.

use std::collections::BTreeSet;

use cluster_core::Liveness;
use cluster_datagram::Endpoint;

use super::Detector;
use crate::{
    message::{ALERTS_MAX, Body, NodeId},
    peers::{ConnectionAge, around},
};

/// Round of a request outside of a probe. No probe reaches it, so the reply counts for none.
const NO_ROUND: u32 = u32::MAX;
/// Maximum number of probes that a list of dead peers starts. In a partial partition, neighbours never agree.
const DISPUTED_PROBES_MAX: usize = 8;

impl Detector {
    /// Probes a peer in which the digests differ, and pings peers that do not answer.
    pub(super) fn repair(&mut self) {
        let own = self.digest();
        let other = self.received_digest.filter(|other| *other != own);
        let disputed = other.and_then(|other| self.peers.ids().find(|id| own.differs_only_in(other, id.0)));
        self.sweep_position = self.peers.next(self.sweep_position).unwrap_or(self.id);
        let swept = self.peers.get(self.sweep_position);
        let is_probed_in_turn = swept.is_some_and(|peer| !peer.is_dead() && peer.liveness().is_some());
        let is_silent =
            swept.is_some_and(|peer| peer.liveness() == Some(Liveness::Unanswered) || peer.route.lacks_udp());
        // If the lists differ in several members, some may have no observer. They are probed in turn, as in
        // SWIM.
        if let Some(id) =
            disputed.or_else(|| (other.is_some() && is_probed_in_turn).then_some(self.sweep_position))
        {
            self.start_probe(id);
        }
        if other.is_some() && disputed.is_none() {
            self.send_dead_peers();
        }
        let dead = next_in_turn(self.peers.dead(), self.dead_position);
        self.dead_position = dead.unwrap_or(self.id);
        self.test_port_of_unreachable(self.dead_position, ConnectionAge::New);
        self.ping_once(&Vec::from_iter(dead.into_iter().chain(is_silent.then_some(self.sweep_position))));
    }

    /// Sends some dead peers to the predecessor, which may have lost several alerts.
    fn send_dead_peers(&mut self) {
        let Some((predecessor, _)) = self.watched.filter(|_| !self.peers.dead().is_empty()) else { return };
        let dead = around(self.peers.dead(), NodeId(self.random.u64(..))).take(ALERTS_MAX).collect();
        self.send(self.peers.endpoints([&predecessor], self.transports()), Body::DeadPeers(dead));
    }

    /// Probes the living peers that are dead for the successor. A daemon with suspects waits for a later message,
    /// because it may be overloaded.
    pub(super) fn handle_dead_peers(&mut self, mut ids: Vec<NodeId>) {
        let is_alive = |id: &NodeId| self.peers.alive().contains(id);
        if !self.probes.keys().any(is_alive) {
            ids.retain(is_alive);
            for id in ids.into_iter().take(DISPUTED_PROBES_MAX) {
                self.start_probe(id);
            }
        }
    }

    /// Asks a witness about the next unwatched peer. Such a peer is in no digest after its death, so nothing else
    /// reveals a lost alert about it.
    pub(super) fn ask_about_unwatched(&mut self) {
        let Some(target) = next_in_turn(self.peers.unwatched(), self.unwatched_position) else { return };
        self.unwatched_position = target;
        let epoch = self.peers.get(target).map(|peer| peer.epoch).unwrap_or_default();
        let witnesses = self.peers.witnesses(target, |id| self.probes.contains_key(id), &mut self.random);
        for &transport in self.transports() {
            let to = witnesses.first().map(|&address| Endpoint { address, transport });
            let request = Body::PingRequest { target, address: None, transport, round: NO_ROUND, epoch };
            self.send(to.into_iter().collect(), request);
        }
    }
}

/// Returns the id that follows `last` in a round robin.
fn next_in_turn(ids: &BTreeSet<NodeId>, last: NodeId) -> Option<NodeId> {
    around(ids, last).next().or_else(|| ids.first().copied())
}
