//! Discovery for one topology: asks for members, vets the candidates, and notices members that have moved away.
//!
//! Each *round* asks the seeds for their members. A node that they name is a *candidate* until its own daemon answers.
//! A member that still answers, but now has other seeds, is a *stray*: it may have moved to another cluster, and is
//! removed unless something ties it to ours in time. The [parent module](super) has the protocol and its rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::{Allow, Node, NodeName, Observation, Reason, membership::SeedEvent};
use tracing::debug;

use super::{
    exchange::{paginate, send_request},
    saved::{Recent, SAVED_PER_ROUND, SavedPeers, recall},
    seeds::{Seed, Seeds, take_turn},
};
use crate::{
    Detector,
    datagram::Endpoint,
    message::{Body, Group, Members, MembersRequest, Message, NodeId, TopologyTag},
    peer::{Peer, Subscription},
    peers::around,
    route::as_seen_from,
};

/// Wait for the first answer of a seed. It doubles with each miss, up to [`JOIN_TIME`].
const RETRY_FIRST: Duration = Duration::from_millis(100);
/// Time without an answer after which the seeds count as dead. A daemon that is a seed itself waits this long for the
/// others to find it.
const JOIN_TIME: Duration = Duration::from_secs(2);
/// Shortest time between two requests to a seed that answers.
const SYNC_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// The interval grows by this much with each member, so that a seed gets at most five requests per second.
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(200);
/// Number of unanswered rounds after which other ports, members and saved peers are tried too.
const MISSES_BEFORE_SEARCH: u32 = 3;
/// How long a candidate that has answered waits to become a member. The topology may be at `members_max`.
const CANDIDATE_TIME: Duration = Duration::from_secs(5);
const CANDIDATES_MAX: usize = 10_000;
/// Time between two searches for members that may have moved to another cluster.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Time that such a member gets to join again, or to be named by a seed.
const STRAY_TIME: Duration = Duration::from_secs(4);
/// Number of watchers that are told about newcomers. Further ones find them with their next request.
const WATCHERS_MAX: usize = 1_024;

/// Settings of one topology in a [`Discovery`](super::Discovery).
#[derive(Debug, Clone, Default)]
pub struct DiscoveryOptions {
    /// Text that changes whenever the configuration names other seeds. `None` without seeds.
    pub seeds_id: Option<String>,
    /// Whether the topology accepts members that other daemons name. If not, it only passes on its own.
    pub learns: bool,
    /// Whether the topology is meant for this machine, and so is hidden from all others.
    pub is_loopback_only: bool,
    /// Networks to which the names and the addresses of candidates are limited.
    pub allow: Allow,
}

/// Whether a living peer belongs to the cluster that the local seeds lead to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// The peer belongs here, so it is saved and passed on to other daemons.
    Confirmed,
    /// It lists the local node, but is a member from before a reload changed the local seeds. Passing it on could merge
    /// two clusters.
    Inherited,
    /// It has other seeds than before, and nothing has tied it to this cluster since.
    Stray,
    /// It can't be a member, for this reason.
    Excluded(&'static str),
}

/// How a candidate became known.
#[derive(Debug, Clone, Copy)]
pub(super) enum Origin<'a> {
    /// Its daemon has introduced itself, so it runs and knows the local node.
    Join,
    /// It is second-hand news. Its daemon has this name for the topology.
    Hearsay(&'a str),
}

#[derive(Debug)]
pub(super) struct Candidate {
    since: Instant,
    has_joined: bool,
}

