//! Connects the failure detector's [`Protocol`] to real sockets, host name lookups, the clock and the log.
//! [`cluster_detector`] explains the protocol and its terms.
//!
//! The controller passes in the local node and the members, and collects the [`Results`] from
//! [`FailureDetector::next`]. A member that is up but doesn't answer the detector is *unwatched*.

mod address_tests;
mod guard;
mod inspection;
mod secrets;
mod seeds;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{
    Event, Member, Membership, NodeName, Observation, PortState, Reason, Report, Snapshot, TopologyName,
    membership::{Effect, TestedHosts},
};
use cluster_detector::{
    Action, DatagramResult, Description, Detector, Finding, NodeId, Options, Protocol, QueuedDatagrams,
    Sessions, Version,
};
use cluster_types::SecretError;
use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::sleep_until;
use tracing::{debug, info, warn};

use self::{
    address_tests::{AddressTests, Outcome},
    guard::GuardRuntime,
    secrets::Secrets,
    seeds::Seeds,
};
pub use self::{secrets::SECRET_CHANGE_HELP, seeds::seed_addresses};
use crate::{
    clock,
    counters::Counters,
    desired::{DesiredTopology, DetectorOptions},
    driver::{
        lookups::Lookups,
        network::{BATCH_DATAGRAMS_MAX, Network},
        socket::Sockets,
        streams::test_port,
    },
    net::{InterfaceAddress, local_hosts, neighbor_table_warning},
    writer::PeerStore,
};

/// Advice for a member that is up, but doesn't answer the detector.
pub const UNWATCHED_HELP: &str =
    "if this node dies, it will take longer to notice; run `cluster-host doctor` to find the cause";
/// Advice for two running daemons with the same node name.
pub const NAME_CONFLICT_HELP: &str = "stop one of them, or give it its own `name`";
/// Advice for a member that only answers over TCP.
pub const ONLY_TCP_HELP: &str = "UDP is blocked; open the failure detector's port for UDP too";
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
/// How long a stopping daemon waits for the saved peers to reach the disk.
const SAVE_TIME_MAX: Duration = Duration::from_millis(500);
/// How many TCP ports are tested at once. A probe asks again for any test that was skipped.
const PORT_TESTS_MAX: usize = 1_024;

#[derive(Debug)]
pub(crate) struct FailureDetector {
    config: DetectorOptions,
    network: Network,
    /// The port at which other daemons reach this one.
    pub(super) public_port: u16,
    secrets: Secrets,
    pub(super) protocol: Protocol,
    /// `None` without `disconnect_after`.
    guard: Option<GuardRuntime>,
    seeds: Seeds,
    /// `None` if nothing is saved.
    peer_store: Option<Box<dyn PeerStore>>,
    lookups: Lookups,
    address_tests: AddressTests,
    /// This machine's addresses and their subnets, as of the last refresh.
    subnets: Vec<InterfaceAddress>,
    /// These aren't tasks. A starved daemon would otherwise reach its verdicts before the runtime had run them.
    port_tests: FuturesUnordered<BoxFuture<'static, (NodeId, Option<PortState>)>>,
    refresh_at: Instant,
    /// When we last discarded the queued datagrams.
    discarded_at: Option<Instant>,
    /// Members that only answered over TCP at the last refresh.
    without_udp: BTreeSet<NodeName>,
    /// Unwatched members. Each has the time its warning is due, or `None` once it's logged.
    unwatched: BTreeMap<NodeName, Option<Instant>>,
    /// Addresses whose unsupported version we have already logged.
    unsupported: BTreeSet<SocketAddr>,
    is_neighbor_table_crowded: bool,
    counters: Arc<Counters>,
}

/// What the detector has for the controller.
#[derive(Debug, Default)]
pub(super) struct Results {
    pub(super) findings: Vec<Finding>,
    /// Dials, each with the guard's ruling.
    pub(super) dials: Vec<(Effect, Result<(), Reason>)>,
    /// A live member, and which of its addresses work. See [`address_tests`].
    pub(super) tested_hosts: Option<(NodeName, TestedHosts)>,
}

