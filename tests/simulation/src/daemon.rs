//! A running daemon: its strategies and its failure detector report to the membership.

use std::{
    collections::BTreeSet,
    iter,
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::{
    Backoff, Event, EventKind, Health, Membership, Node, NodeName, Now, Reason, Report, Snapshot,
    TopologyName, View,
    membership::{
        ConnectorId, ConnectorInput, ConnectorSpec, Effect, MembershipOptions, OperationId, SeedEvent,
        TopologySpec,
    },
};
use cluster_detector::{
    Action, Description, DiscoveryOptions, Endpoint, Finding, NodeId, Protocol, Seed, Sessions,
};
use cluster_sdk::{LocalNode, RegistryProtocol};
use strategy_gossip::protocol::Protocol as GossipProtocol;

use crate::{
    options::Options,
    rules::{GOSSIP, LIST, REGISTRY, Rules},
};

const TCP: ConnectorId = ConnectorId(1);
pub(crate) const DETECTOR_PORT: u16 = 7950;
const REGISTRY_INTERVAL: Duration = Duration::from_secs(3);
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);

/// A daemon from its start to its end.
#[derive(Debug)]
pub(crate) struct Daemon {
    pub(crate) gossip: Option<GossipProtocol>,
    pub(crate) registry: Option<RegistryProtocol>,
    pub(crate) membership: Membership,
    pub(crate) detector: Option<Protocol>,
    local: LocalNode,
    pub(crate) rules: Rules,
    /// Hosts with a connection.
    pub(crate) connections: BTreeSet<usize>,
    pub(crate) cancelled: BTreeSet<OperationId>,
    /// True time of the next planned call of [`Membership::handle_timeout`].
    pub(crate) due: Option<Duration>,
}

/// Packet of the failure detector.
#[derive(Debug)]
pub(crate) enum Probe {
    Datagram(Endpoint, Vec<u8>),
    Connect(SocketAddr, NodeId),
}

/// Event that tests look at.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// True time.
    pub at: Duration,
    /// Host whose daemon published the event.
    pub host: usize,
    /// `node_down` or `node_left`.
    pub kind: EventKind,
    /// Node that is down or has left.
    pub node: NodeName,
}

fn topology(name: &str) -> TopologyName {
    // The name is valid.
    TopologyName::try_new(name).unwrap_or_else(|err| unreachable!("{err}"))
}

impl Daemon {
    /// Starts the daemon of a node. `saved` is empty if the daemon has no saved state.
    pub(crate) fn new(options: &Options, local: LocalNode, saved: Snapshot, seed: u64, now: Now) -> Self {
        let membership = MembershipOptions {
            local: node(&local),
            seed,
            revision: saved.revision,
            members: saved.members.clone(),
            is_isolated: saved.is_isolated,
        };
        let mut daemon = Self {
            gossip: (!options.omits_gossip && !options.has_seeds())
                .then(|| GossipProtocol::new(GOSSIP, &options.config, seed, now)),
            registry: options
                .registers
                .then(|| RegistryProtocol::new(REGISTRY_INTERVAL, REGISTRY_TIMEOUT, now.instant)),
            membership: Membership::new(membership, now),
            detector: options.detects.then(|| detector(seed, now.instant)),
            local,
            rules: Rules::new(saved, now.instant),
            connections: BTreeSet::new(),
            cancelled: BTreeSet::new(),
            due: None,
        };
        daemon.configure_discovery(options, now.instant);
        if options.connects {
            daemon.membership.add_connector(ConnectorSpec {
                id: TCP,
                name: "tcp".into(),
                uses_addresses: true,
                disconnects_dead_nodes: false,
                keeps_unreachable: false,
                ends_with_node: false,
                is_erlang: false,
                uses_attributes: Vec::new(),
                connections_persist: false,
                dials_max: 3,
                deadline: Duration::from_secs(2),
                retry: Backoff { first: Duration::from_millis(500), cap: Duration::from_secs(5) },
                list_interval: None,
            });
        }
        let connector = options.connects.then_some(TCP);
        let topologies =
            [(GOSSIP, !options.omits_gossip), (LIST, options.polls), (REGISTRY, options.registers)];
        for (name, _) in topologies.into_iter().filter(|(_, is_used)| *is_used) {
            let spec = TopologySpec {
                connector,
                has_heartbeats: name != LIST,
                has_seeds: name == GOSSIP && options.has_seeds(),
                uses_failure_detector: !options.only_answers && options.detects,
                ..TopologySpec::new(topology(name))
            };
            daemon.membership.add_topology(spec, now);
        }
        daemon.membership.set_missing_is_leaving(&topology(LIST), options.missing_is_leaving, now);
        daemon.membership.restore([], false, now);
        if let Some(detector) = &mut daemon.detector {
            detector.follow_all(&daemon.membership, now.instant);
        }
        daemon.membership.handle_connector(TCP, ConnectorInput::Started, now);
        for name in [LIST, REGISTRY] {
            daemon.membership.strategy_started(&topology(name), now);
        }
        daemon.start_gossip(options, now);
        daemon.publish_local(now);
        daemon
    }