#[derive(Debug)]
pub(super) struct Topology {
    pub(super) name: String,
    pub(super) options: DiscoveryOptions,
    pub(super) tag: TopologyTag,
    members: BTreeSet<NodeId>,
    /// Whether a reload has changed the seeds. The members from before then stay until the daemon restarts.
    has_replaced_seeds: bool,
    /// Members that may have moved to another cluster, each with the time of its removal.
    strays: BTreeMap<NodeId, Instant>,
    scan_at: Instant,
    /// Watchers that have asked for the members, each with its name for the topology and the end of its lease.
    watchers: BTreeMap<Endpoint, (String, Instant)>,
    pub(super) candidates: BTreeMap<NodeId, Candidate>,
    saved: Recent,
    seeds: Seeds,
    /// Sender of the last heartbeat, and its name for the topology.
    heard: Option<(SocketAddr, String)>,
    pub(super) round_at: Instant,
    /// Number of rounds so far, which decides whose turn it is.
    rounds: usize,
    /// Number of rounds since the last answer of a seed, and the time of the first of them.
    misses: u32,
    silent_since: Option<Instant>,
    /// Whether any daemon has sent its list.
    has_list: bool,
    /// Last reported status, and whether there were members then.
    reported: Option<(Result<(), Reason>, bool)>,
}

impl Topology {
    pub(super) fn new(name: String, options: DiscoveryOptions, now: Instant) -> Self {
        Self {
            tag: TopologyTag::new(&name, options.seeds_id.as_deref().unwrap_or_default()),
            name,
            options,
            members: BTreeSet::new(),
            has_replaced_seeds: false,
            strays: BTreeMap::new(),
            scan_at: now,
            watchers: BTreeMap::new(),
            candidates: BTreeMap::new(),
            saved: Recent::default(),
            seeds: Seeds::default(),
            heard: None,
            round_at: now,
            rounds: 0,
            misses: 0,
            silent_since: None,
            has_list: false,
            reported: None,
        }
    }

    /// Applies a reload. With other seeds, the topology starts afresh, except that it keeps its members.
    pub(super) fn with_options(self, options: DiscoveryOptions, now: Instant) -> Self {
        if self.options.seeds_id == options.seeds_id {
            Self { options, ..self }
        } else {
            Self { members: self.members, has_replaced_seeds: true, ..Self::new(self.name, options, now) }
        }
    }

    pub(super) fn set_seeds(&mut self, seeds: Vec<Seed>, now: Instant) {
        // While the old seeds are silent, the new ones shouldn't have to wait for the backoff.
        if seeds != self.seeds.all && self.misses > 0 {
            self.round_at = now;
        }
        self.seeds.all = seeds;
    }

    pub(super) fn set_member(&mut self, id: NodeId, is_member: bool) {
        if is_member {
            self.members.insert(id);
        } else {
            self.members.remove(&id);
        }
    }

    pub(super) fn handle_heartbeat(&mut self, detector: &mut Detector, node: &Node, now: Instant) {
        let Some((address, topology)) = node.daemon() else { return };
        // A fresh heartbeat makes its node a member by itself, and only gives us the daemon's port. One whose timestamp
        // is off may be a replay, so the failure detector has to verify it, even in a topology that doesn't use the
        // detector otherwise.
        let id = NodeId::of(node.name());
        let known_address = detector.peers.get(id).and_then(|peer| peer.route.address());
        let is_news = known_address != Some(address) || self.strays.contains_key(&id);
        if node.is_candidate() || (self.options.learns && is_news) {
            self.add_candidate(detector, node.name(), address, Origin::Hearsay(topology), now);
        }

        // A known daemon is not asked again, because each new neighbor would cost the whole network an ARP request.
        if self.options.learns && (is_news || !self.has_list) {
            // Until we have a list, the first daemon that we hear is asked straight away.
            if self.heard.is_none() && !self.has_list {
                self.round_at = now;
            }
            self.heard = Some((address, topology.to_owned()));
        }
    }

    /// Whether to answer a request. One that was sent to a saved peer may have reached the wrong daemon, or one that
    /// has moved to another cluster. See [`Recall`](crate::message::Recall).
    pub(super) fn accepts(
        &self,
        detector: &Detector,
        from: SocketAddr,
        header: &Message,
        request: &MembersRequest,
    ) -> bool {
        let Some(recall) = request.recall else { return true };
        recall.peer == detector.id
            && (recall.seeds == self.tag.seeds || self.seeds.contains(from) || self.has_saved_sender(header))
    }

    fn has_saved_sender(&self, header: &Message) -> bool {
        header.join.as_ref().is_some_and(|join| self.saved.seeds_of(&join.name).is_some())
    }

