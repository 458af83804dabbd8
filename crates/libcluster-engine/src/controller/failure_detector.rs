//! The controller's side of the failure detector: runs its [`Protocol`], and logs and counts what that finds.
//! [`cluster_detector`] explains the protocol and its terms.
//!
//! A member that is up but doesn't answer the detector is *unwatched*.

mod address_tests;
mod disconnect_vote;
mod inspection;
mod problems;
mod secrets;
mod seeds;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{
    Event, Member, Membership, NodeName, Observation, Reason, Report, Snapshot, TopologyName,
    membership::{Effect, TestedHosts},
};
use cluster_detector::{
    Action, Description, Detector, Finding, Options, Protocol, QueuedDatagrams, Sessions, Version,
};
use tracing::{debug, warn};

use self::{
    address_tests::AddressTests,
    disconnect_vote::GuardedDials,
    problems::{
        DOUBTED, LOST_WITH_SECRET, NAME_CONFLICT, RELAYED, SHADOWED, UNANNOUNCED_NETWORK,
        UNREACHABLE_ADDRESSES,
    },
    secrets::SecretsInUse,
    seeds::SeedLists,
};
pub use self::{
    problems::{ONLY_TCP, UNWATCHED},
    seeds::seed_addresses,
};
use super::{
    input::{AddressOutcome, DetectorInput},
    output::{DetectorOutput, HostLookup, Peers},
    start::OpenPort,
};
use crate::{
    counters::Counters,
    desired::{DesiredTopology, DetectorOptions},
    net::{InterfaceAddress, Interfaces},
};

/// Advice for a daemon that shares no protocol version with this one.
pub const UNSUPPORTED_HELP: &str =
    "upgrade the older daemon; until then, the two daemons cannot watch each other";
/// Advice for a daemon that can't keep up with its datagrams.
const OVERLOAD_HELP: &str = "give the daemon more CPU time, or keep other traffic away from its port";

/// How long the detector has to keep up before we warn of the next overload.
const OVERLOAD_QUIET_TIME: Duration = Duration::from_mins(1);
/// How often to reread the secrets, look up the seeds, and check for problems to log.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long a member must be unwatched before we warn. After a restart, its heartbeat arrives before its
/// first answer.
const UNWATCHED_TIME_MIN: Duration = Duration::from_secs(2);
/// How long a goodbye over TCP gets for connecting and the handshake.
const TCP_GOODBYE_TIME: Duration = Duration::from_millis(200);
/// How many lookups run at once for the members, and how many for the seeds. Each one occupies a thread.
const LOOKUPS_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct FailureDetector {
    timeout: Duration,
    /// The address that the sockets are bound to.
    bound: IpAddr,
    /// The port at which other daemons reach this one.
    pub(super) public_port: u16,
    secrets: SecretsInUse,
    pub(super) protocol: Protocol,
    /// `None` without `disconnect_after`.
    guard: Option<GuardedDials>,
    seeds: SeedLists,
    are_peers_saved: bool,
    /// The lookups in flight.
    member_lookups: usize,
    seed_lookups: usize,
    address_tests: AddressTests,
    /// This machine's addresses and their subnets.
    subnets: Vec<InterfaceAddress>,
    refresh_at: Instant,
    /// When we last discarded the queued datagrams.
    discarded_at: Option<Instant>,
    /// The members as they were last published.
    published: Snapshot,
    /// Unwatched members, each with the time from which that's a problem.
    unwatched: BTreeMap<NodeName, Instant>,
    /// Addresses whose unsupported version we have already logged.
    unsupported: BTreeSet<SocketAddr>,
    counters: Arc<Counters>,
    /// Whether the protocol has had inputs since it last advanced.
    is_awake: bool,
    outputs: VecDeque<DetectorOutput>,
}

