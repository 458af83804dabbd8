//! Connects the state machines of [`cluster_detector`] to real sockets and the clock. That crate explains the
//! protocol and its terms.
//!
//! - The [`Detector`] pings the other daemons to find dead members. A member that is up but doesn't answer it
//!   is *unwatched*.
//! - [`Discovery`] learns members from [`seeds`]. A node that it hears of is only a *candidate* until its own
//!   daemon answers.
//! - The [`guard`] closes Erlang connections to dead machines, if `disconnect_after` is set.
//!
//! The controller passes in the local node and the members, and collects the [`Results`] from
//! [`FailureDetector::next`].

mod address_tests;
mod guard;
mod hosts;
mod inspection;
mod network;
mod paths;
mod seeds;
mod socket;
mod streams;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{
    Event, Member, Membership, NodeName, Observation, PortState, Reason, Report, Snapshot, TopologyName,
    membership::{Effect, SeedEvent},
};
use cluster_detector::{
    Description, Detector, Discovery, Location, NodeId, Options, Output, Participation, SecretSurvey, Version,
};
use cluster_sdk::SecretError;
use tokio::{task::JoinSet, time::sleep_until};
use tracing::{debug, info, warn};

pub(crate) use self::socket::Sockets;
use self::{
    address_tests::AddressTests,
    guard::GuardRuntime,
    hosts::{ADDRESSES_MAX, ResolvedHosts},
    network::{BATCH_DATAGRAMS_MAX, Network},
    seeds::Seeds,
    streams::test_port,
};
pub use self::{hosts::advertised_address, paths::test_paths, seeds::seed_addresses};
use crate::{
    clock,
    counters::Counters,
    desired::{DesiredTopology, DetectorOptions},
    net::{local_hosts, neighbor_table_warning},
    writer::PeerStore,
};

/// Advice for a member that is up, but doesn't answer the detector.
pub const UNWATCHED_HELP: &str =
    "if this node dies, it will take longer to notice; run `cluster-host doctor` to find the cause";
/// Advice for two running daemons with the same node name.
pub const NAME_CONFLICT_HELP: &str = "stop one of them, or give it its own name in [node]";
/// Advice for a member that only answers over TCP.
pub const ONLY_TCP_HELP: &str = "UDP is blocked; open the failure detector's port for UDP too";
/// Advice for a daemon that shares no protocol version with this one.
pub const UNSUPPORTED_HELP: &str =
    "upgrade the older daemon; until then, the two daemons cannot watch each other";

/// How often to reread the secrets, and to look up the members that don't answer.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long a member must be unwatched before we warn. After a restart, its heartbeat arrives before its
/// first answer.
const UNWATCHED_TIME_MIN: Duration = Duration::from_secs(2);
/// How long a leave message over TCP gets for connecting and the handshake.
const LAST_MESSAGE_TIME: Duration = Duration::from_millis(200);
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
    /// The read of the secrets that's in flight. It runs on its own thread, because a file system can hang.
    secrets: JoinSet<Result<Vec<String>, SecretError>>,
    /// `None` until the local node can be described.
    detector: Option<Detector>,
    /// `None` without `disconnect_after`.
    guard: Option<GuardRuntime>,
    discovery: Discovery,
    seeds: Seeds,
    /// `None` if nothing is saved.
    peer_store: Option<Box<dyn PeerStore>>,
    hosts: ResolvedHosts,
    address_tests: AddressTests,
    /// The incarnations of members that were up before the daemon restarted, until their first probe begins.
    restored: BTreeMap<NodeName, Option<u64>>,
    port_tests: JoinSet<(NodeId, Option<PortState>)>,
    /// Observations and forgotten members that the controller hasn't taken yet.
    pending: Results,
    survey: SecretSurvey,
    refresh_at: Instant,
    /// Members that only answered over TCP at the last refresh.
    without_udp: BTreeSet<NodeName>,
    /// Unwatched members. Each has the time its warning is due, or `None` once it's logged.
    unwatched: BTreeMap<NodeName, Option<Instant>>,
    /// Addresses whose unsupported version we have already logged.
    unsupported: BTreeSet<SocketAddr>,
    has_secret_error: bool,
    is_neighbor_table_crowded: bool,
    counters: Arc<Counters>,
}

