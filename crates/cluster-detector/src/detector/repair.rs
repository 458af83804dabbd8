//! Finds what the regular pings and the news miss: peers that have come back, and news that got lost.
//!
//! The regular pings only go to living peers, and news isn't acknowledged. So in every interval we ping a few peers
//! that don't answer, and compare our [digest](crate::digest) with one peer's. Each step takes a fixed number of
//! messages, whatever the size of the cluster. The [crate documentation](crate#terms) defines the terms.

use std::time::Instant;

use cluster_core::Liveness;

use super::{Detector, PROBE_INTERVAL};
use crate::{
    datagram::Endpoint,
    digest::Digest,
    message::{Body, ITEMS_MAX, NodeId, Target},
    peer::{Peer, Subscription},
    peers::around,
};

/// Maximum number of probes started by another daemon's list of dead peers. In a partial partition, neighbors never
/// agree, and would otherwise keep probing all the peers that they disagree on.
const DISPUTED_PROBES_MAX: usize = 8;
/// How many peers one search step covers if they wouldn't contact us by themselves. Otherwise it covers one.
const FOREIGN_PINGS_MAX: usize = 8;
/// How many dead peers are pinged for each one that returns, so that a partition heals in a few round trips.
const PINGS_PER_RETURN: usize = 4;
/// One in this many pings to silent peers also uses TCP, so that a partition heals even without UDP.
const SILENT_PINGS_PER_TCP_PING: u8 = 8;

impl Detector {
    pub(super) fn repair(&mut self, now: Instant) {
        // With an empty ring nobody lists us, as with a watcher, so nobody will come looking for us either.
        let count = if self.peers.ring().is_empty() { FOREIGN_PINGS_MAX } else { 1 };

        // The digests may have converged since the ack arrived.
        if let Some((partner, digest)) = self.disagreement.take()
            && !self.is_forming()
            && !self.digests().contains(&digest)
        {
            self.find_differences(partner, count, now);
        }

        // A dead peer that doesn't list us won't ping us when it returns, so those get more of our pings.
        let is_foreign = |id| {
            self.peers.get(id).is_some_and(|it| it.is_described() && it.subscription == Subscription::None)
        };
        let mut silent = self.turns.foreign_dead.take_if(self.peers.dead(), FOREIGN_PINGS_MAX, is_foreign);
        silent.extend(self.turns.dead.take_if(self.peers.dead(), count, |id| !is_foreign(id)));
        silent.extend(self.turns.unanswered.take(self.peers.unanswered(), count));
        self.ping_once(&silent, now);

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
    fn find_differences(&mut self, partner: NodeId, count: usize, now: Instant) {
        for id in self.turns.alive.take(self.peers.alive(), count) {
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

    /// Handles an unreachable peer coming back. A partition may have healed, so try some of the others.
    pub(super) fn handle_return(&mut self, now: Instant) {
        let is_due = |peer: &Peer| peer.is_unreachable() && peer.pinged_at + PROBE_INTERVAL / 2 <= now;
        let is_due = |id| self.peers.get(id).is_some_and(is_due);
        let further = self.turns.dead.take_if(self.peers.dead(), PINGS_PER_RETURN, is_due);
        self.ping_once(&further, now);
    }

    /// Pings silent peers once, without starting a probe.
    fn ping_once(&mut self, ids: &[NodeId], now: Instant) {
        let has_udp_failed = self.uses_tcp();
        let is_chosen = self.random.u8(..SILENT_PINGS_PER_TCP_PING) == 0;
        for id in ids {
            let shares_machine = self.peers.shares_machine(*id, self.name());
            let Some(peer) = self.peers.get_mut(*id).filter(|peer| !peer.has_backlog(now)) else { continue };
            peer.pinged_at = now;
            // Every connection stays in a frozen daemon's listen queue. Once that is full, its machine looks dead.
            let uses_tcp = if peer.liveness() == Some(Liveness::Frozen) {
                is_chosen && (has_udp_failed || peer.route.lacks_udp())
            } else {
                is_chosen || has_udp_failed
            };

            let search = peer.route.next_search(shares_machine);
            let addresses = peer.route.destinations(self.options.port, search);
            let mut destinations = Vec::from_iter(addresses.iter().copied().map(Endpoint::udp));
            if uses_tcp {
                destinations.extend(addresses.first().copied().map(Endpoint::tcp));
            }
            self.ping(*id, destinations, now);
        }
    }
}