impl FailureDetector {
    pub(super) fn new(
        config: &DetectorOptions,
        port: OpenPort,
        cluster: &str,
        random: &mut fastrand::Rng,
        counters: Arc<Counters>,
        now: Instant,
    ) -> Self {
        let public_port = config.advertise.unwrap_or(port.address).port();
        let options = Options { timeout: config.timeout, port: config.port.get(), seed: random.u64(..) };
        let sessions = Sessions::new(cluster, public_port, random.u64(..));
        let disconnect_after = config.disconnect_after.as_ref().map(|it| it.delay);

        let mut protocol = Protocol::new(options, sessions, disconnect_after, now);
        protocol.set_secrets(&port.secrets);

        Self {
            timeout: config.timeout,
            bound: port.address.ip(),
            public_port,
            secrets: SecretsInUse::new(port.secrets),
            protocol,
            guard: disconnect_after.map(|_| GuardedDials::default()),
            seeds: SeedLists::default(),
            are_peers_saved: false,
            member_lookups: 0,
            seed_lookups: 0,
            address_tests: AddressTests::default(),
            subnets: Vec::new(),
            refresh_at: now + REFRESH_INTERVAL,
            discarded_at: None,
            published: Snapshot::default(),
            unwatched: BTreeMap::new(),
            unsupported: BTreeSet::new(),
            counters,
            is_awake: true,
            outputs: VecDeque::new(),
        }
    }

    /// Applies the options that a reload can change.
    pub(super) fn configure(
        &mut self,
        config: &DetectorOptions,
        topologies: &BTreeMap<TopologyName, DesiredTopology>,
        now: Instant,
    ) {
        let options = topologies.iter().map(|(name, topology)| (name.clone(), topology.discovery()));
        self.protocol.configure(options.collect(), now);
        self.protocol.set_timeout(config.timeout);
        self.timeout = config.timeout;
        self.seeds.configure(topologies);
        self.seeds.update(&mut self.protocol, now);
    }

    pub(super) fn set_interfaces(&mut self, interfaces: &Interfaces, now: Instant) {
        let mut ips: BTreeSet<IpAddr> =
            interfaces.hosts.iter().filter_map(|host| host.parse().ok()).collect();
        // The address that we're bound to needn't be on any interface.
        if !self.bound.is_unspecified() {
            ips.insert(self.bound);
        }
        self.protocol.set_local_hosts(ips);
        self.subnets.clone_from(&interfaces.addresses);
        self.publish_paths(now);
    }

    /// Extracts what discovery needs from a strategy's report: seeds, and the addresses in heartbeats.
    pub(super) fn handle_report(&mut self, topology: &TopologyName, report: &mut Report, now: Instant) {
        if self.seeds.take_nodes(topology, report) {
            self.seeds.update(&mut self.protocol, now);
        } else {
            self.protocol.handle_report(topology, report, now);
        }
    }

    /// Restores the saved peers, and keeps them saved from now on.
    pub(super) fn restore_peers(&mut self, peers: Peers, now: Instant) {
        self.protocol.restore_peers(peers, now);
        self.are_peers_saved = true;
    }

    pub(super) fn peers_to_save(&mut self, now: Instant) -> Option<Peers> {
        if self.are_peers_saved { self.protocol.saved_peers(now) } else { None }
    }

    fn save_peers(&mut self, now: Instant) {
        let peers = self.peers_to_save(now);
        self.outputs.extend(peers.map(DetectorOutput::SavePeers));
    }

    /// Starts watching the members on behalf of a daemon that has no node.
    pub(super) fn set_watcher(&mut self, now: Instant) {
        if self.protocol.detector().is_none() {
            self.protocol.set_local(Description::of_watcher(), now);
        }
    }

    /// Updates the watched members from the membership's events.
    pub(super) fn follow(
        &mut self,
        events: &[Event],
        snapshot: &Snapshot,
        membership: &Membership,
        now: Instant,
    ) {
        self.protocol.follow(events, snapshot, membership, now);
        self.published = snapshot.clone();
        self.follow_unwatched(now);
        self.publish_lost();
        self.counters.problems.replace_names(&DOUBTED, snapshot.doubted_daemons().iter());
        for event in events {
            if let Some(name) = &event.node {
                self.follow_addresses(name, event.member.as_ref(), membership);
            }
        }
    }