/// What the detector has for the controller.
#[derive(Debug, Default)]
pub(super) struct Results {
    /// Each observation comes with the topologies for which its node is a candidate.
    pub(super) observations: Vec<(NodeName, Observation, Vec<TopologyName>)>,
    pub(super) seeds: Vec<(TopologyName, SeedEvent)>,
    /// Members that an operator removed at another daemon.
    pub(super) forgotten: Vec<NodeName>,
    /// Dials, each with the guard's ruling.
    pub(super) dials: Vec<(Effect, Result<(), Reason>)>,
    /// A live member, and those of its addresses that can't be reached. See [`address_tests`].
    pub(super) unreachable_hosts: Option<(NodeName, Vec<IpAddr>)>,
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

        let public_port = config.advertise.unwrap_or(sockets.address).port();
        let mut network = Network::new(sockets, cluster, public_port, Some(Arc::clone(&counters)));
        network.sessions.set_secrets(&secrets);

        Ok(Self {
            config: config.clone(),
            survey: SecretSurvey { own: network.sessions.fingerprints(), ..SecretSurvey::default() },
            network,
            public_port,
            secrets: JoinSet::new(),
            detector: None,
            guard: config.disconnect_after.as_ref().map(GuardRuntime::new),
            discovery: Discovery::default(),
            seeds: Seeds::default(),
            peer_store: None,
            hosts: ResolvedHosts::default(),
            address_tests: AddressTests::default(),
            restored: BTreeMap::new(),
            port_tests: JoinSet::new(),
            pending: Results::default(),
            refresh_at: clock::now().instant + REFRESH_INTERVAL,
            without_udp: BTreeSet::new(),
            unwatched: BTreeMap::new(),
            unsupported: BTreeSet::new(),
            has_secret_error: false,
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
        self.discovery.configure(options.collect(), clock::now().instant);
        self.seeds.configure(topologies);
        self.seeds.update(&mut self.discovery);

        self.config.clone_from(config);
        self.read_secrets();
        if let Some(detector) = &mut self.detector {
            detector.set_timeout(config.timeout);
        }
    }

    /// Extracts what discovery needs from a strategy's report: seeds, and the addresses in heartbeats.
    pub(super) fn handle_report(&mut self, topology: &TopologyName, report: &mut Report) {
        if self.seeds.take_nodes(topology, report) {
            self.seeds.update(&mut self.discovery);
        } else if let (Report::Apply(changes), Some(detector)) = (report, &mut self.detector) {
            for node in changes.upserts.iter().flat_map(|record| record.to_node()) {
                self.discovery.handle_heartbeat(detector, topology, &node, clock::now().instant);
            }
        }
    }

    /// Restores the saved peers, and keeps them saved from now on.
    pub(super) fn restore_peers(&mut self, store: Box<dyn PeerStore>) {
        for (topology, saved) in self.peer_store.insert(store).saved() {
            self.discovery.restore(&topology, saved, clock::now().instant);
        }
    }

    fn write_peers(&mut self, now: Instant) {
        if let (Some(store), Some(detector)) = (&mut self.peer_store, &self.detector) {
            store.save(self.discovery.saved_peers(detector, now));
        }
    }

    /// Writes the saved peers one last time. That happens on a task, so that a leave message doesn't wait for the disk.
    pub(super) fn save_peers(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let store = self.peer_store.take()?;
        let peers = self.discovery.saved_peers(self.detector.as_ref()?, clock::now().instant);
        Some(tokio::spawn(async move {
            let _elapsed = tokio::time::timeout(SAVE_TIME_MAX, store.save_last(peers)).await;
        }))
    }

    /// Sets the local node's description. A change is sent out immediately.
    pub(super) fn set_local(&mut self, mut local: Description) {
        let now = clock::now().instant;
        local.is_guarded = self.guard.is_some();

        // A connector can report a different name, and a detector is tied to the name it was created with.
        if let Some(detector) = self.detector.as_mut().filter(|detector| detector.name() == local.node.name())
        {
            detector.set_local(local, now);
        } else {
            self.replace_detector(local);
        }
        self.flush();
    }

    /// Starts watching the members on behalf of a daemon that has no node.
    pub(super) fn set_watcher(&mut self) {
        if self.detector.is_none() {
            self.replace_detector(Description::of_watcher());
        }
    }

    fn replace_detector(&mut self, local: Description) {
        let options =
            Options { timeout: self.config.timeout, port: self.config.port.get(), seed: fastrand::u64(..) };
        let detector = self.detector.insert(Detector::new(options, local, clock::now().instant));
        detector.set_local_hosts(local_ips());

        // The new detector doesn't know any members yet.
        for name in &Vec::from_iter(self.hosts.names().cloned()) {
            self.locate(name);
        }
    }

    /// Updates the watched members from the membership's events.
    pub(super) fn follow(&mut self, events: &[Event], snapshot: &Snapshot, membership: &Membership) {
        for (name, event) in events.iter().filter_map(|event| Some((event.node.as_ref()?, event))) {
            self.set_member(name, event.member.as_deref(), membership);
        }

        if !snapshot.unwatched.iter().eq(self.unwatched.keys()) {
            for (node, warn_at) in self.unwatched.extract_if(.., |name, _| !snapshot.unwatched.contains(name))
            {
                // Only announce the recovery if we warned, and if the node didn't simply go away.
                if warn_at.is_none() && self.detector.as_ref().is_some_and(|it| it.is_alive(&node)) {
                    info!(%node, "node watched by the failure detector");
                }
            }

            for node in snapshot.unwatched.iter() {
                if !self.unwatched.contains_key(node) {
                    self.unwatched.insert(node.clone(), Some(clock::now().instant + UNWATCHED_TIME_MIN));
                    // After a daemon restart, the first heartbeat brings an address without causing an event.
                    self.set_member(node, snapshot.members.get(node).map(Arc::as_ref), membership);
                }
            }
        }
    }

    /// Pings the members from [`Membership::take_confirmations`].
    pub(super) fn confirm(&mut self, names: &[NodeName]) {
        if let Some(detector) = &mut self.detector {
            for name in names {
                detector.confirm_member(name, clock::now().instant);
            }
        }
    }

    /// Handles a change to a member. `None` means that it was removed.
    pub(super) fn set_member(&mut self, name: &NodeName, member: Option<&Member>, membership: &Membership) {
        self.discovery.set_member(name, member);

        if let Some(member) = member.filter(|member| !member.is_self && membership.is_watched(member)) {
            if self.hosts.member(name).is_none() {
                // The detector is only now hearing of this member. If it was up before a restart, the first
                // probe starts from what was saved.
                if member.is_up() && member.evidence.answered {
                    self.restored.insert(name.clone(), member.incarnation);
                }
                // The detector may have watched this node before it became a member, and wouldn't report the
                // same result twice, so ask it to. A member that was learned from seeds already has its
                // answer.
                if let (Some(detector), false) = (&mut self.detector, member.evidence.answered) {
                    detector.report_again(name, clock::now().instant);
                }
            }
            self.address_tests.set_member(member);
            self.hosts.set_member(member, membership.heartbeat_source(name));
            self.locate(name);
        } else {
            self.restored.remove(name);
            self.address_tests.remove(name);
            self.end_wait(name);
            self.set_unlisted(name);
        }
    }

    /// Handles a node that isn't a watched member: keeps watching it if the guard needs that, and otherwise
    /// forgets it.
    fn set_unlisted(&mut self, name: &NodeName) {
        if self.participation(name).is_some() {
            self.hosts.set_unlisted(name);
            self.locate(name);
        } else {
            self.hosts.remove(name);
            if let Some(detector) = &mut self.detector {
                detector.remove_member(name, clock::now().instant);
            }
        }
    }

    fn participation(&self, name: &NodeName) -> Option<Participation> {
        self.guard.as_ref()?.guard.participation(name)
    }

    /// Returns the guard if it can rule on dials, which it can't until the local node is described.
    pub(super) fn guard(&mut self) -> Option<&mut GuardRuntime> {
        if self.detector.is_some() { self.guard.as_mut() } else { None }
    }

    /// Ends the `disconnect_after` wait for a node that no longer needs dialing.
    pub(super) fn end_wait(&mut self, name: &NodeName) {
        if let Some(runtime) = &mut self.guard {
            runtime.guard.end_wait(name);
        }
    }

    /// Sets the local node's visible Erlang connections, for `disconnect_after`.
    pub(super) fn set_visible_nodes(&mut self, names: BTreeSet<NodeName>) {
        if let Some(runtime) = &mut self.guard {
            runtime.visible_nodes = Some(names);
            self.flush();
        }
    }

    /// Returns the state machine, once the local node can be described.
    pub(super) fn protocol(&mut self) -> Option<&mut Detector> {
        self.detector.as_mut()
    }

    /// Passes a node's location to the detector, once both exist.
    fn locate(&mut self, name: &NodeName) {
        let is_visible = self.participation(name) == Some(Participation::Connected);
        // A learned member has answered at some address, so it doesn't have to wait for the lookup of its host name.
        let answered_at = || Some(Location::at(self.detector.as_ref()?.address(name)?.ip()));
        let location = self.hosts.location(name).or_else(answered_at);

        if let (Some(detector), Some(mut location)) = (&mut self.detector, location) {
            location.hosts.truncate(ADDRESSES_MAX);
            let member = self.hosts.member(name).unwrap_or_default();
            detector.set_member(name, location, member.is_up || is_visible, clock::now().instant);
            detector.set_connected(name, member.is_connected || is_visible);
            if let Some(incarnation) = self.restored.remove(name) {
                detector.restore_member(name, incarnation);
            }
        }
    }

    /// Runs the detector until it has results for the controller. Cancel safe.
    pub(super) async fn next(&mut self) -> Results {
        loop {
            self.flush();

            let now = clock::now().instant;
            let seeds = self.detector.as_mut().map(|it| self.discovery.advance(it, now)).unwrap_or_default();
            if !seeds.is_empty() {
                // Save now instead of at the next refresh, so that a crash right after joining loses no peer.
                self.write_peers(now);
            }

            self.flush();
            let dials =
                self.guard.as_mut().map(|guard| std::mem::take(&mut guard.decided)).unwrap_or_default();
            let results = Results { seeds, dials, ..std::mem::take(&mut self.pending) };
            let is_idle = results.observations.is_empty()
                && results.dials.is_empty()
                && results.seeds.is_empty()
                && results.forgotten.is_empty();
            if !is_idle {
                return results;
            }

            let due = self.detector.as_ref().map_or(self.refresh_at, |detector| {
                let of_guard = self.guard.as_ref().and_then(|runtime| runtime.guard.poll_timeout(detector));
                of_guard
                    .into_iter()
                    .chain(self.discovery.poll_timeout())
                    .fold(detector.poll_timeout(), Instant::min)
            });
            let mut test = None;
            tokio::select! {
                () = self.network.ready() => {}
                () = sleep_until(due.into()) => {}
                Some(Ok(secrets)) = self.secrets.join_next() => self.handle_secrets(&secrets),
                Some(result) = async { self.guard.as_mut()?.next_test().await } => test = Some(result),
                Some(hosts) = self.address_tests.next() => return Results { unreachable_hosts: Some(hosts), ..Results::default() },
                name = self.hosts.next() => self.locate(&name),
                () = self.seeds.next() => self.seeds.update(&mut self.discovery),
                Some(joined) = self.port_tests.join_next() => self.handle_port(joined.ok()),
            }

            // On a busy machine, a probe's round can time out on every pass through this loop. So handle the
            // finished port tests and the waiting datagrams first, or answers that have already arrived would
            // count as missing.
            while let Some(joined) = self.port_tests.try_join_next() {
                self.handle_port(joined.ok());
            }
            let is_flooded = self.network.receive(|from, message| {
                if let Some(detector) = &mut self.detector {
                    let now = clock::now().instant;
                    if let Some(runtime) = &mut self.guard {
                        runtime.guard.handle_message(detector, from, &message, now);
                    }
                    self.discovery.handle_message(detector, from, &message, now);
                    self.survey.handle_message(detector, from, &message);
                    detector.handle_message(from, message, now);
                }
            });

            let now = clock::now().instant;
            if let Some(detector) = &mut self.detector {
                // With datagrams still unread, a missing answer may be among them.
                if is_flooded {
                    detector.handle_backlog(BATCH_DATAGRAMS_MAX, now);
                } else {
                    detector.handle_timeout(now);
                }
                if self.counters.serves_endpoints() {
                    self.address_tests.start_due(detector, now);
                }
                if let (Some(runtime), Some(test)) = (&mut self.guard, test) {
                    runtime.guard.handle_test(detector, test, now);
                }
            }

            if now >= self.refresh_at {
                self.refresh(now);
            }

            // The port tests are tasks, and may need this thread.
            if is_flooded || !self.port_tests.is_empty() {
                tokio::task::yield_now().await;
            }
        }
    }

    fn handle_port(&mut self, result: Option<(NodeId, Option<PortState>)>) {
        if let (Some((id, Some(port))), Some(detector)) = (result, &mut self.detector) {
            detector.handle_port(id, port, clock::now().instant);
        }
    }

    /// Carries out whatever the guard and the detector have asked for.
    fn flush(&mut self) {
        if let (Some(runtime), Some(detector)) = (&mut self.guard, &mut self.detector) {
            runtime.advance(detector, clock::now().instant);
            for name in runtime.guard.take_changed_participants() {
                match self.hosts.member(&name) {
                    Some(_) => self.locate(&name),
                    None => self.set_unlisted(&name),
                }
            }
        }

        while let Some(output) = self.detector.as_mut().and_then(Detector::poll_output) {
            match output {
                Output::Send(destinations, message) => self.network.send(&destinations, &message),
                Output::Connect(id, address) if self.port_tests.len() < PORT_TESTS_MAX => {
                    let limit = self.config.timeout;
                    self.port_tests.spawn(async move { (id, test_port(address, limit).await) });
                }
                // Too many tests are running. The probe will ask again.
                Output::Connect(..) => {}
                Output::Forget(name) => self.pending.forgotten.push(name),
                Output::Suspicion(node, event, suspicion) => {
                    self.counters.suspicion(event);
                    debug!(%node, details = suspicion.sentences().join("; "), "suspicion {}", event.as_str());
                }
                Output::Observed(name, observation) => {
                    let Some(detector) = &mut self.detector else { continue };
                    if let Some(runtime) = &mut self.guard {
                        runtime.guard.handle_liveness(detector, observation.liveness());
                    }
                    if let (Observation::Alive(_), Some(address)) = (&observation, detector.address(&name)) {
                        self.address_tests.handle_answer(&name, address);
                    }
                    let topologies = self.discovery.handle_observation(
                        detector,
                        &name,
                        &observation,
                        clock::now().instant,
                    );
                    self.pending.observations.push((name, observation, topologies));
                }
            }
        }
        self.network.flush();
    }

    /// Keeps running briefly if any peer needs TCP, so that the leave message gets out.
    pub(super) async fn close(mut self) {
        if self.detector.as_ref().is_some_and(Detector::uses_tcp) {
            let run = async {
                loop {
                    self.next().await;
                }
            };
            let _elapsed = tokio::time::timeout(LAST_MESSAGE_TIME, run).await;
        }
    }

    /// Does the periodic housekeeping: rereads secrets, repeats lookups, saves peers and logs lasting
    /// problems.
    fn refresh(&mut self, now: Instant) {
        self.refresh_at = now + REFRESH_INTERVAL;

        // If the last read is still hanging, another one would only tie up a second thread.
        if self.secrets.is_empty() {
            self.read_secrets();
        }
        self.network.retain(self.detector.iter().flat_map(Detector::addresses), now);

        // Anyone can send such datagrams, from any number of addresses, so each refresh logs only one.
        let unsupported = BTreeMap::from_iter(self.network.sessions.unsupported());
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
        let Some(detector) = &mut self.detector else { return };
        detector.set_local_hosts(local_ips());
        self.seeds.refresh();

        *self.counters.relayed_members.lock() = detector.relayed(now).cloned().collect();

        let conflicts = Vec::from_iter(detector.name_conflicts().map(ToString::to_string));
        let logged = self.counters.replace_name_conflicts(conflicts.clone());
        for conflict in conflicts.iter().filter(|conflict| !logged.contains(conflict)) {
            warn!(conflict, help = NAME_CONFLICT_HELP, "node name is used twice");
        }

        if let Some(runtime) = &mut self.guard {
            runtime.log_obstacles(detector, now);
        }

        // A member that doesn't answer may have moved to another address.
        let silent: Vec<_> = self.hosts.names().filter(|name| !detector.is_alive(name)).cloned().collect();
        for name in &silent {
            self.hosts.resolve(name);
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

    /// Starts reading the secrets, and discards the result of any earlier read.
    fn read_secrets(&mut self) {
        let config = self.config.clone();
        self.secrets.detach_all();
        self.secrets.spawn_blocking(move || config.read_secrets());
    }

    fn handle_secrets(&mut self, secrets: &Result<Vec<String>, SecretError>) {
        match secrets {
            Ok(secrets) => {
                self.network.sessions.set_secrets(secrets);
                self.survey.own = self.network.sessions.fingerprints();
            }
            // Already logged.
            Err(_) if self.has_secret_error => {}
            Err(error) => {
                let help = "restore the secret, and let this process's user read it";
                warn!(
                    err = Reason::from_error(error).message(),
                    help, "failure detector keeps its previous secret"
                );
            }
        }
        self.has_secret_error = secrets.is_err();
    }
}

/// Returns this machine's IP addresses.
fn local_ips() -> BTreeSet<IpAddr> {
    local_hosts().iter().filter_map(|host| host.parse().ok()).collect()
}
