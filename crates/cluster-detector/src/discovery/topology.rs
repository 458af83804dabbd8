//! Discovery for one topology: asks for members, vets the candidates, and tells whether the daemon has joined.
//!
//! Each *round* asks the seeds for their members. A node that they name is a *candidate* until its own daemon answers.
//! The [parent module](super) has the protocol and its rules.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::{
    Allow, Node, NodeName, Observation, Reason,
    membership::{SeedEvent, SeedStatus},
};
use tracing::debug;

use super::{
    exchange::{paginate, send_request},
    listed::Listed,
    pages::PartialList,
    saved::{Recent, SavedPeers},
    seeds::{AnswerRank, Seed, Seeds, take_turn},
};
use crate::{
    Detector,
    datagram::PeerAddress,
    message::{Body, Group, Members, MembersRequest, Message, NodeId, Page, TopologyTag},
    peer::Peer,
    peers::around,
    route::as_seen_from,
    timing::SYNC_INTERVAL_MIN,
};

/// Wait for the first answer of a seed. It doubles with each pass through the seeds, up to [`JOIN_TIME`].
const RETRY_FIRST: Duration = Duration::from_millis(100);
/// Time without an answer after which the seeds count as dead. A daemon that is a seed itself waits this long for the
/// others to find it.
const JOIN_TIME: Duration = Duration::from_secs(2);
/// Average time between a small cluster's requests to a lost seed. Even with its jitter, it's shorter than [`JOIN_TIME`].
const LOST_SEED_INTERVAL: Duration = JOIN_TIME.checked_div(2).unwrap();
/// The time between two requests grows by this much with each member, so that a seed gets at most five requests per second.
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(200);
/// Number of unanswered rounds after which other ports, members and saved peers are tried too.
const MISSES_BEFORE_SEARCH: u32 = 3;
/// How many rounds a settled daemon waits before its seeds count as dead. A new one fits as many into [`JOIN_TIME`].
const SETTLED_MISSES_MAX: u32 = 5;
/// How long a candidate that has answered waits to become a member. The topology may be at `members_max`. The
/// membership decides at once, so this only has to outlast a busy moment.
const CANDIDATE_TIME: Duration = Duration::from_secs(5);
const CANDIDATES_MAX: usize = 10_000;
/// How many saved peers a round tries while the daemon depends on them. Any more take turns.
const SAVED_PER_ROUND: usize = 16;
/// Time between two searches for members that have dropped the topology. They send nothing, so no other time matters.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Number of watchers that are told about newcomers. Further ones find them with their next request.
const WATCHERS_MAX: usize = 1_024;

/// How one topology exchanges members with other daemons.
#[derive(Debug, Clone, Default)]
pub struct DiscoveryOptions {
    /// Whether the topology has seeds. If so, its name has to be the same on all daemons.
    pub has_seeds: bool,
    /// Whether the topology accepts members that other daemons name. If not, it only passes on its own.
    pub learns: bool,
    /// Whether the topology is meant for this machine, and so is hidden from all others.
    pub is_loopback_only: bool,
    /// Networks to which the names and the addresses of candidates are limited.
    pub allow: Allow,
}

/// How a candidate became known.
#[derive(Debug, Clone, Copy)]
pub(super) enum CandidateOrigin<'a> {
    /// Its daemon has introduced itself, so it runs and knows the local node.
    Join,
    /// It is second-hand news. Its daemon has this name for the topology.
    Hearsay(&'a str),
}

#[derive(Debug)]
pub(super) struct Candidate {
    /// When its [`CANDIDATE_TIME`] began.
    pub(super) since: Instant,
    has_joined: bool,
}

#[derive(Debug)]
pub(super) struct TopologyDiscovery {
    pub(super) name: String,
    pub(super) options: DiscoveryOptions,
    pub(super) tag: TopologyTag,
    pub(super) members: BTreeSet<NodeId>,
    scan_at: Instant,
    /// Watchers that have asked for the members, each with its name for the topology and the end of its lease.
    watchers: BTreeMap<PeerAddress, (String, Instant)>,
    pub(super) candidates: BTreeMap<NodeId, Candidate>,
    pub(super) saved: Recent,
    prune_at: Instant,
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
    /// The list that we are receiving. If several arrive at once, this is the first.
    partial_list: Option<PartialList>,
    listed: Listed,
    /// Last reported status, and whether there were members then.
    reported: Option<(SeedStatus, bool)>,
}