impl FailureDetector {
    /// Reads the secrets, and takes over the sockets.
    pub(crate) fn start(
        config: &DetectorOptions,
        sockets: Sockets,
        cluster: &str,
        counters: Arc<Counters>,
    ) -> Result<Self, SecretError> {
        let secrets = config.read_secrets()?;
        info!(address = %sockets.address, "failure detector started");

        let now = clock::now().instant;
        let public_port = config.advertise.unwrap_or(sockets.address).port();
        let options = Options { timeout: config.timeout, port: config.port.get(), seed: fastrand::u64(..) };
        let sessions = Sessions::new(cluster, public_port, fastrand::u64(..));
        let disconnect_after = config.disconnect_after.as_ref();

        let mut protocol = Protocol::new(options, sessions, disconnect_after.map(|it| it.delay), now);
        protocol.set_secrets(&secrets);
        protocol.set_local_hosts(local_ips(sockets.address));

        Ok(Self {
            config: config.clone(),
            network: Network::new(sockets),
            public_port,
            secrets: Secrets::new(secrets),
            protocol,
            guard: disconnect_after.map(GuardRuntime::new),
            seeds: Seeds::default(),
            peer_store: None,
            lookups: Lookups::default(),
            address_tests: AddressTests::default(),
            subnets: InterfaceAddress::all(),
            port_tests: FuturesUnordered::new(),
            refresh_at: now + REFRESH_INTERVAL,
            discarded_at: None,
            without_udp: BTreeSet::new(),
            unwatched: BTreeMap::new(),
            unsupported: BTreeSet::new(),
            is_neighbor_table_crowded: false,
            counters,
        })
    }

    /// Applies the options that a reload can change.
    pub(super) fn configure(
        &mut self,
        config: &DetectorOptions,
        topologies: &BTreeMap<TopologyName, DesiredTopology>,
    ) {
        let options = topologies.iter().map(|(name, topology)| (name.clone(), topology.discovery()));
        self.protocol.configure(options.collect(), clock::now().instant);
        self.protocol.set_timeout(config.timeout);
        self.seeds.configure(topologies);
        self.seeds.update(&mut self.protocol);

        self.config.clone_from(config);
        self.secrets.start_read(config);
    }

    /// Extracts what discovery needs from a strategy's report: seeds, and the addresses in heartbeats.
    pub(super) fn handle_report(&mut self, topology: &TopologyName, report: &mut Report) {
        if self.seeds.take_nodes(topology, report) {
            self.seeds.update(&mut self.protocol);
        } else {
            self.protocol.handle_report(topology, report, clock::now().instant);
        }
    }

    /// Restores the saved peers, and keeps them saved from now on.
    pub(super) fn restore_peers(&mut self, store: Box<dyn PeerStore>) {
        self.protocol.restore_peers(store.saved(), clock::now().instant);
        self.peer_store = Some(store);
    }

    fn write_peers(&mut self, now: Instant) {
        if let Some(store) = &mut self.peer_store
            && let Some(peers) = self.protocol.saved_peers(now)
        {
            store.save(peers);
        }
    }

    /// Writes the saved peers one last time. That happens on a task, so that the goodbye doesn't wait for the disk.
    pub(super) fn save_peers(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let store = self.peer_store.take()?;
        let peers = self.protocol.saved_peers(clock::now().instant)?;
        Some(tokio::spawn(async move {
            let _elapsed = tokio::time::timeout(SAVE_TIME_MAX, store.save_last(peers)).await;
        }))
    }

    /// Sets the local node's description. A change is sent out immediately.
    pub(super) fn set_local(&mut self, local: Description) {
        self.protocol.set_local(local, clock::now().instant);
        self.flush();
    }

    /// Starts watching the members on behalf of a daemon that has no node.
    pub(super) fn set_watcher(&mut self) {
        if self.protocol.detector().is_none() {
            self.protocol.set_local(Description::of_watcher(), clock::now().instant);
        }
    }

    /// Updates the watched members from the membership's events.
    pub(super) fn follow(&mut self, events: &[Event], snapshot: &Snapshot, membership: &Membership) {
        self.protocol.follow(events, snapshot, membership, clock::now().instant);
        self.follow_unwatched(snapshot);
        for event in events {
            if let Some(name) = &event.node {
                self.follow_addresses(name, event.member.as_ref(), membership);
            }
        }
    }