    /// Tells a watcher about newcomers until it has missed a few of its requests.
    pub(super) fn add_watcher(&mut self, watcher: Endpoint, topology: &str, now: Instant) {
        self.watchers.insert(watcher, (topology.to_owned(), now + 3 * self.interval(SYNC_INTERVAL_MIN)));
        if self.watchers.len() > WATCHERS_MAX {
            self.watchers.pop_first();
        }
    }

    /// Sends the living members to another daemon, unless it has the same ones.
    pub(super) fn handle_request(
        &mut self,
        detector: &mut Detector,
        from: Endpoint,
        header: &Message,
        request: &MembersRequest,
    ) {
        // The request has come back to us, which is how a daemon finds out that it is one of its own seeds.
        if detector.is_own(header) {
            if self.seeds.contains(from.address) {
                self.seeds.own_address = Some(from.address);
            }
            return;
        }

        let living = self.living(detector);
        let differs = Group::of(living.iter().copied()) != request.digest;
        let listed = if differs { &living } else { &BTreeSet::new() };
        // Each newcomer gets a different order, so that it isn't always the same members that get lost with the last
        // datagrams.
        for members in paginate(detector, around(listed, header.sender)) {
            let topology = request.reply_topology.clone();
            let page = Members { topology: topology.clone(), source: Some(self.name.clone()), members };
            detector.send_with_join(vec![from], Body::Members(page), vec![topology]);
        }

        // The other daemon may know more, as after a restart of this seed without its state.
        if differs && self.options.learns && request.count as usize >= living.len().max(2) {
            let request = MembersRequest { count: 0, ..self.request(detector, &request.reply_topology) };
            send_request(detector, vec![from], request);
        }
    }

    /// Handles a page of another daemon's list.
    pub(super) fn handle_members(
        &mut self,
        detector: &mut Detector,
        from: SocketAddr,
        header: &Message,
        page: &Members,
        now: Instant,
    ) {
        let Some(source) = &page.source else {
            if self.seeds.contains(from) {
                self.seeds.stranger = Some(from);
            }
            return;
        };

        let is_from_seed = self.seeds.contains(from) || self.options.seeds_id.is_none();
        // A watcher that has moved to another cluster may still get news from its old seed.
        let is_known = detector.peers.get(header.sender).is_some() || self.has_saved_sender(header);
        if !self.options.learns || !(is_from_seed || is_known) {
            return;
        }

        self.has_list = true;
        // Only the reply to a request postpones the next one. Otherwise, steady news would let a watcher's lease expire.
        if is_from_seed && self.misses > 0 {
            self.seeds.last = Some((from, header.sender));
            self.seeds.stranger = None;
            self.misses = 0;
            self.silent_since = None;
            self.round_at = now + self.interval(SYNC_INTERVAL_MIN);
        }

        for (name, address) in &page.members {
            let Ok(name) = name.parse() else { continue };
            let address = as_seen_from(*address, from);
            self.add_candidate(detector, &name, address, Origin::Hearsay(source), now);
        }
    }

    /// Lets the detector probe a node, unless it is a living member that lists the local node already.
    pub(super) fn add_candidate(
        &mut self,
        detector: &mut Detector,
        name: &NodeName,
        address: SocketAddr,
        origin: Origin<'_>,
        now: Instant,
    ) {
        let id = NodeId::of(name);
        let has_joined = matches!(origin, Origin::Join);
        if let Some(candidate) = self.candidates.get_mut(&id) {
            candidate.has_joined |= has_joined;
            return;
        }

        let is_complete = self.members.contains(&id)
            && detector
                .peers
                .get(id)
                .is_some_and(|peer| self.is_confirmed(detector, peer) && is_mutual(detector, peer));
        if id == detector.id
            || is_complete
            || !self.allows(name, address)
            || self.candidates.len() >= CANDIDATES_MAX
        {
            return;
        }

        debug!(node = %name, %address, topology = self.name, "probing candidate");
        self.candidates.insert(id, Candidate { since: now, has_joined });
        let join = match origin {
            Origin::Join => None,
            Origin::Hearsay(topology) => Some(topology),
        };
        detector.probe_candidate(name, address, join, now);
    }