    /// Goes through all members again, because a topology may have started or stopped using the detector.
    pub(super) fn follow_all(&mut self, membership: &Membership, now: Instant) {
        self.protocol.follow_all(membership, now);
        for member in membership.snapshot().members.values() {
            self.follow_addresses(&member.name, Some(member), membership);
        }
    }

    fn follow_addresses(&mut self, name: &NodeName, member: Option<&Arc<Member>>, membership: &Membership) {
        match member.filter(|member| !member.is_local() && membership.is_watched(member)) {
            Some(member) => self.address_tests.set_member(member),
            None => self.address_tests.remove(name),
        }
    }

    /// Tells the address tests where a member's daemon has answered, if it has.
    fn follow_answer(&mut self, name: &NodeName, observation: &Observation, daemon: &NodeName) {
        if let Observation::Alive(_) = observation
            && let Some(address) = self.protocol.detector().and_then(|detector| detector.address(daemon))
        {
            self.address_tests.handle_answer(name, address);
        }
    }

    fn follow_unwatched(&mut self, now: Instant) {
        let unwatched = &self.published.unwatched;
        if unwatched.iter().eq(self.unwatched.keys()) {
            return;
        }

        self.unwatched.retain(|name, _| unwatched.contains(name));
        for node in unwatched.iter() {
            self.unwatched.entry(node.clone()).or_insert(now + UNWATCHED_TIME_MIN);
        }
        self.publish_unwatched(now);
    }

    /// Whether there is a guard that can rule on dials, which it can't until the local node is described.
    pub(super) fn guards_dials(&self) -> bool {
        self.guard.is_some() && self.protocol.detector().is_some()
    }

    /// Defers a dial until the guard has ruled on it. It then appears in [`Self::take_dials`].
    pub(super) fn defer_dial(&mut self, effect: Effect, is_new: bool, now: Instant) {
        if let Some(guard) = &mut self.guard {
            guard.defer(&mut self.protocol, effect, is_new, now);
        }
    }

    /// Drops the held dials that match.
    pub(super) fn cancel_dials(&mut self, is_cancelled: impl Fn(&Effect) -> bool) {
        if let Some(guard) = &mut self.guard {
            guard.cancel(is_cancelled);
        }
    }

    /// Takes the dials that the guard has ruled on.
    pub(super) fn take_dials(&mut self) -> Vec<(Effect, Result<(), Reason>)> {
        self.guard.as_mut().map(|guard| std::mem::take(&mut guard.decided)).unwrap_or_default()
    }

    /// Has the protocol advance before the next output, because its facts may have changed.
    pub(super) fn wake(&mut self) {
        self.is_awake = true;
    }

    /// Handles an input. After a test of a live member's addresses, it returns which of them work.
    pub(super) fn handle(
        &mut self,
        input: DetectorInput<'_>,
        now: Instant,
    ) -> Option<(NodeName, TestedHosts)> {
        match input {
            DetectorInput::Datagram(from, datagram) => {
                self.counters.datagram(self.protocol.handle_datagram(from, datagram, now));
            }
            DetectorInput::Backlog(datagrams) => {
                match self.protocol.handle_backlog(datagrams, now) {
                    QueuedDatagrams::Read => {}
                    QueuedDatagrams::Discard => self.discard_datagrams(now),
                }
                self.start_due(now);
            }
            DetectorInput::Port(id, port) => self.protocol.handle_port(id, port, now),
            DetectorInput::Lookup(HostLookup { lookup, is_seed: true }, addresses) => {
                self.seed_lookups -= 1;
                self.seeds.handle_lookup(&lookup, addresses, &mut self.protocol, now);
            }
            DetectorInput::Lookup(HostLookup { lookup, is_seed: false }, addresses) => {
                self.member_lookups -= 1;
                self.protocol.handle_lookup(&lookup, addresses, now);
            }
            DetectorInput::AddressTest(name, outcome) => {
                let tested = self.handle_address_test(&name, outcome, now)?;
                return Some((name, tested));
            }
            DetectorInput::ConnectionTest(test) => self.protocol.handle_connection_test(test, now),
            DetectorInput::Secrets(values) => {
                self.secrets.apply(values, &mut self.protocol, self.timeout, now);
            }
        }
        None
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.protocol.handle_timeout(now);
        self.start_due(now);
    }