    /// Goes through all members again, because a topology may have started or stopped using the detector.
    pub(super) fn follow_all(&mut self, membership: &Membership) {
        self.protocol.follow_all(membership, clock::now().instant);
        for member in membership.snapshot().members.values() {
            self.follow_addresses(&member.name, Some(member), membership);
        }
    }

    fn follow_addresses(&mut self, name: &NodeName, member: Option<&Arc<Member>>, membership: &Membership) {
        match member.filter(|member| !member.is_self && membership.is_watched(member)) {
            Some(member) => self.address_tests.set_member(member),
            None => self.address_tests.remove(name),
        }
    }

    /// Schedules a warning for each newly unwatched member, and logs those that have recovered.
    fn follow_unwatched(&mut self, snapshot: &Snapshot) {
        if snapshot.unwatched.iter().eq(self.unwatched.keys()) {
            return;
        }

        for (node, warn_at) in self.unwatched.extract_if(.., |name, _| !snapshot.unwatched.contains(name)) {
            // Only announce the recovery if we warned, and if the node didn't simply go away.
            if warn_at.is_none() && self.protocol.detector().is_some_and(|it| it.is_alive(&node)) {
                info!(%node, "node watched by the failure detector");
            }
        }

        let warn_at = clock::now().instant + UNWATCHED_TIME_MIN;
        for node in snapshot.unwatched.iter() {
            self.unwatched.entry(node.clone()).or_insert(Some(warn_at));
        }
    }

    /// Whether there is a guard that can rule on dials, which it can't until the local node is described.
    pub(super) fn guards_dials(&self) -> bool {
        self.guard.is_some() && self.protocol.detector().is_some()
    }

    /// Holds a dial back until the guard has ruled on it. It then appears in [`Results::dials`].
    pub(super) fn hold_dial(&mut self, effect: Effect, is_new: bool) {
        if let Some(guard) = &mut self.guard {
            guard.hold(&mut self.protocol, effect, is_new, clock::now().instant);
        }
    }

    /// Drops the held dials that match.
    pub(super) fn cancel_dials(&mut self, is_cancelled: impl Fn(&Effect) -> bool) {
        if let Some(guard) = &mut self.guard {
            guard.cancel(is_cancelled);
        }
    }

    /// Sets the local node's visible Erlang connections, for `disconnect_after`.
    pub(super) fn set_visible_nodes(&mut self, names: BTreeSet<NodeName>) {
        self.protocol.set_visible_nodes(names);
        self.flush();
    }

    /// Runs the detector until it has results for the controller. Cancel safe.
    pub(super) async fn next(&mut self) -> Results {
        loop {
            self.flush();
            let results = self.take_results();
            if !results.findings.is_empty() || !results.dials.is_empty() {
                return results;
            }

            let mut test = None;
            tokio::select! {
                () = self.network.ready() => {}
                () = sleep_until(self.protocol.poll_timeout().into()) => {}
                Some(values) = self.secrets.changed() => {
                    self.secrets.apply(values, &mut self.protocol, self.config.timeout, clock::now().instant);
                }
                Some(result) = async { self.guard.as_mut()?.next_test().await } => test = Some(result),
                Some((name, outcome)) = self.address_tests.next() => {
                    if let Some(tested) = self.handle_address_test(&name, outcome) {
                        return Results { tested_hosts: Some((name, tested)), ..Results::default() };
                    }
                }
                Some((lookup, addresses)) = self.lookups.next() => {
                    self.protocol.handle_lookup(&lookup, addresses, clock::now().instant);
                }
                () = self.seeds.next() => self.seeds.update(&mut self.protocol),
                Some((id, port)) = self.port_tests.next() => self.handle_port(id, port),
            }

            // On a busy machine, a probe's round can time out on every pass through this loop. So handle the
            // finished port tests and the waiting datagrams first, or answers that have already arrived would
            // count as missing.
            while let Some(Some((id, port))) = self.port_tests.next().now_or_never() {
                self.handle_port(id, port);
            }
            let is_flooded = self.receive();

            let now = clock::now().instant;
            if let Some(test) = test {
                self.protocol.handle_connection_test(test, now);
            }
            if let Some(detector) = self.protocol.detector() {
                self.address_tests.start_due(detector, self.counters.serves_endpoints(), now);
            }
            if now >= self.refresh_at {
                self.refresh(now);
            }

            // The runtime only learns of the ports' answers while we yield.
            if is_flooded || !self.port_tests.is_empty() {
                tokio::task::yield_now().await;
            }
        }
    }