    fn allows(&self, name: &NodeName, address: SocketAddr) -> bool {
        let allow = &self.options.allow;
        allow.contains(name.host()) && (address.ip().is_loopback() || allow.contains_ip(address.ip()))
    }

    /// Handles a result of the detector. Returns whether the node is a candidate that may become a member.
    pub(super) fn handle_observation(
        &mut self,
        detector: &mut Detector,
        id: NodeId,
        observation: &Observation,
        now: Instant,
    ) -> bool {
        let Some(peer) = detector.peers.get(id) else { return false };
        if !matches!(observation, Observation::Alive(node) if !node.has_left()) {
            // Our seed has gone. It may come back without its state, and then can't find us, so start asking again
            // right away.
            if self.misses == 0 && self.seeds.last.is_some_and(|(_, seed)| seed == id) {
                self.round_at = now;
            }
            return false;
        }

        let is_candidate = self.candidates.contains_key(&id)
            && !matches!(self.standing(detector, peer), Standing::Excluded(_));
        if is_candidate {
            // Whatever seeds it had before, it belongs here with its current ones.
            self.saved.forget(&peer.name);
            self.remember(peer, now);
        }

        let is_passed_on = is_candidate || (self.members.contains(&id) && self.is_confirmed(detector, peer));
        if is_passed_on && let Some(address) = peer.route.address() {
            let members = vec![(peer.name.to_string(), address)];
            for (watcher, (topology, _)) in &self.watchers {
                let source = Some(self.name.clone());
                let page = Members { topology: topology.clone(), source, members: members.clone() };
                detector.send(vec![*watcher], Body::Members(page));
            }
        }
        is_candidate
    }

    /// Asks the seeds for their members. If they don't answer, it widens the search.
    pub(super) fn run_round(&mut self, detector: &mut Detector, now: Instant) {
        let is_searching = self.misses >= MISSES_BEFORE_SEARCH;
        self.round_at = now + (RETRY_FIRST * (1 << self.misses.min(16))).min(self.interval(JOIN_TIME));
        self.misses = self.misses.saturating_add(1);
        self.rounds = self.rounds.wrapping_add(1);
        self.silent_since.get_or_insert(now);
        self.watchers.retain(|_, (_, until)| now < *until);

        // With multicast, the daemon that we heard last stands in for a seed.
        if let Some((address, topology)) = self.heard.take() {
            send_request(detector, vec![Endpoint::udp(address)], self.request(detector, &topology));
        }
        if self.options.seeds_id.is_none() {
            return;
        }

        let request = self.request(detector, &self.name);
        send_request(
            detector,
            self.seeds.destinations(detector.options.port, self.rounds, is_searching),
            request.clone(),
        );

        let living = Vec::from_iter(self.living(detector));
        // Fall back on the saved peers, unless we are a seed ourselves, in which case the others can always find us.
        if is_searching && !self.seeds.includes_local() {
            self.saved.ask(detector, &living, &request, self.rounds);
        }
        if detector.is_watcher && !self.strays.is_empty() {
            self.ask_about_strays(detector, &living, &request);
        }

        // A member that has lost its state, or was switched off when we joined, may have no other way to find us.
        let topology = self.name.clone();
        for id in living {
            if let Some(peer) = detector.peers.get(id).filter(|peer| !is_mutual(detector, peer))
                && let Some(address) = peer.route.address()
            {
                self.add_candidate(detector, &peer.name.clone(), address, Origin::Hearsay(&topology), now);
            }
        }
    }

