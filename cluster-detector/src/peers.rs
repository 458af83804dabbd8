//! The other members: their addresses, their liveness, and the ring of the living ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Bound,
    time::{Duration, Instant},
};

use cluster_core::{Liveness, NodeName, Observation};
use cluster_datagram::{Endpoint, Transport};

use crate::{
    digest::Digest,
    message::{Conclusion, Deaths, Description, Epoch, NodeId, Revision},
    route::{Location, Route},
};

/// Additional time for a suspect whose machine runs. It covers a pause of 3 s, and a restart of the daemon.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(4);
/// Witnesses in each round.
pub(crate) const WITNESSES: usize = 2;
/// Number of members among which witnesses are chosen that are not suspects themselves.
const WITNESS_CANDIDATES: usize = 8;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties from the description")]
pub(crate) struct Peer {
    pub(crate) name: NodeName,
    pub(crate) route: Route,
    pub(crate) outlives_daemon: bool,
    pub(crate) is_frozen: bool,
    pub(crate) is_guarded: bool,
    pub(crate) revision: Revision,
    pub(crate) epoch: Epoch,
    /// Value of [`Peers::deaths`] after the last death of this peer.
    death: Deaths,
    pub(crate) answered_at: Option<Instant>,
    /// Witness that has passed on the last indirect answer of a living peer. In a partial partition, few others can.
    pub(crate) witness: Option<NodeId>,
    /// Start that the liveness is about, and whether that start has announced that it left.
    pub(crate) incarnation: Option<u64>,
    pub(crate) has_left: bool,
    /// Whether that start answered before the local daemon restarted, and its first probe has not ended.
    pub(crate) is_restored: bool,
    pub(crate) connection: ConnectionAge,
    /// Whether a connection to a peer with a guard was opened after its last answer.
    pub(crate) is_reconnected: bool,
    /// Whether the member is up, for example by its heartbeats.
    is_expected: bool,
    /// `None` until the first probe has ended.
    liveness: Option<Liveness>,
    /// Version of the description while the peer is alive, otherwise 0.
    version: u64,
}

/// Age of the connection that a connector holds to a peer, compared with the last conclusion about that peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionAge {
    /// A connection may exist that is older than the last conclusion. It may be dead without a sign.
    Old,
    None,
    /// The connection was opened after the peer was found dead.
    New,
}

/// Invariant: the other fields agree with `all`.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    all: BTreeMap<NodeId, Peer>,
    alive: BTreeSet<NodeId>,
    dead: BTreeSet<NodeId>,
    unwatched: BTreeSet<NodeId>,
    digest: Digest,
    deaths: Deaths,
    /// Number of peers at each address.
    hosts: BTreeMap<IpAddr, usize>,
}

impl Peer {
    pub(crate) fn liveness(&self) -> Option<Liveness> {
        self.liveness
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.liveness == Some(Liveness::Alive)
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.liveness.is_some_and(Liveness::is_dead)
    }

    fn is_unwatched(&self) -> bool {
        self.is_expected && self.liveness.is_some() && !self.is_alive()
    }

    /// Whether this start is known to be dead, or a later one.
    pub(crate) fn has_died(&self, incarnation: Option<u64>) -> bool {
        self.is_dead() && incarnation <= self.incarnation
    }

    /// Whether the peer was found dead after a ping with this number.
    pub(crate) fn has_died_after(&self, deaths: Deaths) -> bool {
        self.is_dead() && deaths < self.death
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.liveness == Some(Liveness::Unreachable)
    }

    /// Whether the peer has answered since the start of the local daemon.
    pub(crate) fn is_described(&self) -> bool {
        self.revision != Revision::default()
    }

    /// Whether the peer has a guard, or only other daemons know that.
    pub(crate) fn may_be_guarded(&self) -> bool {
        self.is_guarded || (self.is_unreachable() && !self.is_described())
    }

    /// Whether the connected node may run without the daemon that has described it, as after a rollback.
    pub(crate) fn may_lack_daemon(&self) -> bool {
        self.has_left || self.is_reconnected
    }

    pub(crate) fn set_connected(&mut self, is_connected: bool) {
        let is_new = self.is_dead() && self.connection != ConnectionAge::Old;
        self.connection = match (is_connected, is_new) {
            (false, _) => ConnectionAge::None,
            (true, false) => ConnectionAge::Old,
            (true, true) => ConnectionAge::New,
        };
    }

