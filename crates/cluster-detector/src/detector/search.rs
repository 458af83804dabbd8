//! Searches for silent peers, which may come back at any time.
//!
//! The regular pings only go to living peers, so in every interval we also ping a silent one. If every daemon of a large
//! cluster did that, a dead member would cost more the larger the cluster is, and a slow one would be buried in pings
//! when it returns. So each interval has only a few searchers, picked at random, and whoever finds a peer tells the
//! others. The [crate documentation](crate#terms) defines the terms.

use std::time::Instant;

use cluster_core::Liveness;

use super::{Detector, PROBE_INTERVAL};
use crate::{
    datagram::Endpoint,
    message::{Description, NodeId},
    peer::{Peer, Subscription},
    peers::Peers,
};

/// How many daemons, on average, search in an interval for each silent peer. Once a quarter of the cluster is silent,
/// all of them do, so at least one side of any partition searches at the full rate.
const SEARCHERS_PER_PEER: usize = 3;
/// The fewest searchers. In a cluster of this size, everybody searches in every interval.
const SEARCHERS_MIN: usize = 8;
/// How many peers one search step covers if they wouldn't contact us by themselves. Otherwise it covers one.
const FOREIGN_PINGS_MAX: usize = 8;
/// How many dead peers are pinged for each one that returns, so that a partition heals in a few round trips.
const PINGS_PER_RETURN: usize = 4;
/// One in this many pings to silent peers also uses TCP, so that a partition heals even without UDP.
const SILENT_PINGS_PER_TCP_PING: u8 = 8;

impl Detector {
    /// Pings the silent peers whose turn it is.
    pub(super) fn search(&mut self, now: Instant) {
        // A dead peer that doesn't list us won't ping us when it returns, and our other members may not list it either.
        // So we can't leave it to anyone else.
        let is_foreign = |peers: &Peers, id| {
            peers.get(id).is_some_and(|it| it.is_described() && it.subscription == Subscription::None)
        };
        let foreign = self
            .turns
            .foreign_dead
            .take_if(self.peers.dead(), FOREIGN_PINGS_MAX, |id| is_foreign(&self.peers, id));
        self.ping_once(&foreign, false, now);

        if self.takes_part_in_search() {
            let count = self.search_step();
            let mut silent =
                self.turns.dead.take_if(self.peers.dead(), count, |id| !is_foreign(&self.peers, id));
            silent.extend(self.turns.unanswered.take(self.peers.unanswered(), count));
            self.ping_once(&silent, self.is_search_thinned(), now);
        }
    }

    /// Returns how many peers one step of a search covers.
    pub(super) fn search_step(&self) -> usize {
        // With an empty ring nobody lists us, as with a watcher, so nobody will come looking for us either.
        if self.peers.ring().is_empty() { FOREIGN_PINGS_MAX } else { 1 }
    }

    /// Decides at random whether we are one of the searchers this time.
    pub(super) fn takes_part_in_search(&mut self) -> bool {
        !self.is_search_thinned() || self.random.usize(..=self.peers.ring().len()) < self.searchers()
    }

    /// Whether the ring and the local node together are more than the search needs.
    fn is_search_thinned(&self) -> bool {
        self.peers.ring().len() >= self.searchers()
    }

    fn searchers(&self) -> usize {
        let silent = self.peers.dead().len() + self.peers.unanswered().len();
        (SEARCHERS_PER_PEER * silent).max(SEARCHERS_MIN)
    }

    /// Repeats a ping that a silent peer couldn't read, because its daemon has restarted. Our next turn may be minutes
    /// away.
    pub(crate) fn handle_reset(&mut self, at: Endpoint, now: Instant) {
        let mut silent = self.peers.dead().iter().chain(self.peers.unanswered()).copied();
        let is_at = |peer: &Peer| peer.route.address() == Some(at.address);
        let id = silent.find(|id| self.peers.get(*id).is_some_and(is_at));

        // A running probe pings again by itself.
        if let Some(id) = id.filter(|id| !self.probes.contains_key(id)) {
            self.ping_once(&[id], self.is_search_thinned(), now);
        }
    }

    /// Tells the others that a silent peer has answered the ping from `sent_at`, if they rely on us to find it.
    pub(super) fn announce_return(&mut self, description: &Description, sent_at: Instant) {
        let id = description.id();
        let Some(peer) = self.peers.get(id) else { return };
        let has_answered_search = peer.is_searched && peer.pinged_at == sent_at;

        // A paused peer first answers the pings that have piled up, and its observer's are sure to be among them.
        let was_observed = peer.observer == Some(self.id) && peer.revision.run == description.revision.run;
        if has_answered_search || (was_observed && self.is_search_thinned()) {
            self.broadcasts.found.add(id);
        }
    }

    /// Pings the peers that another daemon's search has found. All daemons do that at once, so each sends a single ping
    /// per copy of the news, instead of a whole probe.
    pub(super) fn handle_found(&mut self, mut ids: Vec<NodeId>, now: Instant) {
        for id in &ids {
            self.broadcasts.found.cancel_unsent(*id);
        }
        ids.retain(|id| self.peers.get(*id).is_some_and(Peer::is_silent) && !self.probes.contains_key(id));
        self.ping_once(&ids, false, now);
    }

    /// Handles an unreachable peer coming back. A partition may have healed, so try some of the others.
    pub(super) fn search_further(&mut self, now: Instant) {
        let is_due = |peer: &Peer| peer.is_unreachable() && peer.pinged_at + PROBE_INTERVAL / 2 <= now;
        let is_due = |id| self.peers.get(id).is_some_and(is_due);
        let further = self.turns.dead.take_if(self.peers.dead(), PINGS_PER_RETURN, is_due);
        self.ping_once(&further, false, now);
    }

    /// Pings silent peers once, without starting a probe. If we ping `for_others`, we announce any that answer.
    pub(super) fn ping_once(&mut self, ids: &[NodeId], for_others: bool, now: Instant) {
        let has_udp_failed = self.uses_tcp();
        let is_chosen = self.random.u8(..SILENT_PINGS_PER_TCP_PING) == 0;
        for id in ids {
            let shares_machine = self.peers.shares_machine(*id, self.name());
            let Some(peer) = self.peers.get_mut(*id) else { continue };
            if peer.has_queued_ping(self.options.timeout, now) {
                continue;
            }

            peer.pinged_at = now;
            peer.is_searched = for_others;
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
