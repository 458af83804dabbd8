//! All the peers, indexed by their state, and the ring of the living ones.
//!
//! The *ring* holds the living peers that list the local node, ordered by [`NodeId`]. Our successor in it is our
//! observer.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    ops::Bound,
    time::Instant,
};

use cluster_core::{Liveness, NodeName};

use crate::{
    digest::Digest,
    message::NodeId,
    peer::{Peer, Subscription},
    route::Location,
};

/// How many witnesses are asked in each round. A removal is relayed to as many members.
pub(crate) const WITNESSES: usize = 2;
/// How many members we pick from, in the hope of finding witnesses that aren't suspects themselves.
const WITNESS_CANDIDATES: usize = 8;

/// The peers by id. The other fields are indexes of `all`, which [`Peers::update`] keeps in sync.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    all: BTreeMap<NodeId, Peer>,
    alive: BTreeSet<NodeId>,
    dead: BTreeSet<NodeId>,
    unanswered: BTreeSet<NodeId>,
    unwatched: BTreeSet<NodeId>,
    ring: BTreeSet<NodeId>,
    renewed: BTreeSet<NodeId>,
    digest: Digest,
    has_changed: bool,
    /// Number of peers at each address.
    hosts: BTreeMap<IpAddr, usize>,
}

impl Peers {
    pub(crate) fn get(&self, id: NodeId) -> Option<&Peer> {
        self.all.get(&id)
    }

    pub(crate) fn named(&self, name: &NodeName) -> Option<&Peer> {
        self.get(NodeId::of(name))
    }

    /// Returns a peer for a change that affects no index. For any other, use [`Peers::update`].
    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.all.get_mut(&id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.all.keys().copied()
    }

    pub(crate) fn alive(&self) -> &BTreeSet<NodeId> {
        &self.alive
    }

    pub(crate) fn dead(&self) -> &BTreeSet<NodeId> {
        &self.dead
    }

    /// Returns the peers that are alive.
    pub(crate) fn alive_peers(&self) -> impl Iterator<Item = &Peer> {
        self.alive.iter().filter_map(|id| self.get(*id))
    }

    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    /// Whether a peer shares its host with the local node, or an address with another peer.
    pub(crate) fn shares_machine(&self, id: NodeId, local: &NodeName) -> bool {
        self.get(id).is_some_and(|peer| {
            let is_shared = |host| self.hosts.get(host).is_some_and(|count| *count > 1);
            peer.name.host() == local.host()
                || peer.route.hosts().iter().any(|host| host.is_loopback() || is_shared(host))
        })
    }

    /// Replaces the location of a peer, which is added if it is new. Returns whether it is new or has moved.
    pub(crate) fn locate(&mut self, id: NodeId, name: &NodeName, location: Location, now: Instant) -> bool {
        let is_new = self.get(id).is_none();
        self.release_hosts(id);
        for host in &location.hosts {
            *self.hosts.entry(*host).or_default() += 1;
        }

        let peer = self.all.entry(id).or_insert_with(|| Peer::new(name.clone(), now));
        let has_moved = peer.route.set_location(location);
        is_new || has_moved
    }

    fn release_hosts(&mut self, id: NodeId) {
        for host in self.all.get(&id).into_iter().flat_map(|peer| peer.route.hosts()) {
            match self.hosts.get_mut(host) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.hosts.remove(host),
            }
        }
    }

    /// Returns some random living peers. Suspects are last.
    pub(crate) fn witnesses(
        &self,
        is_suspect: impl Fn(&NodeId) -> bool,
        random: &mut fastrand::Rng,
    ) -> Vec<NodeId> {
        let mut candidates =
            Vec::from_iter(around(&self.alive, NodeId(random.u64(..))).take(WITNESS_CANDIDATES));
        random.shuffle(&mut candidates);
        candidates.sort_by_key(is_suspect);
        candidates
    }

    pub(crate) fn remove(&mut self, id: NodeId) -> Option<Peer> {
        self.release_hosts(id);
        let peer = self.all.remove(&id)?;
        self.digest.replace(id.0, peer.version(), 0);
        self.index(id, Default::default());
        Some(peer)
    }

    /// Returns the peers whose first probe has ended, and that have never answered.
    pub(crate) fn unanswered(&self) -> &BTreeSet<NodeId> {
        &self.unanswered
    }

    /// Returns the peers that seem to be up, for example by their heartbeats, but don't answer. That includes those
    /// that we found dead, because the verdict may be about an earlier incarnation.
    pub(crate) fn unwatched(&self) -> &BTreeSet<NodeId> {
        &self.unwatched
    }

    /// Returns the peers that can observe the local node.
    pub(crate) fn ring(&self) -> &BTreeSet<NodeId> {
        &self.ring
    }

    /// Returns the living peers that need a ping from time to time, to renew the subscription or to test the path.
    pub(crate) fn renewed(&self) -> &BTreeSet<NodeId> {
        &self.renewed
    }

    pub(crate) fn set_subscription(&mut self, id: NodeId, subscription: Subscription) {
        self.update(id, |peer| peer.subscription = subscription);
    }

    /// Handles an observer restarting. It may not know the peers that named it, such as one that has died in the
    /// meantime.
    pub(crate) fn forget_observer(&mut self, id: NodeId) {
        for peer in self.all.values_mut().filter(|peer| peer.observer() == Some(id)) {
            peer.forget_observer();
            self.has_changed = true;
        }
    }

    /// Returns whether a set or an observer has changed since the last call.
    pub(crate) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Changes a peer, and updates the sets and the digest to match.
    pub(crate) fn update<T>(&mut self, id: NodeId, change: impl FnOnce(&mut Peer) -> T) -> Option<T> {
        let peer = self.all.get_mut(&id)?;
        let before = (sets_of(peer), peer.observer());
        let version = peer.version();
        let result = change(peer);
        self.digest.replace(id.0, version, peer.version());

        let sets = sets_of(peer);
        if (sets, peer.observer()) != before {
            self.index(id, sets);
        }
        Some(result)
    }

    fn index(&mut self, id: NodeId, sets: [bool; 6]) {
        let Self { alive, dead, unanswered, unwatched, ring, renewed, .. } = self;
        for (set, is_in) in [alive, dead, unanswered, unwatched, ring, renewed].into_iter().zip(sets) {
            if is_in {
                set.insert(id);
            } else {
                set.remove(&id);
            }
        }
        self.has_changed = true;
    }
}

/// Returns whether a peer belongs to each set of [`Peers::index`].
fn sets_of(peer: &Peer) -> [bool; 6] {
    let alive = peer.is_alive();
    let dead = peer.is_dead();
    let unanswered = peer.liveness() == Some(Liveness::Unanswered);
    let unwatched = peer.interest.expects_answer() && (dead || unanswered);
    let ring = alive && !peer.has_left() && peer.subscription == Subscription::Active;
    let renewed = alive && !peer.has_left() && (!ring || peer.route.may_lack_udp());
    [alive, dead, unanswered, unwatched, ring, renewed]
}

/// Walks a ring from the successor of `id` around to its predecessor, leaving out `id` itself.
pub(crate) fn around(ring: &BTreeSet<NodeId>, id: NodeId) -> impl DoubleEndedIterator<Item = NodeId> {
    ring.range((Bound::Excluded(id), Bound::Unbounded)).chain(ring.range(..id)).copied()
}