    /// Takes over the description of a living node. Returns what the membership needs.
    pub(crate) fn describe(&mut self, description: Description) -> Observation {
        let Description { node, outlives_daemon, is_frozen, is_guarded, revision } = description;
        (self.revision, self.is_frozen, self.is_guarded) = (revision, is_frozen, is_guarded);
        (self.incarnation, self.has_left) = (node.incarnation().or(self.incarnation), node.has_left());
        self.outlives_daemon = outlives_daemon && !self.has_left;
        if is_frozen && !self.has_left {
            Observation::Dead { conclusion: Liveness::Frozen, incarnation: self.incarnation }
        } else {
            Observation::Alive(node)
        }
    }

    /// Returns the conclusion, if the peer is dead.
    pub(crate) fn conclusion(&self) -> Option<Conclusion> {
        let liveness = self.liveness.filter(|liveness| liveness.is_dead())?;
        Some(Conclusion { liveness, incarnation: self.incarnation })
    }

    /// Whether a start is earlier than one that answers, and has not left.
    pub(crate) fn supersedes(&self, incarnation: Option<u64>) -> bool {
        let lives = (self.is_alive() || self.is_restored) && !self.has_left;
        lives && incarnation.is_some() && incarnation < self.incarnation
    }
}

impl Peers {
    pub(crate) fn get(&self, id: NodeId) -> Option<&Peer> {
        self.all.get(&id)
    }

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

    /// Whether the last description of a node had [`Description::is_guarded`].
    pub(crate) fn is_guarded(&self, name: &NodeName) -> bool {
        self.get(NodeId::of(name)).is_some_and(|peer| peer.is_guarded)
    }

    /// Returns the living peers that have a guard, in the order of the ring.
    pub(crate) fn guarded(&self) -> impl Iterator<Item = NodeId> {
        self.alive.iter().copied().filter(|id| self.get(*id).is_some_and(|peer| peer.is_guarded))
    }