    fn handle_address_test(&mut self, name: &NodeName, outcome: Outcome) -> Option<TestedHosts> {
        let now = clock::now().instant;
        if matches!(outcome, Outcome::Silence) {
            // We may not observe this member, and only a probe can tell whether it still answers the witnesses.
            self.protocol.confirm(name, now);
        }

        let is_relayed = self.protocol.detector()?.is_relayed(name, now);
        let was_silent = self.address_tests.is_silent(name);
        let tested = self.address_tests.handle_outcome(name, outcome, is_relayed);
        if self.address_tests.is_silent(name) != was_silent {
            self.publish_misaddressed();
        }
        tested
    }

    fn handle_port(&mut self, id: NodeId, port: Option<PortState>) {
        if let Some(port) = port {
            self.protocol.handle_port(id, port, clock::now().instant);
        }
    }

    /// Handles the waiting datagrams, and then the deadlines. Returns whether more datagrams may be waiting.
    fn receive(&mut self) -> bool {
        let is_flooded = self.network.receive(|from, datagram| {
            let result = self.protocol.handle_datagram(from, datagram, clock::now().instant);
            self.counters.datagram(result);
        });

        let now = clock::now().instant;
        if !is_flooded {
            self.protocol.handle_timeout(now);
            return false;
        }

        match self.protocol.handle_backlog(BATCH_DATAGRAMS_MAX, now) {
            QueuedDatagrams::Read => {}
            QueuedDatagrams::Discard => self.discard_datagrams(now),
        }
        true
    }

    fn discard_datagrams(&mut self, now: Instant) {
        self.network.discard(|| self.counters.datagram(DatagramResult::Discarded));

        let is_new_overload = self.discarded_at.is_none_or(|last| last + OVERLOAD_QUIET_TIME <= now);
        if is_new_overload {
            warn!(help = OVERLOAD_HELP, "failure detector has fallen behind, and discards datagrams");
        }
        self.discarded_at = Some(now);
    }

    /// Advances the protocol, and carries out whatever it asks for.
    fn flush(&mut self) {
        let now = clock::now().instant;
        self.protocol.advance(now);
        self.lookups.start(|| self.protocol.poll_lookup());

        while let Some(action) = self.protocol.poll_action() {
            match action {
                Action::TestPort(id, address) if self.port_tests.len() < PORT_TESTS_MAX => {
                    let limit = self.config.timeout;
                    self.port_tests.push(test_port(address, limit).map(move |port| (id, port)).boxed());
                }
                // Too many tests are running. The probe will ask again.
                Action::TestPort(..) => {}
                Action::Suspicion(node, event, suspicion) => {
                    self.counters.suspicion(event);
                    debug!(%node, details = suspicion.sentences().join("; "), "suspicion {}", event.as_str());
                }
                Action::Guard(output) => {
                    if let Some(guard) = &mut self.guard {
                        guard.execute(output, now);
                    }
                }
            }
        }

        while let Some(transmit) = self.protocol.poll_transmit(now) {
            let is_sent =
                self.network.send(transmit, |transmit| self.protocol.sessions().for_spare(transmit));
            self.counters.datagram(if is_sent { DatagramResult::Sent } else { DatagramResult::Unsent });
        }
    }

    fn take_results(&mut self) -> Results {
        let findings = Vec::from_iter(std::iter::from_fn(|| self.protocol.poll_finding()));
        for finding in &findings {
            if let Finding::Observed(name, Observation::Alive(_), _) = finding
                && let Some(address) = self.protocol.detector().and_then(|detector| detector.address(name))
            {
                self.address_tests.handle_answer(name, address);
            }
            if let Finding::Observed(name, observation, _) = finding
                && self.secrets.handle_verdict(
                    name,
                    observation.liveness(),
                    &self.protocol,
                    clock::now().instant,
                )
            {
                self.counters.lost_after_secret_change.lock().clone_from(self.secrets.lost());
            }
        }

        // Save now instead of at the next refresh, so that a crash right after joining loses no peer.
        if findings.iter().any(|finding| matches!(finding, Finding::Seeds(..))) {
            self.write_peers(clock::now().instant);
        }

        let dials = self.guard.as_mut().map(|guard| std::mem::take(&mut guard.decided)).unwrap_or_default();
        Results { findings, dials, tested_hosts: None }
    }