    /// Finds out whether a watcher's strays are still in the cluster. A node can tell from whether they list it, but
    /// nobody lists a watcher. So it asks a confirmed member for its list, and also the strays themselves, which answer
    /// if the watcher is one of their new seeds.
    fn ask_about_strays(&self, detector: &mut Detector, living: &[NodeId], request: &MembersRequest) {
        let strays = Vec::from_iter(self.strays.keys().copied());
        let member = take_turn(living, 1, self.rounds);
        for id in member.into_iter().chain(take_turn(&strays, SAVED_PER_ROUND, self.rounds)) {
            let Some(peer) = detector.peers.get(*id) else { continue };
            // Send a stray our hash of the seeds. If we sent its own, it would answer even from another cluster.
            let seeds =
                if self.strays.contains_key(id) { Some(self.tag.seeds) } else { peer.seeds(self.tag) };
            if let (Some(address), Some(seeds)) = (peer.route.address(), seeds) {
                recall(detector, *id, address, seeds, request);
            }
        }
    }

    /// Returns a request for the members of another daemon's `topology`.
    fn request(&self, detector: &Detector, topology: &str) -> MembersRequest {
        let living = self.living(detector);
        // A watcher may watch several clusters with one topology, and must not merge them.
        let count = if detector.is_watcher { 0 } else { living.len() };
        MembersRequest {
            topology: topology.to_owned(),
            reply_topology: self.name.clone(),
            digest: Group::of(living.into_iter()),
            count: u32::try_from(count).unwrap_or(u32::MAX),
            recall: None,
        }
    }

    /// Returns the nodes that are passed on to other daemons, including the local one.
    fn living(&self, detector: &Detector) -> BTreeSet<NodeId> {
        let is_living =
            |id: &&NodeId| detector.peers.get(**id).is_some_and(|peer| self.is_confirmed(detector, peer));
        let mut living = BTreeSet::from_iter(self.members.iter().filter(is_living).copied());
        living.extend(self.candidates.iter().filter(|(_, it)| it.has_joined).map(|(id, _)| *id));
        if !detector.is_watcher {
            living.insert(detector.id);
        }
        living
    }

    fn is_confirmed(&self, detector: &Detector, peer: &Peer) -> bool {
        peer.is_alive() && !peer.has_left && self.standing(detector, peer) == Standing::Confirmed
    }

    fn standing(&self, detector: &Detector, peer: &Peer) -> Standing {
        // With multicast or a list, the strategy decides who belongs, and the topology names may differ.
        if self.options.seeds_id.is_none() {
            return if is_mutual(detector, peer) { Standing::Confirmed } else { Standing::Inherited };
        }

        let is_allowed = peer.route.address().is_none_or(|address| self.allows(&peer.name, address));
        let lists_us = !detector.is_watcher && is_mutual(detector, peer);
        let saved = self.saved.seeds_of(peer.name.as_str());
        match peer.seeds(self.tag) {
            None => Standing::Excluded("the node has no topology with this name"),
            Some(_) if !is_allowed => Standing::Excluded("the option `allow` excludes the node"),
            Some(seeds) if seeds == self.tag.seeds || saved == Some(seeds) => Standing::Confirmed,
            Some(_) if !lists_us => Standing::Stray,
            // The peer has reloaded its config file with other seeds, and has kept its members.
            Some(_) if saved.is_some() => Standing::Confirmed,
            Some(_) if self.has_replaced_seeds => Standing::Inherited,
            Some(_) => Standing::Stray,
        }
    }

    /// Returns the members that still answer, but have stopped belonging to the cluster.
    pub(super) fn take_moved_members(&mut self, detector: &Detector, now: Instant) -> Vec<SeedEvent> {
        if self.options.seeds_id.is_none() || now < self.scan_at {
            return Vec::new();
        }
        self.scan_at = now + SCAN_INTERVAL;

        // If all members have new seeds, the watcher is probably just the last to get them, so it keeps the members.
        let is_informed =
            !detector.is_watcher || (!self.strays.is_empty() && !self.living(detector).is_empty());
        let previous = std::mem::take(&mut self.strays);
        let mut moved = Vec::new();
        for id in &self.members {
            let Some(peer) = detector.peers.get(*id).filter(|peer| peer.is_alive()) else { continue };
            match (self.standing(detector, peer), previous.get(id)) {
                (Standing::Confirmed | Standing::Inherited, _) => {}
                (Standing::Excluded(reason), _) => {
                    moved.push(SeedEvent::Moved(peer.name.clone(), reason.into()));
                }
                (Standing::Stray, Some(due)) if *due <= now && is_informed => {
                    let reason = "the node's seeds or ours have changed to another cluster".into();
                    moved.push(SeedEvent::Moved(peer.name.clone(), reason));
                }
                (Standing::Stray, Some(due)) if is_informed => {
                    self.strays.insert(*id, *due);
                    // By now, the seed has noticed the change too, so its list is up to date.
                    self.round_at = now;
                }
                // The grace period starts now, or starts over while a watcher has nobody to ask.
                (Standing::Stray, _) => {
                    self.strays.insert(*id, now + STRAY_TIME);
                }
            }
        }
        moved
    }