    /// Starts the work that isn't worth a timer of its own. The protocol has a deadline at least every few seconds.
    fn start_due(&mut self, now: Instant) {
        if let Some(detector) = self.protocol.detector() {
            let tests = self.address_tests.take_due(detector, self.counters.serves_endpoints(), now);
            self.outputs.extend(tests.into_iter().map(DetectorOutput::TestAddresses));
        }
        if now >= self.refresh_at {
            self.refresh(now);
        }
    }

    fn handle_address_test(
        &mut self,
        name: &NodeName,
        outcome: AddressOutcome,
        now: Instant,
    ) -> Option<TestedHosts> {
        if matches!(outcome, AddressOutcome::Silence) {
            // We may not observe this member, and only a probe can tell whether it still answers the witnesses.
            self.protocol.confirm(name, now);
        }

        let is_relayed = self.protocol.detector()?.is_relayed(self.protocol.daemon_of(name), now);
        let was_silent = self.address_tests.is_silent(name);
        let tested = self.address_tests.handle_outcome(name, outcome, is_relayed);
        if self.address_tests.is_silent(name) != was_silent {
            self.publish_paths(now);
        }
        tested
    }

    fn discard_datagrams(&mut self, now: Instant) {
        self.outputs.push_back(DetectorOutput::DiscardDatagrams);

        let is_new_overload = self.discarded_at.is_none_or(|last| last + OVERLOAD_QUIET_TIME <= now);
        if is_new_overload {
            warn!(help = OVERLOAD_HELP, "failure detector has fallen behind, and discards datagrams");
        }
        self.discarded_at = Some(now);
    }

    /// Returns the next piece of work.
    pub(super) fn poll_output(&mut self, now: Instant) -> Option<DetectorOutput> {
        if std::mem::take(&mut self.is_awake) {
            self.protocol.advance(now);
            self.start_lookups();
            self.take_actions(now);
        }
        self.outputs.pop_front().or_else(|| self.protocol.poll_transmit(now).map(DetectorOutput::Transmit))
    }

    /// Starts as many of the queued lookups as there is room for.
    fn start_lookups(&mut self) {
        while self.member_lookups < LOOKUPS_MAX
            && let Some(lookup) = self.protocol.poll_lookup()
        {
            self.member_lookups += 1;
            self.outputs.push_back(DetectorOutput::LookUp(HostLookup { lookup, is_seed: false }));
        }
        while self.seed_lookups < LOOKUPS_MAX
            && let Some(lookup) = self.seeds.poll_lookup()
        {
            self.seed_lookups += 1;
            self.outputs.push_back(DetectorOutput::LookUp(HostLookup { lookup, is_seed: true }));
        }
    }

    fn take_actions(&mut self, now: Instant) {
        while let Some(action) = self.protocol.poll_action() {
            match action {
                Action::TestPort(id, address) => {
                    self.outputs.push_back(DetectorOutput::TestPort(id, address, self.timeout));
                }
                Action::Suspicion(node, event, suspicion) => {
                    self.counters.suspicion(event);
                    debug!(%node, details = suspicion.sentences().join("; "), "suspicion {}", event.as_str());
                }
                Action::Guard(output) => {
                    if let Some(guard) = &mut self.guard {
                        self.outputs.extend(guard.execute(output, now));
                    }
                }
            }
        }
    }