impl TopologyDiscovery {
    pub(super) fn new(name: String, options: DiscoveryOptions, now: Instant) -> Self {
        Self {
            tag: TopologyTag::of(&name),
            name,
            options,
            members: BTreeSet::new(),
            scan_at: now,
            watchers: BTreeMap::new(),
            candidates: BTreeMap::new(),
            saved: Recent::default(),
            prune_at: now,
            seeds: Seeds::default(),
            heard: None,
            round_at: now,
            rounds: 0,
            misses: 0,
            silent_since: None,
            has_list: false,
            partial_list: None,
            listed: Listed::default(),
            reported: None,
        }
    }

    /// Applies a reload. A topology that gains or loses its seeds keeps only its members.
    pub(super) fn with_options(self, options: DiscoveryOptions, now: Instant) -> Self {
        if self.options.has_seeds == options.has_seeds {
            Self { options, round_at: now, ..self }
        } else {
            Self { members: self.members, ..Self::new(self.name, options, now) }
        }
    }

    pub(super) fn set_seeds(&mut self, seeds: Vec<Seed>, is_reported: bool, now: Instant) {
        let has_changed = seeds != self.seeds.all;
        self.seeds.all = seeds;
        self.seeds.is_reported = is_reported;

        // Unless one of the new seeds is known to answer, they shouldn't have to wait for the next round.
        let has_working_seed =
            self.misses == 0 && self.seeds.last.is_some_and(|(at, _)| self.seeds.contains(at));
        if has_changed && !has_working_seed {
            self.round_at = now;
        }
    }

    pub(super) fn has_seed(&self, address: SocketAddr) -> bool {
        self.seeds.contains(address)
    }

