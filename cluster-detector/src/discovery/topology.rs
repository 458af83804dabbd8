//! Discovery for one topology: its seeds, its candidates and its recent peers.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{Allow, Node, NodeName, Observation, Reason, TopologyName};
use cluster_datagram::Endpoint;
use serde::{Deserialize, Serialize};

use crate::{
    Detector, PORTS,
    message::{Body, Group, Members, MembersRequest, Message, NodeId, Recall, hash},
    peer::{Peer, Subscription},
    peers::around,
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
/// Number of seeds, and of saved peers, that one round tries. Further ones take turns.
const SEEDS_PER_ROUND: usize = 4;
const SAVED_PER_ROUND: usize = 16;
/// Time for which the membership may leave a candidate waiting that has answered. It may be full.
const CANDIDATE_TIME: Duration = Duration::from_secs(5);
const CANDIDATES_MAX: usize = 10_000;
/// Running time of the daemon for which it remembers a peer that is gone. Serf's `reconnect_timeout` is the same.
const SAVED_HOURS: u64 = 24;
const SAVED_MAX: usize = 1_024;
/// Room in a datagram for the entries of a list and the sender's name. The rest is for headers and topology names.
const PAGE_BYTES: usize = 820;
/// Size of an entry without its name, with an IPv6 address.
const ENTRY_BYTES: usize = 28;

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

/// Address of a seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed {
    /// Address of its machine.
    pub ip: IpAddr,
    /// Port of its failure detector. Without one, any daemon of the topology on that machine will do.
    pub port: Option<u16>,
}