    /// Takes the news for the membership.
    pub(super) fn take_findings(&mut self, now: Instant) -> Vec<Finding> {
        let findings = Vec::from_iter(std::iter::from_fn(|| self.protocol.poll_finding()));
        for finding in &findings {
            match finding {
                Finding::Observed(name, observation, _) => {
                    self.follow_answer(name, observation, name);
                    // A service has no secrets of its own, so only the verdict on its daemon's node says anything about them.
                    if self.secrets.handle_verdict(name, observation.liveness(), &self.protocol, now) {
                        self.publish_lost();
                    }
                }
                Finding::Services(daemon, results) => {
                    for (name, observation) in results {
                        self.follow_answer(name, observation, daemon);
                    }
                }
                _ => {}
            }
        }

        // Save now instead of at the next refresh, so that a crash right after joining loses no peer.
        if findings.iter().any(|finding| matches!(finding, Finding::Seeds(..))) {
            self.save_peers(now);
        }
        findings
    }

    /// Begins to say goodbye. Returns until when the port has to stay open, even if every copy is out.
    pub(super) fn leave(&mut self, now: Instant) -> Instant {
        self.protocol.leave(now);
        self.wake();

        let uses_tcp =
            self.protocol.is_saying_goodbye() && self.protocol.detector().is_some_and(Detector::uses_tcp);
        if uses_tcp { now + TCP_GOODBYE_TIME } else { now }
    }

    /// Does the periodic housekeeping: looks up the seeds, saves peers and finds lasting problems.
    fn refresh(&mut self, now: Instant) {
        self.refresh_at = now + REFRESH_INTERVAL;
        self.outputs.shrink_to_fit();
        let addresses = self.protocol.detector().into_iter().flat_map(Detector::addresses);
        self.outputs.push_back(DetectorOutput::Refresh(addresses.map(|address| address.ip()).collect()));

        // Anyone can send such datagrams, from any number of addresses, so each refresh logs only one.
        let unsupported = BTreeMap::from_iter(self.protocol.sessions().unsupported());
        self.unsupported.retain(|address| unsupported.contains_key(address));
        if let Some((address, version)) =
            unsupported.iter().find(|(address, _)| !self.unsupported.contains(address))
        {
            self.unsupported.insert(*address);
            let version = version.to_string();
            let own_version = Version::current().to_string();
            warn!(%address, version, own_version, help = UNSUPPORTED_HELP, "daemon has an unsupported version");
        }

        self.publish_unwatched(now);
        self.save_peers(now);
        if self.protocol.detector().is_none() {
            return;
        }
        self.seeds.refresh();

        self.publish_paths(now);
        self.counters.problems.replace_names(&NAME_CONFLICT, self.protocol.name_conflicts());
        if let Some(guard) = &mut self.guard {
            guard.log_obstacles(&self.protocol, now);
        }
    }

    fn publish_unwatched(&self, now: Instant) {
        let lasting = self.unwatched.iter().filter(|(_, from)| **from <= now);
        self.counters.problems.replace_names(&UNWATCHED, lasting.map(|(name, _)| name));
    }

    fn publish_lost(&self) {
        let members = self.secrets.lost().iter().filter(|name| self.published.members.contains_key(*name));
        self.counters.problems.replace_names(&LOST_WITH_SECRET, members);
    }

    /// Publishes the members that this machine's clients may not reach, unless they have no use for them.
    fn publish_paths(&self, now: Instant) {
        let Some(detector) = self.protocol.detector() else { return };
        // This reads all members, so it only runs if there is a problem.
        let needed = LazyCell::new(|| {
            let requested = self.counters.requested_services().among(&self.published);
            requested.needed(self.published.members.values().map(AsRef::as_ref))
        });
        let is_needed = |name: &&NodeName| needed.contains(*name);

        let problems = &self.counters.problems;
        problems.replace_names(&RELAYED, detector.relayed(now).filter(is_needed));
        problems.replace_names(&ONLY_TCP, detector.without_udp().filter(is_needed));

        let misaddressed = self.address_tests.problems(detector, &self.subnets, now);
        for kind in [&UNANNOUNCED_NETWORK, &UNREACHABLE_ADDRESSES, &SHADOWED] {
            let members = misaddressed.iter().filter(|(_, found)| *found == kind);
            problems.replace_names(kind, members.map(|(member, _)| &member.name).filter(is_needed));
        }
    }
}
