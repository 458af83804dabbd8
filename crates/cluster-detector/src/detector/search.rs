//! Searches for silent peers, which may come back at any time.
//!
//! The regular pings only go to living peers, so in every interval we also ping a silent one. If every daemon of a large
//! cluster did that, a dead member would cost more the larger the cluster is, and a slow one would be buried in pings
//! when it returns. So each interval has only a few searchers, picked at random, and whoever finds a peer tells the
//! others. The [crate documentation](crate#terms) defines the terms.
//!
//! Without sharing the search, three dead members would add 70 % to the idle traffic. The searchers are random, because
//! assigning them would only work if all daemons had the same list.
//!
//! A node that starts late never contacts the daemons that it doesn't list, so it stays `discovered` there until a search
//! finds it. That's slow if they have to scan a shared machine for its port, or if only a few daemons in a large cluster
//! list it. With equal lists, gossip or seeds, the node makes contact itself.

use std::time::{Duration, Instant};

use cluster_core::Liveness;

use super::{context::Context, turn::Turn};
use crate::{
    datagram::PeerAddress,
    message::{Description, NodeId},
    peer::{Errand, Peer, SinglePing},
    peers::Peers,
    timing::PROBE_INTERVAL,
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
/// How long a silent peer gets to answer before news of a return makes us ping it again.
const RETURN_PING_GAP: Duration = PROBE_INTERVAL.checked_div(2).unwrap();
/// One in this many pings to silent peers also uses TCP, so that a partition heals even without UDP.
const SILENT_PINGS_PER_TCP_PING: u8 = 8;

#[derive(Debug)]
pub(super) struct Search {
    dead: Turn,
    foreign_dead: Turn,
    unanswered: Turn,
}

impl Search {
    pub(super) fn new(local: NodeId) -> Self {
        let turn = Turn::new(local);
        Self { dead: turn, foreign_dead: turn, unanswered: turn }
    }

    /// Pings the silent peers whose turn it is.
    pub(super) fn handle_interval(&mut self, context: &mut Context, now: Instant) {
        // A dead peer that doesn't list us won't ping us when it returns, and our other members may not list it either.
        // So we can't leave it to anyone else.
        let peers = &context.peers;
        let foreign = self.foreign_dead.take_if(peers.dead(), FOREIGN_PINGS_MAX, |id| is_foreign(peers, id));
        ping_once(context, &foreign, Errand::Own, now);

        if takes_part(context) {
            let peers = &context.peers;
            let mut silent = self.dead.take_if(peers.dead(), step(context), |id| !is_foreign(peers, id));
            silent.extend(self.unanswered.take(peers.unanswered(), step(context)));
            ping_once(context, &silent, errand(context), now);
        }
    }

    /// Handles an unreachable peer coming back. A partition may have healed, so try some of the others.
    pub(super) fn handle_return(&mut self, context: &mut Context, now: Instant) {
        let peers = &context.peers;
        let is_due = |peer: &Peer| peer.is_unreachable() && peer.single_ping.at + RETURN_PING_GAP <= now;
        let further =
            self.dead.take_if(peers.dead(), PINGS_PER_RETURN, |id| peers.get(id).is_some_and(is_due));
        ping_once(context, &further, Errand::Own, now);
    }
}

/// Pings the peers that another daemon's search has found. All daemons do that at once, so each sends a single ping
/// instead of a whole probe, however many copies of the news arrive.
pub(super) fn handle_found(context: &mut Context, mut ids: Vec<NodeId>, now: Instant) {
    let is_due = |peer: &Peer| peer.is_silent() && peer.single_ping.at + RETURN_PING_GAP <= now;
    ids.retain(|id| context.peers.get(*id).is_some_and(is_due));
    ping_once(context, &ids, Errand::Own, now);
}

/// Whether the others rely on us to announce that a silent peer has answered the ping from `sent_at`.
pub(super) fn is_ours_to_announce(context: &Context, description: &Description, sent_at: Instant) -> bool {
    let Some(peer) = context.peers.get(description.id()) else { return false };
    let has_answered_search = peer.single_ping == SinglePing { at: sent_at, errand: Errand::Shared };

    // A paused peer first answers the pings that have piled up, and its observer's are sure to be among them.
    let was_observed =
        peer.observer() == Some(context.local.id) && peer.revision().run == description.revision.run;
    has_answered_search || (was_observed && errand(context) == Errand::Shared)
}

/// Returns the silent peer that was last known at an address.
pub(super) fn silent_peer_at(context: &Context, at: PeerAddress) -> Option<NodeId> {
    let peers = &context.peers;
    let mut silent = peers.dead().iter().chain(peers.unanswered()).copied();
    silent.find(|id| peers.get(*id).is_some_and(|peer| peer.route.address() == Some(at.address)))
}

/// Pings silent peers once, without starting a probe.
pub(super) fn ping_once(context: &mut Context, ids: &[NodeId], errand: Errand, now: Instant) {
    let is_chosen = context.random.u8(..SILENT_PINGS_PER_TCP_PING) == 0;
    for id in ids {
        let shares_machine = context.shares_machine(*id);
        let needs_tcp = context.peers.get(*id).is_some_and(|peer| context.needs_tcp(peer));
        let Some(peer) = context.peers.get_mut(*id) else { continue };
        if peer.has_queued_ping(context.options.timeout, now) {
            continue;
        }

        peer.single_ping = SinglePing { at: now, errand };
        // Every connection stays in a frozen daemon's listen queue. Once that is full, its machine looks dead.
        let uses_tcp = if peer.liveness() == Some(Liveness::Frozen) {
            is_chosen && needs_tcp
        } else {
            is_chosen || needs_tcp
        };

        let search = peer.route.next_search(shares_machine);
        let addresses = peer.route.destinations(context.options.port, search);
        let mut destinations = Vec::from_iter(addresses.iter().copied().map(PeerAddress::udp));
        if uses_tcp {
            destinations.extend(addresses.first().copied().map(PeerAddress::tcp));
        }
        context.ping(*id, destinations, now);
    }
}

/// Returns how many peers one step of a search covers.
pub(super) fn step(context: &Context) -> usize {
    // With an empty ring nobody lists us, as with a watcher, so nobody will come looking for us either.
    if context.peers.ring().is_empty() { FOREIGN_PINGS_MAX } else { 1 }
}

/// Decides at random whether we are one of the searchers this time.
pub(super) fn takes_part(context: &mut Context) -> bool {
    let searchers = searchers(&context.peers);
    errand(context) == Errand::Own || context.random.usize(..=context.peers.ring().len()) < searchers
}

/// Returns who depends on our search. It's shared if the ring and the local node together are more than it needs.
pub(super) fn errand(context: &Context) -> Errand {
    if context.peers.ring().len() >= searchers(&context.peers) { Errand::Shared } else { Errand::Own }
}

fn searchers(peers: &Peers) -> usize {
    let silent = peers.dead().len() + peers.unanswered().len();
    (SEARCHERS_PER_PEER * silent).max(SEARCHERS_MIN)
}

/// Whether a peer has answered without listing the local node.
fn is_foreign(peers: &Peers, id: NodeId) -> bool {
    peers.get(id).is_some_and(|peer| peer.is_described() && !peer.lists_us())
}