/// Recent peers of one topology, in the form in which they are saved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeers {
    /// The [`DiscoveryOptions::seeds_id`] with which they were found.
    seeds: String,
    /// Name of each peer, the address of its daemon, and the hours of running time until it is forgotten.
    peers: Vec<(NodeName, SocketAddr, u64)>,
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
    members: BTreeSet<NodeId>,
    /// Members from before a change of the seeds. They may belong to another cluster than the new seeds, so they are
    /// neither passed on nor saved until another daemon has named them.
    inherited: BTreeSet<NodeId>,
    pub(super) candidates: BTreeMap<NodeId, Candidate>,
    /// Recent peers, each with its address and the time at which it is forgotten.
    saved: BTreeMap<NodeName, (SocketAddr, Instant)>,
    seeds: Vec<Seed>,
    /// Address and daemon of the seed that has answered last. It is part of every round.
    last_seed: Option<(SocketAddr, NodeId)>,
    /// Address at which the local daemon has found itself among the seeds.
    own_address: Option<SocketAddr>,
    /// Seed that has answered without knowing the topology.
    stranger: Option<SocketAddr>,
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
    pub(super) fn new(name: &TopologyName, now: Instant) -> Self {
        Self {
            name: name.to_string(),
            options: DiscoveryOptions::default(),
            members: BTreeSet::new(),
            inherited: BTreeSet::new(),
            candidates: BTreeMap::new(),
            saved: BTreeMap::new(),
            seeds: Vec::new(),
            last_seed: None,
            own_address: None,
            stranger: None,
            heard: None,
            round_at: now,
            rounds: 0,
            misses: 0,
            silent_since: None,
            has_list: false,
            reported: None,
        }
    }

    /// Returns the state with which the topology continues after a change of its seeds.
    pub(super) fn into_successor(self, name: &TopologyName, now: Instant) -> Self {
        Self { inherited: self.members.clone(), members: self.members, ..Self::new(name, now) }
    }

    pub(super) fn set_seeds(&mut self, seeds: Vec<Seed>, now: Instant) {
        if seeds != self.seeds && self.misses > 0 {
            self.round_at = now;
        }
        self.seeds = seeds;
    }

    pub(super) fn set_member(&mut self, id: NodeId, is_member: bool) {
        if is_member {
            self.members.insert(id);
        } else {
            self.members.remove(&id);
            self.inherited.remove(&id);
        }
    }

    pub(super) fn handle_heartbeat(&mut self, detector: &mut Detector, node: &Node, now: Instant) {
        let Some((address, topology)) = node.daemon() else { return };
        // A fresh heartbeat makes a member by itself, and only adds the port. One with a wrong clock needs the
        // failure detector, even in a topology that doesn't use it otherwise.
        let known_address = detector.peers.get(NodeId::of(node.name())).and_then(|peer| peer.route.address());
        if node.is_candidate() || (self.options.learns && known_address != Some(address)) {
            self.add_candidate(detector, (node.name(), address), Origin::Hearsay(topology), now);
        }

        if self.options.learns {
            let is_first = self.heard.replace((address, topology.to_owned())).is_none() && !self.has_list;
            if is_first {
                self.round_at = now;
            }
        }
    }

    /// Whether a request is meant for the local daemon. See [`Recall`].
    pub(super) fn accepts(&self, detector: &Detector, header: &Message, request: &MembersRequest) -> bool {
        let Some(recall) = request.recall else { return true };
        // A watcher sends no join, and can't merge anything.
        let is_known = header.join.as_ref().is_none_or(|join| self.saved.contains_key(join.name.as_str()));
        recall.peer == detector.id && (is_known || recall.seeds == self.seeds_hash())
    }

    fn seeds_hash(&self) -> u64 {
        hash(self.options.seeds_id.as_deref().unwrap_or_default().as_bytes())
    }

    /// Sends the living members to another daemon, unless it has the same ones.
    pub(super) fn handle_request(
        &mut self,
        detector: &mut Detector,
        from: Endpoint,
        header: &Message,
        request: &MembersRequest,
    ) {
        if detector.is_own(header) {
            if self.is_seed(from.address) {
                self.own_address = Some(from.address);
            }
            return;
        }

        let living = self.living(detector);
        let differs = Group::of(living.iter().copied()) != request.digest;
        let mut pages = vec![Vec::new()];
        let mut bytes = 0;
        // Each newcomer gets another order, so that the same members aren't always lost with the last datagrams.
        for peer in around(&living, header.sender).filter_map(|id| detector.peers.get(id)).filter(|_| differs)
        {
            let Some(address) = peer.route.address() else { continue };
            let entry_bytes = peer.name.as_str().len() + ENTRY_BYTES;
            bytes += entry_bytes;
            if bytes + detector.name().as_str().len() > PAGE_BYTES {
                pages.push(Vec::new());
                bytes = entry_bytes;
            }
            if let Some(page) = pages.last_mut() {
                page.push((peer.name.to_string(), address));
            }
        }
        for members in pages {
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
        (from, sender): (SocketAddr, NodeId),
        page: &Members,
        now: Instant,
    ) {
        let Some(source) = &page.source else {
            if self.is_seed(from) {
                self.stranger = Some(from);
            }
            return;
        };
        if !self.options.learns {
            return;
        }

        self.has_list = true;
        if self.is_seed(from) || self.options.seeds_id.is_none() {
            self.last_seed = Some((from, sender));
            self.stranger = None;
            self.misses = 0;
            self.silent_since = None;
            self.round_at = now + self.interval(SYNC_INTERVAL_MIN);
        }
        for (name, address) in &page.members {
            let Ok(name) = name.parse() else { continue };
            // The sender reaches the daemons on its own machine by loopback.
            let ip =
                if address.ip().is_loopback() && !from.ip().is_loopback() { from.ip() } else { address.ip() };
            self.add_candidate(
                detector,
                (&name, SocketAddr::new(ip, address.port())),
                Origin::Hearsay(source),
                now,
            );
        }
    }

    /// Lets the detector probe a node, unless it is a living member that lists the local node already.
    pub(super) fn add_candidate(
        &mut self,
        detector: &mut Detector,
        (name, address): (&NodeName, SocketAddr),
        origin: Origin<'_>,
        now: Instant,
    ) {
        let id = NodeId::of(name);
        self.inherited.remove(&id);
        let has_joined = matches!(origin, Origin::Join);
        if let Some(candidate) = self.candidates.get_mut(&id) {
            candidate.has_joined |= has_joined;
            return;
        }

        let allow = &self.options.allow;
        let is_allowed = allow.contains(name.host())
            && (address.ip().is_loopback() || allow.contains(&address.to_string()));
        let is_complete = self.members.contains(&id)
            && detector.peers.get(id).is_some_and(|peer| peer.is_alive() && is_mutual(detector, peer));
        if id == detector.id || is_complete || !is_allowed || self.candidates.len() >= CANDIDATES_MAX {
            return;
        }
        self.candidates.insert(id, Candidate { since: now, has_joined });
        let join = match origin {
            Origin::Join => None,
            Origin::Hearsay(topology) => Some(topology),
        };
        detector.probe_candidate(name, address, join, now);
    }

    /// Handles a result of the detector. Returns whether the node is a candidate.
    pub(super) fn handle_observation(
        &mut self,
        detector: &Detector,
        id: NodeId,
        observation: &Observation,
        now: Instant,
    ) -> bool {
        let is_candidate = self.candidates.contains_key(&id);
        if matches!(observation, Observation::Alive(node) if !node.has_left()) {
            if is_candidate {
                self.remember(detector, id, now);
            }
        } else if self.misses == 0 && self.last_seed.is_some_and(|(_, seed)| seed == id) {
            // The seed may come back without its state, and then waits for us.
            self.round_at = now;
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
        if let Some((address, topology)) = self.heard.take() {
            send_request(detector, vec![Endpoint::udp(address)], self.request(detector, &topology));
        }
        if self.options.seeds_id.is_none() {
            return;
        }

        let first_port = detector.options.port;
        let seeds = take_turn(&self.seeds, SEEDS_PER_ROUND, self.rounds);
        let addresses = seeds.iter().map(|seed| SocketAddr::new(seed.ip, seed.port.unwrap_or(first_port)));
        let last = self.last_seed.map(|(address, _)| address).filter(|address| self.is_seed(*address));
        let mut to = BTreeSet::from_iter(addresses.chain(last).map(Endpoint::udp));
        if is_searching {
            // Another daemon on the seed's machine may have the first port, and a firewall may drop UDP.
            for seed in take_turn(&self.seeds, 1, self.rounds) {
                let port = seed.port.unwrap_or(first_port);
                let count = if seed.port.is_some() { 1 } else { PORTS };
                to.extend(
                    (0..count).map(|offset| Endpoint::udp((seed.ip, port.saturating_add(offset)).into())),
                );
                to.insert(Endpoint::tcp((seed.ip, port).into()));
            }
        }
        let request = self.request(detector, &self.name);
        send_request(detector, Vec::from_iter(to), request.clone());

        // The others can always find a daemon that is a seed itself.
        if is_searching && !self.is_own_seed() {
            let living = self.living(detector);
            let (present, missing): (Vec<_>, Vec<_>) =
                self.saved.iter().partition(|(name, _)| living.contains(&NodeId::of(name)));
            let turn = take_turn(&present, 1, self.rounds);
            for (name, (address, _)) in
                turn.into_iter().chain(take_turn(&missing, SAVED_PER_ROUND, self.rounds))
            {
                let recall = Some(Recall { peer: NodeId::of(name), seeds: self.seeds_hash() });
                let to =
                    detector.transports().iter().map(|it| Endpoint { address: *address, transport: *it });
                send_request(detector, to.collect(), MembersRequest { recall, ..request.clone() });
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
        let is_living = |id: &&NodeId| {
            // A member that has stopped listing us has dropped the topology, or has moved to another cluster.
            let belongs = |peer: &Peer| is_mutual(detector, peer) || !peer.joins.is_empty();
            detector.peers.get(**id).is_some_and(|peer| peer.is_alive() && !peer.has_left && belongs(peer))
        };
        let mut living =
            BTreeSet::from_iter(self.members.difference(&self.inherited).filter(is_living).copied());
        living.extend(self.candidates.iter().filter(|(_, it)| it.has_joined).map(|(id, _)| *id));
        if !detector.is_watcher {
            living.insert(detector.id);
        }
        living
    }

    /// Removes the candidates that have become members, and those that have not answered.
    pub(super) fn take_ended_candidates(&mut self, detector: &Detector, now: Instant) -> Vec<NodeId> {
        let ended = self.candidates.extract_if(.., |id, candidate| {
            let awaits_membership = detector.peers.alive().contains(id)
                && !self.members.contains(id)
                && now < candidate.since + CANDIDATE_TIME;
            !detector.is_probing(*id) && !awaits_membership
        });
        ended.map(|(id, _)| id).collect()
    }

    /// Returns whether a seed answers, if that has changed. It waits for the candidates, because the first status tells
    /// the membership that its list is complete.
    pub(super) fn take_status(&mut self, now: Instant) -> Option<Result<(), Reason>> {
        if self.options.seeds_id.is_none() || !self.candidates.is_empty() {
            return None;
        }
        let is_overdue = self.silent_since.is_some_and(|since| since + JOIN_TIME <= now);
        let result = if self.silent_since.is_none() || (self.is_own_seed() && (is_overdue || self.has_list)) {
            Ok(())
        } else if is_overdue {
            Err(self.problem())
        } else {
            return None;
        };
        let status = Some((result.clone(), self.members.is_empty()));
        (std::mem::replace(&mut self.reported, status) != self.reported).then_some(result)
    }

    fn problem(&self) -> Reason {
        if let Some(seed) = self.stranger {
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
        for id in self.living(detector) {
            self.remember(detector, id, now);
        }
        let hours_left = |until: &Instant| until.saturating_duration_since(now).as_secs().div_ceil(3_600);
        let saved =
            self.saved.iter().map(|(name, (address, until))| (name.clone(), *address, hours_left(until)));
        let mut peers = Vec::from_iter(saved.filter(|(.., hours)| *hours > 0));
        peers.sort_by_key(|(.., hours)| Reverse(*hours));
        for (name, ..) in peers.split_off(SAVED_MAX.min(peers.len())) {
            self.saved.remove(&name);
        }
        self.saved.retain(|_, (_, until)| now < *until);
        Some(SavedPeers { seeds, peers })
    }

    pub(super) fn restore(&mut self, saved: SavedPeers, now: Instant) -> bool {
        if self.options.seeds_id.as_ref().is_some_and(|seeds| *seeds != saved.seeds) {
            return false;
        }
        self.inherited.clone_from(&self.members);
        for (name, address, hours) in saved.peers {
            self.inherited.remove(&NodeId::of(&name));
            self.saved.insert(name, (address, now + Duration::from_hours(hours.min(SAVED_HOURS))));
        }
        true
    }

    fn remember(&mut self, detector: &Detector, id: NodeId, now: Instant) {
        if self.options.seeds_id.is_some()
            && let Some(peer) = detector.peers.get(id)
            && let Some(address) = peer.route.address()
        {
            self.saved.insert(peer.name.clone(), (address, now + Duration::from_hours(SAVED_HOURS)));
        }
    }

    fn is_seed(&self, address: SocketAddr) -> bool {
        self.seeds
            .iter()
            .any(|seed| seed.ip == address.ip() && seed.port.is_none_or(|it| it == address.port()))
    }

    fn is_own_seed(&self) -> bool {
        self.own_address.is_some_and(|address| self.is_seed(address))
    }

    /// Returns the time between two rounds, which grows with the cluster.
    fn interval(&self, least: Duration) -> Duration {
        least.max(INTERVAL_PER_MEMBER * u32::try_from(self.members.len()).unwrap_or(u32::MAX))
    }
}

fn send_request(detector: &mut Detector, to: Vec<Endpoint>, request: MembersRequest) {
    let topologies = vec![request.topology.clone()];
    detector.send_with_join(to, Body::MembersRequest(request), topologies);
}

/// Whether a peer lists the local node, or has no reason to.
fn is_mutual(detector: &Detector, peer: &Peer) -> bool {
    detector.is_watcher || peer.subscription != Subscription::None
}

/// Returns the items whose turn it is in a round, each at most once.
fn take_turn<T>(items: &[T], count: usize, round: usize) -> Vec<&T> {
    let first = round.wrapping_mul(count) % items.len().max(1);
    items.iter().cycle().skip(first).take(count.min(items.len())).collect()
}