    /// Returns the addresses of these peers, with each transport.
    pub(crate) fn endpoints<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a NodeId>,
        transports: &[Transport],
    ) -> Vec<Endpoint> {
        let addresses = ids.into_iter().filter_map(|id| self.get(*id)?.route.address());
        addresses
            .flat_map(|address| transports.iter().map(move |it| Endpoint { address, transport: *it }))
            .collect()
    }

    pub(crate) fn deaths(&self) -> Deaths {
        self.deaths
    }

    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    /// Whether a description is of an earlier start than one that answers.
    pub(crate) fn is_superseded(&self, description: &Description) -> bool {
        let peer = self.get(NodeId::of(description.node.name()));
        peer.is_some_and(|peer| peer.supersedes(description.node.incarnation()))
    }

    /// Whether the conclusion of another observer is news about the current start of a peer. An answer within the
    /// grace period refutes [`Liveness::Frozen`].
    pub(crate) fn applies(&self, target: NodeId, conclusion: Conclusion, now: Instant) -> bool {
        let answered_at = self.get(target).and_then(|peer| peer.answered_at);
        if conclusion.liveness == Liveness::Frozen && answered_at.is_some_and(|at| now < at + GRACE_PERIOD) {
            return false;
        }
        let is_news =
            |peer: &Peer| !peer.has_died(conclusion.incarnation) && !peer.supersedes(conclusion.incarnation);
        conclusion.liveness.is_dead() && self.get(target).is_some_and(is_news)
    }

    /// Whether a peer has the host of the local node, or an address of another peer.
    pub(crate) fn shares_machine(&self, id: NodeId, local: &NodeName) -> bool {
        self.get(id).is_some_and(|peer| {
            let is_shared = |host| self.hosts.get(host).is_some_and(|count| *count > 1);
            peer.name.host() == local.host()
                || peer.route.hosts().iter().any(|host| host.is_loopback() || is_shared(host))
        })
    }

    /// Replaces the location of a peer, which is added if it is new. Returns whether it is new or has moved.
    pub(crate) fn locate(
        &mut self,
        id: NodeId,
        name: &NodeName,
        location: Location,
        random: &mut fastrand::Rng,
    ) -> bool {
        let is_new = self.get(id).is_none();
        self.release_hosts(id);
        location.hosts.iter().for_each(|host| *self.hosts.entry(*host).or_default() += 1);
        self.entry(id, name, random).route.set_location(location) || is_new
    }

    fn release_hosts(&mut self, id: NodeId) {
        for host in self.all.get(&id).into_iter().flat_map(|peer| peer.route.hosts()) {
            match self.hosts.get_mut(host) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.hosts.remove(host),
            }
        }
    }

    /// Returns the addresses of random living peers, other than `target`. Its last witness is the first choice, and
    /// suspects are the last one.
    pub(crate) fn witnesses(
        &self,
        target: NodeId,
        is_suspect: impl Fn(&NodeId) -> bool,
        random: &mut fastrand::Rng,
    ) -> Vec<SocketAddr> {
        let others = around(&self.alive, NodeId(random.u64(..))).filter(|id| *id != target);
        let mut candidates: Vec<_> = others.take(WITNESS_CANDIDATES).collect();
        random.shuffle(&mut candidates);
        if let Some(last) =
            self.get(target).and_then(|peer| peer.witness).filter(|id| self.alive.contains(id))
        {
            candidates.retain(|id| *id != last);
            candidates.insert(0, last);
        }
        candidates.sort_by_key(is_suspect);
        candidates.iter().filter_map(|id| self.get(*id)?.route.address()).take(WITNESSES).collect()
    }

    /// Returns the peer that follows an id, whatever its liveness.
    pub(crate) fn next(&self, id: NodeId) -> Option<NodeId> {
        let mut later = self.all.range((Bound::Excluded(id), Bound::Unbounded));
        later.next().or_else(|| self.all.first_key_value()).map(|(id, _)| *id)
    }

    /// Returns a peer, which is added if it is new.
    fn entry(&mut self, id: NodeId, name: &NodeName, random: &mut fastrand::Rng) -> &mut Peer {
        self.all.entry(id).or_insert_with(|| Peer {
            name: name.clone(),
            route: Route::default(),
            outlives_daemon: false,
            is_frozen: false,
            is_guarded: false,
            revision: Revision::default(),
            epoch: Epoch(random.u8(..)),
            death: Deaths::NONE,
            answered_at: None,
            witness: None,
            incarnation: None,
            has_left: false,
            is_restored: false,
            connection: ConnectionAge::Old,
            is_reconnected: false,
            is_expected: false,
            liveness: None,
            version: 0,
        })
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        self.set_liveness(id, Liveness::Unanswered, 0);
        self.release_hosts(id);
        self.all.remove(&id);
        self.unwatched.remove(&id);
    }

    /// Returns the peers that are expected to answer, and do not. An earlier start of them may be dead.
    pub(crate) fn unwatched(&self) -> &BTreeSet<NodeId> {
        &self.unwatched
    }

    pub(crate) fn set_expected(&mut self, id: NodeId, is_expected: bool) {
        if let Some(peer) = self.all.get_mut(&id) {
            peer.is_expected = is_expected;
            include(&mut self.unwatched, id, peer.is_unwatched());
        }
    }

    /// Sets the liveness of a peer, and the version of its description if it is alive. Returns whether either
    /// changed.
    pub(crate) fn set_liveness(&mut self, id: NodeId, liveness: Liveness, version: u64) -> bool {
        let Some(peer) = self.all.get_mut(&id) else { return false };
        if (peer.liveness, peer.version) == (Some(liveness), version) {
            return false;
        }
        self.digest.replace(id.0, peer.version, version);
        if liveness.is_dead() {
            peer.epoch.0 = peer.epoch.0.wrapping_add(1);
            self.deaths.0 = self.deaths.0.saturating_add(1);
            (peer.death, peer.witness) = (self.deaths, None);
        }
        (peer.liveness, peer.version, peer.is_restored) = (Some(liveness), version, false);
        peer.set_connected(peer.connection != ConnectionAge::None);
        // The node may run on without its daemon.
        peer.is_guarded &= liveness != Liveness::Stopped;
        include(&mut self.alive, id, peer.is_alive());
        include(&mut self.dead, id, peer.is_dead());
        include(&mut self.unwatched, id, peer.is_unwatched());
        true
    }
}

fn include(set: &mut BTreeSet<NodeId>, id: NodeId, is_in: bool) {
    if is_in {
        set.insert(id);
    } else {
        set.remove(&id);
    }
}

/// Returns the ids of a ring, from the successor of `id` to its predecessor. If `id` is in the ring, it is
/// left out.
pub(crate) fn around(ring: &BTreeSet<NodeId>, id: NodeId) -> impl DoubleEndedIterator<Item = NodeId> {
    ring.range((Bound::Excluded(id), Bound::Unbounded)).chain(ring.range(..id)).copied()
}