    /// Replaces the strategies that announce the node, as a change of their options does.
    pub(crate) fn reload(&mut self, options: &Options, seed: u64, now: Now) {
        for name in [GOSSIP, REGISTRY].map(topology) {
            self.membership.replace_source(&name, now);
            self.membership.strategy_stopped(&name, now);
        }
        self.gossip = self.gossip.take().map(|_| GossipProtocol::new(GOSSIP, &options.config, seed, now));
        self.registry = self
            .registry
            .take()
            .map(|_| RegistryProtocol::new(REGISTRY_INTERVAL, REGISTRY_TIMEOUT, now.instant));
        self.membership.strategy_started(&topology(REGISTRY), now);
        self.configure_discovery(options, now.instant);
        self.start_gossip(options, now);
        self.publish_local(now);
        if let Some(detector) = &mut self.detector {
            detector.follow_all(&self.membership, now.instant);
        }
    }

    /// Applies the seeds and `allow`.
    pub(crate) fn configure_discovery(&mut self, options: &Options, now: Instant) {
        let Some(detector) = &mut self.detector else { return };
        if options.omits_gossip {
            return;
        }

        let gossip = DiscoveryOptions {
            has_seeds: options.has_seeds(),
            learns: !options.only_answers,
            allow: cluster_core::Allow::try_new(options.allow.as_deref()).unwrap_or_default(),
            ..DiscoveryOptions::default()
        };
        detector.configure([(topology(GOSSIP), gossip)].into(), now);
        let is_ready = |seed| options.unready_seeds.iter().flatten().all(|unready| unready != seed);
        let seed =
            |text| Seed { ip: String::as_str(text).parse().ok(), port: None, is_ready: is_ready(text) };
        let seeds = options.seeds.iter().map(seed).collect();
        detector.set_seeds(&topology(GOSSIP), seeds, options.unready_seeds.is_some(), now);
    }

    fn start_gossip(&mut self, options: &Options, now: Now) {
        if options.omits_gossip {
            return;
        }
        if let Some(gossip) = &mut self.gossip {
            gossip.set_protection(options.protection(), now.instant);
        }
        self.membership.strategy_started(&topology(GOSSIP), now);
        let first = View::partial([]).with_ttl(options.config.heartbeat_timeout.get());
        self.report(GOSSIP, Report::Reset(first), now);
    }

    /// Handles an answer of the source, or a failed request.
    pub(crate) fn handle_answer(&mut self, answer: Option<Vec<Node>>, now: Now) {
        let health = if answer.is_some() { Health::Running } else { Health::Degraded };
        if let Some(nodes) = answer {
            self.rules.handle_answer(&nodes, now.instant);
            self.report(LIST, Report::Reset(View::complete(nodes)), now);
        }
        self.membership.set_health(&topology(LIST), health, None, now);
    }

    /// Sets the local node, if it has changed.
    pub(crate) fn set_local(&mut self, local: LocalNode, now: Now) {
        let local = local.with_monitored(self.membership.is_monitored());
        if self.local != local {
            self.local = local;
            self.publish_local(now);
        }
    }

    fn publish_local(&mut self, now: Now) {
        let Some(node) = node(&self.local) else { return };
        if let Some(gossip) = &mut self.gossip {
            let mut local = self.local.clone();
            local.detector_port = self.detector.is_some().then_some(DETECTOR_PORT);
            if is_watcher(&node) {
                local.name = None;
            }
            gossip.set_local(local, now.instant);
        }
        if let Some(registry) = &mut self.registry {
            registry.handle_local(Some(node.clone()), now.instant);
        }
        match node.failure() {
            Some(failure) => self.membership.set_absent(failure.into(), Some(failure), now),
            None => self.membership.set_present(now),
        }
        self.membership.set_local(node.clone(), now);
        if let Some(detector) = &mut self.detector {
            let local =
                if is_watcher(&node) { Description::of_watcher() } else { Description::new(node, true) };
            detector.set_local(local, now.instant);
        }
    }