    pub(super) fn handle_heartbeat(&mut self, detector: &mut Detector, node: &Node, now: Instant) {
        let Some((address, topology)) = node.daemon() else { return };
        if self.options.has_seeds && topology != self.name {
            return;
        }

        // A fresh heartbeat makes its node a member by itself, and only gives us the daemon's port. One whose timestamp
        // is off may be a replay, so the failure detector has to verify it, even in a topology that doesn't use the
        // detector otherwise.
        let id = NodeId::of(node.name());
        let known_address = detector.peers().get(id).and_then(|peer| peer.route.address());
        let is_news = known_address != Some(address);
        if node.is_candidate() || (self.options.learns && is_news) {
            self.add_candidate(detector, node.name(), address, CandidateOrigin::Hearsay(topology), now);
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

    /// Tells a watcher about newcomers until it has missed a few of its requests.
    pub(super) fn add_watcher(&mut self, watcher: PeerAddress, topology: &str, now: Instant) {
        self.watchers.insert(watcher, (topology.to_owned(), now + 3 * self.interval(SYNC_INTERVAL_MIN)));
        if self.watchers.len() > WATCHERS_MAX {
            self.watchers.pop_first();
        }
    }

    /// Sends the living members to another daemon, unless it has the same ones.
    pub(super) fn handle_request(
        &mut self,
        detector: &mut Detector,
        from: PeerAddress,
        header: &Message,
        request: &MembersRequest,
    ) {
        // The request has come back to us, which is how a daemon finds out that it is one of its own seeds.
        if detector.is_own(header) {
            self.seeds.own_address = Some(from.address);
            return;
        }

        let passed_on = self.passed_on(detector);
        let differs = Group::of(passed_on.iter().copied()) != request.digest;
        let listed = if differs { &passed_on } else { &BTreeSet::new() };
        // Each newcomer gets a different order, so that it isn't always the same members that get lost with the last
        // datagrams.
        let pages = paginate(detector, around(listed, header.sender));
        let count = u16::try_from(pages.len()).unwrap_or(u16::MAX);
        for (index, members) in (0..count).zip(pages) {
            let topology = request.reply_topology.clone();
            let page = Members {
                topology: topology.clone(),
                source: Some(self.name.clone()),
                members,
                page: Some(Page { index, count }),
            };
            detector.send_with_join(vec![from], Body::Members(page), vec![topology]);
        }

        // The other daemon may know more, as after a restart of this seed without its state.
        if differs && self.options.learns && request.count as usize >= passed_on.len().max(2) {
            let request = MembersRequest { count: 0, ..self.request(detector, &request.reply_topology) };
            send_request(detector, vec![from], request);
        }
    }

    /// Handles a page of another daemon's list.
    pub(super) fn handle_members(
        &mut self,
        detector: &mut Detector,
        sender: PeerAddress,
        header: &Message,
        page: &Members,
        now: Instant,
    ) {
        let from = sender.address;
        let Some(source) = &page.source else {
            if self.seeds.contains(from) {
                self.seeds.stranger = Some(from);
            }
            return;
        };

        if !self.options.learns {
            return;
        }
        self.has_list = true;
        if let Some(page) = page.page {
            self.count_page(sender, source, page, now);
        }

        // Only the reply to a request postpones the next one. Otherwise, steady news would let a watcher's lease expire.
        if self.misses > 0 && self.ends_search(detector, from) {
            self.seeds.last = Some((from, header.sender));
            self.seeds.stranger = None;
            self.misses = 0;
            self.silent_since = None;
            self.round_at = now + self.interval(SYNC_INTERVAL_MIN);
        }

        for (name, address) in &page.members {
            let Ok(name) = name.parse() else { continue };
            let address = as_seen_from(*address, from);
            self.add_candidate(detector, &name, address, CandidateOrigin::Hearsay(source), now);

            // A member that has stopped answering is the failure detector's business, and shows as `down`.
            let is_known = name == *detector.name()
                || detector.is_alive(&name)
                || (self.members.contains(&NodeId::of(&name)) && !self.listed.contains(&name));
            if !is_known && self.seeds.contains(from) {
                let is_allowed = self.allows(&name, address);
                self.listed.insert(name, address.ip(), is_allowed);
            }
        }
    }

    /// Tracks the pages of one list at a time. Any other sender's list is a bonus, and needn't be complete.
    fn count_page(&mut self, from: PeerAddress, topology: &str, page: Page, now: Instant) {
        let list = self.partial_list.get_or_insert_with(|| PartialList::new(from, topology, now));
        if list.from != from {
            return;
        }

        let is_complete = list.add(page, now);
        if is_complete {
            self.partial_list = None;
        }
    }

    /// Whether a reply from this address is the one that a round was waiting for. A seed that doesn't
    /// [count](Seeds::counts) is good enough once it has led us to a member that does.
    fn ends_search(&self, detector: &Detector, from: SocketAddr) -> bool {
        !self.options.has_seeds
            || (self.seeds.contains(from)
                && (self.seeds.counts(detector, from) || self.reaches_member(detector)))
    }

    /// Lets the detector probe a node, unless it is a living member that lists the local node already.
    pub(super) fn add_candidate(
        &mut self,
        detector: &mut Detector,
        name: &NodeName,
        address: SocketAddr,
        origin: CandidateOrigin<'_>,
        now: Instant,
    ) {
        let id = NodeId::of(name);
        let has_joined = matches!(origin, CandidateOrigin::Join);
        if let Some(candidate) = self.candidates.get_mut(&id) {
            candidate.has_joined |= has_joined;
            return;
        }

        let is_complete = self.members.contains(&id)
            && detector
                .peers()
                .get(id)
                .is_some_and(|peer| self.is_passed_on(detector, peer) && is_mutual(detector, peer));
        if id == detector.id()
            || is_complete
            || !self.allows(name, address)
            || self.candidates.len() >= CANDIDATES_MAX
        {
            return;
        }

        debug!(node = %name, %address, topology = self.name, "probing candidate");
        self.candidates.insert(id, Candidate { since: now, has_joined });
        let join = match origin {
            CandidateOrigin::Join => None,
            CandidateOrigin::Hearsay(topology) => Some(topology),
        };
        detector.probe_candidate(name, address, join, join.is_some() && !self.options.has_seeds, now);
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
        let Some(peer) = detector.peers().get(id) else { return false };
        let is_candidate = self.candidates.contains_key(&id) && self.exclusion(peer).is_none();
        let is_member = self.members.contains(&id);
        if peer.is_alive() {
            self.listed.remove(&peer.name);
        }
        // This also saves that a member has left.
        if self.options.has_seeds && (peer.is_alive() || peer.has_left()) && (is_candidate || is_member) {
            self.saved.remember(peer, now);
        }

        if !matches!(observation, Observation::Alive(node) if !node.has_left()) {
            // Our seed has gone. It may come back without its state, and then can't find us, so start asking again.
            // All members notice that together, so each begins at a random point of its wait.
            if self.misses == 0 && self.seeds.last.is_some_and(|(_, seed)| seed == id) {
                let share = if self.is_settled(detector) { detector.random().f64() } else { 0.0 };
                self.round_at = self.round_at.min(now + self.retry_limit(detector).mul_f64(share));
            }
            return false;
        }

        let is_passed_on = is_candidate || (is_member && self.is_passed_on(detector, peer));
        if is_passed_on && let Some(address) = peer.route.address() {
            let members = vec![(peer.name.to_string(), address)];
            for (watcher, (topology, _)) in &self.watchers {
                let source = Some(self.name.clone());
                let page =
                    Members { topology: topology.clone(), source, members: members.clone(), page: None };
                detector.send(vec![*watcher], Body::Members(page));
            }
        }
        is_candidate
    }

    /// Handles the deadlines that have passed.
    pub(super) fn handle_timeout(&mut self, detector: &mut Detector, now: Instant) {
        if self.round_at <= now {
            self.run_round(detector, now);
        }

        if let Some(list) = self.partial_list.take_if(|list| list.due <= now) {
            self.fetch_again(detector, list, now);
        }

        // Saving the peers prunes them too, but a library node may have nowhere to save them.
        if self.options.has_seeds && self.prune_at <= now {
            self.prune_at = now + self.interval(SYNC_INTERVAL_MIN);
            self.saved_peers(detector, now);
        }
    }

    /// Returns when to call [`TopologyDiscovery::handle_timeout`] next. The pruning can wait for another deadline.
    pub(super) fn poll_timeout(&self) -> Instant {
        self.partial_list.as_ref().map_or(self.round_at, |list| list.due.min(self.round_at))
    }

    /// Asks for a list that has lost a page.
    fn fetch_again(&mut self, detector: &mut Detector, mut list: PartialList, now: Instant) {
        let may_retry = list.retry(now);
        if may_retry {
            debug!(from = %list.from.address, topology = self.name, "member list is incomplete");
            // With a count of 0, the other daemon doesn't ask for our list in return.
            let request = MembersRequest { count: 0, ..self.request(detector, &list.topology) };
            send_request(detector, vec![list.from], request);
            self.partial_list = Some(list);
        }
    }

    /// Asks the seeds for their members. If they don't answer, it widens the search.
    fn run_round(&mut self, detector: &mut Detector, now: Instant) {
        let is_retry = self.misses > 0;
        let is_searching = self.misses >= MISSES_BEFORE_SEARCH;
        let is_alone = !self.reaches_member(detector);
        self.round_at = now + self.retry_time(detector, is_alone);
        self.misses = self.misses.saturating_add(1);
        self.rounds = self.rounds.wrapping_add(1);
        self.silent_since.get_or_insert(now);
        self.watchers.retain(|_, (_, until)| now < *until);
        self.listed.handle_request(now);

        // With multicast, the daemon that we heard last stands in for a seed.
        if let Some((address, topology)) = self.heard.take() {
            send_request(detector, vec![PeerAddress::udp(address)], self.request(detector, &topology));
        }
        if !self.options.has_seeds {
            return;
        }

        let request = self.request(detector, &self.name);
        let mut to = self.seeds.destinations(detector.options().port, self.rounds, is_retry);
        if is_searching && is_alone {
            to.extend(self.seeds.search(detector.options().port, self.rounds, true));
        } else if is_searching && self.rounds.is_multiple_of(2) {
            // The search takes many datagrams, and a daemon with members is in no hurry.
            to.extend(self.seeds.search(detector.options().port, self.rounds / 2, false));
        }
        // The seed may only be reachable by TCP, and a settled daemon takes its time to search.
        if let Some((address, _)) = self.seeds.last
            && self.is_settled(detector)
        {
            to.extend(detector.destinations_at([address]));
        }
        send_request(detector, Vec::from_iter(to), request.clone());

        let passed_on = self.passed_on(detector);
        // A seed that has members doesn't depend on the others, because they can always find it.
        let is_stranded = is_searching && (is_alone || !self.seeds.includes_local(detector));
        let (present, missing): (Vec<_>, Vec<_>) =
            self.saved.addresses(is_stranded).partition(|(id, _)| passed_on.contains(id));

        // Each daemon starts at its own place, so that together they get through a long list sooner.
        let turn = self.rounds.wrapping_add(usize::try_from(detector.id().0 >> 48).unwrap_or_default());
        let mut peers = take_turn(&missing, if is_stranded { SAVED_PER_ROUND } else { 1 }, turn);
        if is_searching {
            // A member stands in for the seeds, and tells us about newcomers.
            peers.extend(take_turn(&present, 1, turn));
        }
        for (id, address) in peers {
            let request = MembersRequest { saved_peer: Some(*id), ..request.clone() };
            send_request(detector, detector.destinations_at([*address]), request);
        }

        // A member that has lost its state, or was switched off when we joined, may have no other way to find us.
        for id in passed_on {
            self.rejoin(detector, id, now);
        }
    }

    /// Introduces the local node to a member that doesn't list it.
    pub(super) fn rejoin(&mut self, detector: &mut Detector, id: NodeId, now: Instant) {
        if let Some(peer) = detector.peers().get(id).filter(|peer| !is_mutual(detector, peer))
            && let Some(address) = peer.route.address()
        {
            let name = peer.name.clone();
            let topology = self.name.clone();
            self.add_candidate(detector, &name, address, CandidateOrigin::Hearsay(&topology), now);
        }
    }

    /// Returns how long a round waits for an answer.
    ///
    /// The backoff only grows once every seed has been tried. While the daemon `is_alone`, its limit is for a whole
    /// pass too, so dead entries never hold up a join.
    fn retry_time(&self, detector: &mut Detector, is_alone: bool) -> Duration {
        let rounds_per_pass = self.seeds.rounds_per_pass();
        let passes = self.misses / rounds_per_pass;
        let backoff = RETRY_FIRST * (1 << passes.min(16));

        let limit = self.retry_limit(detector);

        // They all lost the seed at the same moment, so without jitter their requests would come in waves.
        let jitter = 0.5 + detector.random().f64();

        if is_alone {
            backoff.min(limit / rounds_per_pass).max(RETRY_FIRST)
        } else if self.is_settled(detector) {
            limit.mul_f64(jitter)
        } else {
            backoff.min(limit).mul_f64(jitter).max(RETRY_FIRST)
        }
    }

    /// Returns the longest wait between two requests, on average. A restarted seed has to hear from some member within
    /// [`JOIN_TIME`], and only the living ones share that work.
    fn retry_limit(&self, detector: &Detector) -> Duration {
        let answering = u32::try_from(self.answering_members(detector).count()).unwrap_or(u32::MAX);
        LOST_SEED_INTERVAL.max(INTERVAL_PER_MEMBER * answering)
    }

    /// Whether the daemon has members, and one of its current seeds has answered before. It's then in no hurry: that
    /// seed may just be slow, and if every member asked again at once, it would get slower.
    fn is_settled(&self, detector: &Detector) -> bool {
        self.seeds.last.is_some_and(|(address, _)| self.seeds.contains(address))
            && self.reaches_member(detector)
    }

    /// Returns a request for the members of another daemon's `topology`.
    fn request(&self, detector: &Detector, topology: &str) -> MembersRequest {
        let passed_on = self.passed_on(detector);
        // Without seeds, a watcher may hear several clusters in one topology, and must not merge them.
        let count = if detector.is_watcher() && !self.options.has_seeds { 0 } else { passed_on.len() };
        MembersRequest {
            topology: topology.to_owned(),
            reply_topology: self.name.clone(),
            digest: Group::of(passed_on.into_iter()),
            count: u32::try_from(count).unwrap_or(u32::MAX),
            saved_peer: None,
        }
    }

    /// Returns the nodes that are passed on to other daemons, including the local one.
    fn passed_on(&self, detector: &Detector) -> BTreeSet<NodeId> {
        let is_passed_on =
            |id: &&NodeId| detector.peers().get(**id).is_some_and(|peer| self.is_passed_on(detector, peer));
        let mut passed_on = BTreeSet::from_iter(self.members.iter().filter(is_passed_on).copied());
        passed_on.extend(self.candidates.iter().filter(|(_, it)| it.has_joined).map(|(id, _)| *id));
        if !detector.is_watcher() {
            passed_on.insert(detector.id());
        }
        passed_on
    }

    fn is_passed_on(&self, detector: &Detector, peer: &Peer) -> bool {
        // With multicast or a list, only the two strategies know whether we belong together.
        let belongs = self.options.has_seeds || is_mutual(detector, peer);
        peer.is_alive() && !peer.has_left() && belongs && self.exclusion(peer).is_none()
    }

    /// Returns why a peer can't be a member of a topology with seeds.
    fn exclusion(&self, peer: &Peer) -> Option<&'static str> {
        if !self.options.has_seeds {
            None
        } else if !peer.has_topology(self.tag) {
            Some("the node has no topology with this name")
        } else if peer.route.address().is_some_and(|address| !self.allows(&peer.name, address)) {
            Some("the option `allow` excludes the node")
        } else {
            None
        }
    }

    /// Returns the members that still answer, but can't be members any more.
    pub(super) fn take_excluded_members(&mut self, detector: &Detector, now: Instant) -> Vec<SeedEvent> {
        if now < self.scan_at {
            return Vec::new();
        }
        self.scan_at = now + SCAN_INTERVAL;

        let excluded =
            |peer: &Peer| Some(SeedEvent::Excluded(peer.name.clone(), self.exclusion(peer)?.into()));
        self.answering_members(detector).filter_map(excluded).collect()
    }

    fn answering_members<'a>(&self, detector: &'a Detector) -> impl Iterator<Item = &'a Peer> {
        self.members.iter().filter_map(|id| detector.peers().get(*id)).filter(|peer| peer.is_alive())
    }

    /// Whether a member answers that [counts](Seeds::counts) as contact with the cluster.
    fn reaches_member(&self, detector: &Detector) -> bool {
        let mut addresses = self.answering_members(detector).filter_map(|peer| peer.route.address());
        addresses.any(|address| self.seeds.counts(detector, address))
    }

    /// Removes and returns the candidates that have become members, haven't answered, or have waited too long to be
    /// admitted.
    pub(super) fn take_ended_candidates(&mut self, detector: &Detector, now: Instant) -> Vec<NodeId> {
        let ended = self.candidates.extract_if(.., |id, candidate| {
            let awaits_membership = detector.peers().alive().contains(id)
                && !self.members.contains(id)
                && now < candidate.since + CANDIDATE_TIME;
            !detector.is_probing(*id) && !awaits_membership
        });
        ended.map(|(id, _)| id).collect()
    }

    /// Returns the nodes that a seed lists although they don't answer us, if they have changed.
    pub(super) fn take_listed(&mut self, now: Instant) -> Option<Vec<Node>> {
        let interval = self.interval(JOIN_TIME);
        // This spans two requests, so one lost datagram removes nothing. It's also longer than `JOIN_TIME`: if the seeds
        // have died, the status has to say so before their nodes go.
        self.listed.expire(interval * 3 / 2, now);

        if self.listed.has_silent() {
            // They may just have died, and then the next list won't have them.
            self.round_at = self.round_at.min(now + interval);
        }
        self.listed.take_silent(|name| self.candidates.contains_key(&NodeId::of(name)))
    }

    /// Returns the seeds' status if it has changed.
    ///
    /// It returns `None` while pages are missing or candidates are on their first probe, because the first status tells
    /// the membership that its list is complete.
    pub(super) fn take_status(&mut self, detector: &Detector, now: Instant) -> Option<SeedStatus> {
        let is_retried =
            |id: &NodeId| detector.peers().get(*id).is_some_and(|it| self.listed.is_silent(&it.name));
        if !self.options.has_seeds || self.partial_list.is_some() || !self.candidates.keys().all(is_retried) {
            return None;
        }

        let reaches_member = self.reaches_member(detector);
        // A seed is its own answer if it has members to pass on, or if there is nobody else to ask.
        let is_working_seed = self.seeds.includes_local(detector)
            && (reaches_member || self.seeds.best_rank(detector) == AnswerRank::Own);
        let is_awaited = if self.is_settled(detector) {
            (1..=SETTLED_MISSES_MAX).contains(&self.misses)
        } else {
            self.silent_since.is_some_and(|since| now < since + JOIN_TIME)
        };
        if is_awaited && !(is_working_seed && self.has_list) {
            return None;
        }

        let has_seed = self.silent_since.is_none() || is_working_seed;
        let has_answer = has_seed || reaches_member;
        let excluded = self.allow_problem();
        let status = SeedStatus {
            has_joined: has_answer && excluded.is_none(),
            awaits_peer: excluded.is_some() || (!has_answer && self.seeds.must_be_joined(detector)),
            problem: if has_seed { excluded } else { Some(self.silence(detector, reaches_member)) },
        };

        // The membership needs the status again when the first member arrives, which completes a watcher's list.
        let reported = Some((status.clone(), self.members.is_empty()));
        if reported == self.reported {
            return None;
        }
        self.reported = reported;
        Some(status)
    }

    /// Explains that `allow` leaves nothing of the seeds' lists.
    fn allow_problem(&self) -> Option<Reason> {
        if !self.members.is_empty() {
            return None;
        }
        let name = self.listed.excluded()?;
        let reason = Reason::new(format!("`allow` excludes the members that a seed lists, such as {name}"));
        Some(reason.with_help("add their network to `allow`, which only matches IP addresses in node names"))
    }

    /// Explains that no seed has sent its list.
    fn silence(&self, detector: &Detector, reaches_member: bool) -> Reason {
        if let Some(seed) = self.seeds.stranger {
            return Reason::new(format!("the seed {seed} has no topology named {}", self.name))
                .with_help("give the topology the same name on all daemons, or choose another seed");
        }
        if self.seeds.is_reported && self.seeds.all.is_empty() {
            return Reason::new("the strategy finds no seeds")
                .with_help("start a node, or check the strategy's options");
        }
        let message = if reaches_member {
            "no seed answers, so the daemon relies on the members it knows, and new nodes can't join"
        } else if self.seeds.includes_local(detector) {
            "no other seed answers"
        } else {
            "no seed answers"
        };
        Reason::new(message).with_help(
            "start a seed, or list some running nodes as seeds; if a seed is running, compare `cluster` and \
             `secret` (in Elixir, by default the cookie), and allow the failure detector's port in the firewall",
        )
    }

    pub(super) fn saved_peers(&mut self, detector: &Detector, now: Instant) -> Option<SavedPeers> {
        if !self.options.has_seeds {
            return None;
        }
        let passed_on = self.passed_on(detector);
        for peer in passed_on.iter().filter_map(|id| detector.peers().get(*id)).filter(|peer| peer.is_alive())
        {
            self.saved.remember(peer, now);
        }
        Some(self.saved.save(&passed_on, now))
    }

    /// Returns the time between two rounds, which grows with the cluster.
    fn interval(&self, least: Duration) -> Duration {
        least.max(INTERVAL_PER_MEMBER * u32::try_from(self.members.len()).unwrap_or(u32::MAX))
    }
}

/// Whether a peer lists the local node, or has no reason to.
fn is_mutual(detector: &Detector, peer: &Peer) -> bool {
    detector.is_watcher() || peer.lists_us()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Description, Options};

    #[test]
    #[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
    fn departed_peers_are_pruned_even_if_nobody_saves_them() {
        let now = Instant::now();
        let options = Options { timeout: Duration::from_secs(1), port: 7950, seed: 1 };
        let mut detector = Detector::new(options, Description::of_watcher(), now);
        let options = DiscoveryOptions { has_seeds: true, ..DiscoveryOptions::default() };
        let mut topology = TopologyDiscovery::new("lan".to_owned(), options, now);

        for number in 0..3_000 {
            let mut peer = Peer::new(format!("n@{number}").parse().unwrap(), now);
            peer.route.suggest("10.0.0.1:7950".parse().unwrap());
            topology.saved.remember(&peer, now);
        }

        for (hours, kept) in [(0, 1_024), (25, 0)] {
            topology.handle_timeout(&mut detector, now + Duration::from_hours(hours));
            assert_eq!(topology.saved.addresses(true).count(), kept);
        }
    }
}
