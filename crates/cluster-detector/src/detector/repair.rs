//! Finds the news that got lost.
//!
//! News isn't acknowledged, so in every interval we compare our [digest](crate::digest) with one peer's. Each step
//! takes a fixed number of messages, whatever the size of the cluster. The [crate documentation](crate#terms) defines
//! the terms.

use std::collections::BTreeSet;

use super::{context::Context, search, turn::Turn};
use crate::{
    datagram::PeerAddress,
    digest::Digest,
    message::{Body, ITEMS_MAX, NodeId},
    peers::around,
};

/// Maximum number of probes started by another daemon's list of dead peers. In a partial partition, neighbors never
/// agree, and would otherwise keep probing all the peers that they disagree on.
const DISPUTED_PROBES_MAX: usize = 8;
/// How many more peers are probed for each one that has forgotten us, so that we find them all in a few round trips.
const FURTHER_PROBES: usize = 4;

#[derive(Debug)]
pub(super) struct Repair {
    /// An observed peer whose digest differed from ours in this interval.
    disagreement: Option<(NodeId, Digest)>,
    alive_turn: Turn,
    unwatched_turn: Turn,
}

impl Repair {
    pub(super) fn new(local: NodeId) -> Self {
        Self { disagreement: None, alive_turn: Turn::new(local), unwatched_turn: Turn::new(local) }
    }

    /// Compares the digest in a peer's ack with ours. Only one of the `observed` peers counts, preferably our
    /// predecessor in the ring.
    ///
    /// If a single member explains the difference, it's returned, because probing it settles the matter.
    pub(super) fn compare_digest(
        &mut self,
        context: &Context,
        observed: &BTreeSet<NodeId>,
        id: NodeId,
        digest: Digest,
    ) -> Option<NodeId> {
        let Context { local, peers, .. } = context;
        let rank = |id: &&NodeId| {
            let has_named_us = peers.get(**id).is_some_and(|peer| peer.observer() == Some(local.id));
            (!has_named_us, !peers.ring().contains(id))
        };
        let partner = observed.iter().min_by_key(rank);
        let own = context.digests();
        if partner != Some(&id) || own.contains(&digest) {
            return None;
        }

        let disputed = peers.ids().find(|id| own.iter().any(|it| it.differs_only_in(digest, id.0)));
        if disputed.is_none_or(|disputed| disputed == id) {
            self.disagreement = Some((id, digest));
            return None;
        }
        disputed
    }

    /// Returns the peer whose digest has differed from ours in several members, unless they have converged since.
    pub(super) fn take_disagreement(&mut self, context: &Context) -> Option<NodeId> {
        let (partner, digest) = self.disagreement.take()?;
        (!context.digests().contains(&digest)).then_some(partner)
    }

    /// Returns the living peers to probe in search of the differences. They all take turns, as in SWIM.
    pub(super) fn take_alive(&mut self, context: &Context) -> Vec<NodeId> {
        self.alive_turn.take(context.peers.alive(), search::step(context))
    }

    /// Returns the living peers to probe because this one has forgotten us.
    pub(super) fn take_further(&mut self, context: &Context, id: NodeId) -> Vec<NodeId> {
        self.alive_turn.take_if(context.peers.alive(), FURTHER_PROBES, |other| other != id)
    }

    /// Returns the peers to ask a witness about in this interval. A peer that is up but doesn't answer us is in no
    /// digest, so only a witness can reveal that we missed an alert about it.
    pub(super) fn take_unwatched(&mut self, context: &Context) -> Vec<NodeId> {
        self.unwatched_turn.take(context.peers.unwatched(), 1)
    }
}

/// Sends some dead peers to a daemon that may have lost several alerts.
pub(super) fn send_dead_peers(context: &mut Context, to: PeerAddress) {
    let start = NodeId(context.random.u64(..));
    let dead = Vec::from_iter(around(context.peers.dead(), start).take(ITEMS_MAX));
    if !dead.is_empty() {
        context.send(vec![to], Body::DeadPeers(dead));
    }
}

/// Returns the peers to probe because we think they're alive, while another daemon lists them as `dead`. `probed` are
/// the peers with a probe that isn't a regular one.
pub(super) fn disputed(
    context: &Context,
    dead: Vec<NodeId>,
    probed: impl Iterator<Item = NodeId>,
) -> Vec<NodeId> {
    let is_alive = |id: &NodeId| context.peers.alive().contains(id);
    let room = DISPUTED_PROBES_MAX.saturating_sub(probed.filter(is_alive).count());
    dead.into_iter().filter(is_alive).take(room).collect()
}