    /// Removes and returns the candidates that have become members, haven't answered, or have waited too long to be
    /// admitted.
    pub(super) fn take_ended_candidates(&mut self, detector: &Detector, now: Instant) -> Vec<NodeId> {
        let ended = self.candidates.extract_if(.., |id, candidate| {
            let awaits_membership = detector.peers.alive().contains(id)
                && !self.members.contains(id)
                && now < candidate.since + CANDIDATE_TIME;
            !detector.is_probing(*id) && !awaits_membership
        });
        ended.map(|(id, _)| id).collect()
    }

    /// Returns the seeds' status if it has changed: `Ok` if a seed answers, or else why none does.
    ///
    /// It returns `None` while candidates are pending, because the first status tells the membership that its list is
    /// complete.
    pub(super) fn take_status(&mut self, now: Instant) -> Option<Result<(), Reason>> {
        if self.options.seeds_id.is_none() || !self.candidates.is_empty() {
            return None;
        }

        let is_overdue = self.silent_since.is_some_and(|since| since + JOIN_TIME <= now);
        let result = if self.silent_since.is_none()
            || (self.seeds.includes_local() && (is_overdue || self.has_list))
        {
            Ok(())
        } else if is_overdue {
            Err(self.problem())
        } else {
            return None;
        };

        // The membership needs the status again when the first member arrives, which completes a watcher's list.
        let status = Some((result.clone(), self.members.is_empty()));
        if status == self.reported {
            return None;
        }
        self.reported = status;
        Some(result)
    }

    fn problem(&self) -> Reason {
        if let Some(seed) = self.seeds.stranger {
            return Reason::new(format!("the seed {seed} has no topology named {}", self.name))
                .with_help("give the topology the same name on all daemons, or choose another seed");
        }
        let message = if self.saved.is_empty() {
            "no seed answers"
        } else {
            "no seed answers, so the daemon relies on its saved peers, and new nodes can't join"
        };
        Reason::new(message).with_help(
            "start a seed, or list some running daemons as seeds; if a seed is running, compare `secret` and \
             `cluster`, and allow the failure detector's port in the firewall",
        )
    }

    pub(super) fn saved_peers(&mut self, detector: &Detector, now: Instant) -> Option<SavedPeers> {
        let seeds = self.options.seeds_id.clone()?;
        for peer in self.living(detector).into_iter().filter_map(|id| detector.peers.get(id)) {
            self.remember(peer, now);
        }
        Some(self.saved.save(seeds, &self.members, now))
    }

    pub(super) fn restore(&mut self, saved: SavedPeers, now: Instant) -> bool {
        if self.options.seeds_id.as_ref().is_some_and(|seeds| *seeds != saved.seeds) {
            return false;
        }
        self.saved.restore(saved, now);
        true
    }

    fn remember(&mut self, peer: &Peer, now: Instant) {
        if self.options.seeds_id.is_some() {
            self.saved.remember(peer, self.tag, now);
        }
    }

    /// Returns the time between two rounds, which grows with the cluster.
    fn interval(&self, least: Duration) -> Duration {
        least.max(INTERVAL_PER_MEMBER * u32::try_from(self.members.len()).unwrap_or(u32::MAX))
    }
}

/// Whether a peer lists the local node, or has no reason to.
fn is_mutual(detector: &Detector, peer: &Peer) -> bool {
    detector.is_watcher || peer.subscription != Subscription::None
}