    fn report(&mut self, name: &'static str, report: Report, now: Now) {
        if let Report::Apply(changes) = &report {
            self.rules.handle_heartbeats(name, changes, now.instant);
        }
        if let Some(detector) = &mut self.detector {
            detector.handle_report(&topology(name), &report, now.instant);
        }
        let refused = self.membership.handle_report(&topology(name), report, now);
        assert_eq!(refused, Ok(0), "the membership accepts every report");
    }

    pub(crate) fn handle_connector(&mut self, input: ConnectorInput, now: Now) {
        self.rules.handle_connector();
        self.membership.handle_connector(TCP, input, now);
    }

    pub(crate) fn handle_connection(&mut self, node: NodeName, state: Result<(), Reason>, now: Now) {
        self.handle_connector(ConnectorInput::Changed { generation: 1, node, state }, now);
    }

    /// Does what is due. Returns the datagrams to send, the work for the connector, and the events.
    pub(crate) fn follow(&mut self, now: Now) -> (Vec<Vec<u8>>, Vec<Effect>, Vec<Event>) {
        if let Some(changes) = self.gossip.as_mut().and_then(|gossip| gossip.poll_changes(now.instant)) {
            self.report(GOSSIP, Report::Apply(changes), now);
        }
        while let Some(report) = self.registry.as_mut().and_then(|registry| registry.poll_report(now.instant))
        {
            self.report(REGISTRY, report, now);
        }
        let datagrams = self.gossip.as_mut().map(|gossip| gossip.poll_transmit(now)).unwrap_or_default();
        let events = self.membership.take_events();
        self.rules.check(&events, now.instant);
        if let Some(detector) = &mut self.detector {
            detector.follow(&events, &self.membership.snapshot(), &self.membership, now.instant);
            for name in self.membership.take_confirmations() {
                detector.confirm(&name, now.instant);
            }
        }
        (datagrams, self.membership.take_effects(), events)
    }

    /// Passes the findings of the failure detector to the membership. Returns its packets.
    pub(crate) fn follow_detector(&mut self, now: Now) -> Vec<Probe> {
        let Some(detector) = &mut self.detector else { return Vec::new() };
        detector.advance(now.instant);

        while let Some(finding) = detector.poll_finding() {
            match &finding {
                Finding::Observed(name, observation, _) => {
                    self.rules.handle_observation(name, observation, now.instant);
                }
                Finding::Seeds(_, SeedEvent::Excluded(..)) | Finding::Forgotten(_) => {
                    self.rules.handle_exclusion();
                }
                Finding::Seeds(..) | Finding::Heard(..) | Finding::Misnamed(..) => {}
            }
            detector.apply(finding, &mut self.membership, now);
        }
        take_probes(detector, now.instant)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let detector = self.detector.as_ref().map(Protocol::poll_timeout);
        let gossip = self.gossip.as_ref().map(GossipProtocol::poll_timeout);
        let registry = self.registry.as_ref().map(RegistryProtocol::poll_timeout);
        [gossip, registry, self.membership.poll_timeout(), detector].into_iter().flatten().min()
    }

    /// Checks that the events lead to the members.
    pub(crate) fn check_events(&self) {
        self.rules.check_members(&self.membership.snapshot());
    }
}

fn detector(seed: u64, now: Instant) -> Protocol {
    let options =
        cluster_detector::Options { timeout: Duration::from_millis(800), port: DETECTOR_PORT, seed };
    let mut detector = Protocol::new(options, Sessions::new("shop", DETECTOR_PORT, seed), None, now);
    detector.set_secrets(&["secret"]);
    detector
}

/// Returns the packets that a failure detector has to send.
pub(crate) fn take_probes(detector: &mut Protocol, now: Instant) -> Vec<Probe> {
    // There is no name server, so only IP addresses resolve.
    while let Some(lookup) = detector.poll_lookup() {
        let addresses = lookup.hosts.iter().filter_map(|host| host.parse().ok()).collect();
        detector.handle_lookup(&lookup, addresses, now);
    }

    let mut probes = Vec::new();
    while let Some(action) = detector.poll_action() {
        if let Action::TestPort(id, to) = action {
            probes.push(Probe::Connect(to, id));
        }
    }
    let transmits = iter::from_fn(|| detector.poll_transmit(now));
    probes.extend(transmits.map(|transmit| Probe::Datagram(transmit.to, transmit.datagram)));
    probes
}

/// Whether a host stands for a daemon without a node. Only the simulation knows its name.
fn is_watcher(node: &Node) -> bool {
    node.name().host() == "nohost"
}

fn node(local: &LocalNode) -> Option<Node> {
    Some(local.description()?.with_incarnation(local.incarnation))
}
