//! Finds the news that got lost.
//!
//! News isn't acknowledged, so in every interval we compare our [digest](crate::digest) with one peer's. Each step
//! takes a fixed number of messages, whatever the size of the cluster. The [crate documentation](crate#terms) defines
//! the terms.

use std::time::Instant;

use super::Detector;
use crate::{
    datagram::Endpoint,
    digest::Digest,
    message::{Body, ITEMS_MAX, NodeId, Target},
    peers::around,
};

/// Maximum number of probes started by another daemon's list of dead peers. In a partial partition, neighbors never
/// agree, and would otherwise keep probing all the peers that they disagree on.
const DISPUTED_PROBES_MAX: usize = 8;

impl Detector {
    pub(super) fn repair(&mut self, now: Instant) {
        // The digests may have converged since the ack arrived.
        if let Some((partner, digest)) = self.disagreement.take()
            && !self.is_forming()
            && !self.digests().contains(&digest)
        {
            self.find_differences(partner, now);
        }

        // A peer that is up but doesn't answer us is in no digest, so only a witness can reveal that we missed an alert
        // about it.
        for id in self.turns.unwatched.take(self.peers.unwatched(), 1) {
            self.requests.push(Target { id, address: None });
        }
    }

    /// Compares the digest in an ack with ours. Only one observed peer counts, preferably our predecessor in the ring.
    pub(super) fn compare_digest(&mut self, id: NodeId, digest: Digest, now: Instant) {
        let rank = |id: &&NodeId| {
            (
                self.peers.get(**id).is_none_or(|it| it.observer != Some(self.id)),
                !self.peers.ring().contains(id),
            )
        };
        let partner = self.observed.iter().min_by_key(rank);
        let own = self.digests();
        if partner != Some(&id) || own.contains(&digest) {
            return;
        }

        // If a single member explains the difference, probing it settles the matter. Otherwise `repair` has to search.
        let disputed = self.peers.ids().find(|id| own.iter().any(|it| it.differs_only_in(digest, id.0)));
        match disputed {
            Some(disputed) if disputed != id => self.probe(disputed, now),
            _ => self.disagreement = Some((id, digest)),
        }
    }

    /// Returns the two digests that agree with ours: that of a peer that lists us, and that of one that doesn't.
    pub(super) fn digests(&self) -> [Digest; 2] {
        let mut with_local = self.peers.digest();
        with_local.replace(self.id.0, 0, self.version);
        [with_local, self.peers.digest()]
    }

    /// Handles digests that differ in several peers. All peers take turns, as in SWIM.
    fn find_differences(&mut self, partner: NodeId, now: Instant) {
        for id in self.turns.alive.take(self.peers.alive(), self.search_step()) {
            self.probe(id, now);
        }
        self.send(self.endpoints([&partner]), Body::DeadPeersRequest);
    }

    /// Sends some dead peers to a daemon that may have lost several alerts.
    pub(super) fn send_dead_peers(&mut self, to: Endpoint) {
        let dead = Vec::from_iter(around(self.peers.dead(), NodeId(self.random.u64(..))).take(ITEMS_MAX));
        if !dead.is_empty() {
            self.send(vec![to], Body::DeadPeers(dead));
        }
    }

    /// Probes the peers that we think are alive, but another daemon thinks are dead.
    pub(super) fn handle_dead_peers(&mut self, mut ids: Vec<NodeId>, now: Instant) {
        let is_alive = |id: &NodeId| self.peers.alive().contains(id);
        let running = self.probes.keys().filter(|id| is_alive(id) && !self.observed.contains(id)).count();
        ids.retain(is_alive);
        for id in ids.into_iter().take(DISPUTED_PROBES_MAX.saturating_sub(running)) {
            self.probe(id, now);
        }
    }
}
