//! Chooses the peers that we ping in every interval.
//!
//! We need to hear about every member's death, but pinging them all wouldn't scale. Each peer names an *observer*,
//! which pings it and sends an alert if it dies. We get the alerts of all our members, so we can rely on any observer
//! that is a living member.
//!
//! Following the observers from peer to peer leads either to a peer whose observer we can't rely on, or around a ring.
//! We ping the former ourselves, and also one peer in each ring, because a ring can die as a whole. In the second
//! example, we list another tier whose nodes only list each other.
//!
//! ```text
//! equal lists         local ─► a ─► b ─► c ─► local      "─►" means "observes"
//! another tier        local ─► x ─► y ─► z ─► x
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::successors,
};

use crate::{message::NodeId, peers::Peers};

/// Returns the living peers whose death no other member would report to the node `local`.
pub(crate) fn observed_by(local: NodeId, peers: &Peers) -> BTreeSet<NodeId> {
    let mut observed = BTreeSet::new();
    // Each visited peer, with the first peer of its walk.
    let mut visited = BTreeMap::new();
    for first in peers.alive().iter().copied() {
        let mut id = first;
        let end = loop {
            if let Some(walk) = visited.get(&id) {
                // Meeting our own walk means a ring. Meeting an earlier one means that it's covered already.
                break (*walk == first).then(|| choose_in_ring(local, id, peers));
            }
            visited.insert(id, first);
            let observer = peers.get(id).and_then(|peer| peer.observer());
            match observer.and_then(|next| Some((next, peers.get(next)?))) {
                Some((next, peer)) if peer.is_alive() && !peer.has_left() => id = next,
                // The observer's first probe will end soon, and more pings would only delay it.
                Some((_, peer)) if peer.is_awaited() => break None,
                // The observer is unknown, dead, or the local node itself.
                _ => break Some(id),
            }
        };
        observed.extend(end);
    }
    observed
}

/// Picks a peer from the ring that contains `first`. Each daemon picks a different one, to spread the load.
fn choose_in_ring(local: NodeId, first: NodeId, peers: &Peers) -> NodeId {
    let ring = successors(Some(first), |id| peers.get(*id)?.observer().filter(|next| *next != first));
    ring.min_by_key(|id| id.0.wrapping_mul(local.0 | 1)).unwrap_or(first)
}

/// Whether a peer has lost its observer, and will name another one if it lives. All its members notice that, and their
/// pings together would overload it.
pub(crate) fn is_between_observers(id: NodeId, peers: &Peers) -> bool {
    let is_lost = |observer| peers.get(observer).is_some_and(|it| it.is_dead() || it.has_left());
    peers.ring().contains(&id) && peers.get(id).is_some_and(|peer| peer.observer().is_none_or(is_lost))
}