    /// Says goodbye, and closes the sockets once every copy is out.
    pub(super) async fn leave(mut self) {
        let now = clock::now().instant;
        self.protocol.leave(now);

        let uses_tcp =
            self.protocol.is_saying_goodbye() && self.protocol.detector().is_some_and(Detector::uses_tcp);
        let open_until = if uses_tcp { now + TCP_GOODBYE_TIME } else { now };

        self.flush();
        while self.protocol.is_saying_goodbye() || clock::now().instant < open_until {
            // A copy may be waiting for a handshake, so keep reading.
            tokio::select! {
                () = self.network.ready() => {}
                () = sleep_until(self.protocol.poll_timeout().into()) => {}
                () = sleep_until(open_until.into()), if !self.protocol.is_saying_goodbye() => {}
            }
            self.receive();
            self.flush();
        }
    }

    /// Does the periodic housekeeping: rereads secrets, looks up the seeds, saves peers and logs lasting
    /// problems.
    fn refresh(&mut self, now: Instant) {
        self.refresh_at = now + REFRESH_INTERVAL;

        // If the last read is still hanging, another one would only tie up a second thread.
        if !self.secrets.is_reading() {
            self.secrets.start_read(&self.config);
        }
        self.network.resume_accepting();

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

        for (node, warn_at) in &mut self.unwatched {
            if warn_at.take_if(|at| *at <= now).is_some() {
                warn!(%node, help = UNWATCHED_HELP, "node not watched by the failure detector");
            }
        }

        self.write_peers(now);
        self.subnets = InterfaceAddress::all();
        self.publish_misaddressed();
        self.protocol.set_local_hosts(local_ips(self.network.address()));
        let Some(detector) = self.protocol.detector() else { return };
        self.seeds.refresh();

        *self.counters.relayed_members.lock() = detector.relayed(now).cloned().collect();

        let conflicts = Vec::from_iter(detector.name_conflicts().map(ToString::to_string));
        let logged = self.counters.replace_name_conflicts(conflicts.clone());
        for conflict in conflicts.iter().filter(|conflict| !logged.contains(conflict)) {
            warn!(conflict, help = NAME_CONFLICT_HELP, "node name is used twice");
        }

        if let Some(runtime) = &mut self.guard {
            runtime.log_obstacles(&self.protocol, now);
        }

        let without_udp: BTreeSet<_> = detector.without_udp().cloned().collect();
        for node in without_udp.difference(&self.without_udp) {
            warn!(%node, help = ONLY_TCP_HELP, "node answers only by TCP");
        }
        for node in self.without_udp.difference(&without_udp).filter(|node| detector.is_alive(node)) {
            info!(%node, "node answers by UDP again");
        }
        self.without_udp = without_udp;

        let crowded = neighbor_table_warning(&detector.addresses().map(|address| address.ip()).collect());
        if let Some(reason) = &crowded
            && !self.is_neighbor_table_crowded
        {
            warn!(err = reason.message(), help = reason.help(), "neighbor table may overflow");
        }
        self.is_neighbor_table_crowded = crowded.is_some();
    }

    /// Shows the members whose endpoints probably don't lead to them, and logs the new ones.
    fn publish_misaddressed(&self) {
        let Some(detector) = self.protocol.detector() else { return };
        let demand = self.counters.demand();
        let problems = self.address_tests.problems(detector, &self.subnets, clock::now().instant);

        let mut published = self.counters.misaddressed_members.lock();
        for (member, problem) in &problems {
            if published.get(&member.name) != Some(problem) && demand.covers(member) {
                warn!(node = %member.name, details = problem.message(), help = problem.help(), "clients may not reach a node");
            }
        }
        *published = problems.into_iter().map(|(member, problem)| (member.name.clone(), problem)).collect();
    }
}

/// Returns this machine's IP addresses. The one that the detector is `bound` to needn't be on any interface.
fn local_ips(bound: SocketAddr) -> BTreeSet<IpAddr> {
    let mut ips: BTreeSet<IpAddr> = local_hosts().iter().filter_map(|host| host.parse().ok()).collect();
    if !bound.ip().is_unspecified() {
        ips.insert(bound.ip());
    }
    ips
}
