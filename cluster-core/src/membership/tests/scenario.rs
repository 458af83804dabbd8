//! A daemon in virtual time. The test is the source of its topology `t`, and decides which nodes accept
//! connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    time::{Duration, Instant, UNIX_EPOCH},
};

use cluster_types::{
    Allow, Backoff, Completeness, Health, Node, NodeName, Now, ReasonCode, Report, TopologyName, View,
};

use super::{
    super::{
        ConnectionLifetime, ConnectorId, ConnectorInput, ConnectorSpec, Effect, Membership,
        MembershipOptions, Outcome, TopologyMode, TopologySpec,
    },
    script::{self, name, node, nodes, short},
};
use crate::{
    discovery::{SeedEvent, SeedStatus},
    log::event::{Event, EventKind},
    members::member::MemberState,
    membership::observation::{Liveness, Observation},
};

pub(super) const CONNECTOR: ConnectorId = ConnectorId(1);
/// Heartbeats that a node sends within this time keep it alive.
pub(super) const TTL: Duration = Duration::from_secs(30);

const DEAD: &str = "its machine is dead";

/// How the topology connects its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Connect {
    None,
    Tcp,
    /// Connections belong to a BEAM node, and outlive the daemon.
    Beam,
    /// The connector connects by the attribute `zone`.
    Keyed,
    /// Commands make connections that outlive the daemon, and never time out.
    Exec,
}

pub(super) struct Scenario {
    pub(super) membership: Membership,
    pub(super) events: Vec<Event>,
    /// Nodes that accept connections, and those of them that close each one after 100 ms.
    reachable: BTreeSet<String>,
    closing: BTreeSet<String>,
    /// Nodes whose machines are dead, although their connections are still open.
    pub(super) dead: BTreeSet<String>,
    /// The nodes that the connector was asked to connect.
    pub(super) dialled: Vec<Node>,
    /// Nodes that the connector refuses to disconnect while they run.
    pub(super) kept: BTreeSet<String>,
    /// The nodes that the connector was asked to disconnect.
    pub(super) disconnected: Vec<String>,
    /// The error with which each of these requests fails.
    pub(super) disconnect_error: Option<&'static str>,
    inputs: BTreeMap<(Duration, usize), ConnectorInput>,
    connect: Connect,
    has_heartbeats: bool,
    has_detector: bool,
    /// Networks of the learned members, if the topology has seeds.
    seeds: Option<Allow>,
    is_missing_leaving: bool,
    /// Nodes that send a heartbeat each second.
    heartbeats: String,
    /// Last answer of each node to the failure detector, which it repeats on request.
    answers: BTreeMap<NodeName, Node>,
    begin: Instant,
    passed: Duration,
    /// Difference between the clock and the time that has passed.
    clock: Duration,
    scheduled: usize,
}

pub(super) fn topology() -> TopologyName {
    TopologyName::try_new("t").unwrap()
}

impl Scenario {
    #[expect(clippy::disallowed_methods, reason = "the first instant has to come from a clock")]
    pub(super) fn new(connect: Connect) -> Self {
        let begin = Instant::now();
        let options = MembershipOptions { local: Some(node("me")), seed: 7, ..MembershipOptions::default() };
        let membership = Membership::new(options, Now { instant: begin, wall: UNIX_EPOCH });
        let mut scenario = Self {
            membership,
            events: Vec::new(),
            answers: BTreeMap::new(),
            reachable: BTreeSet::new(),
            closing: BTreeSet::new(),
            dead: BTreeSet::new(),
            kept: BTreeSet::new(),
            dialled: Vec::new(),
            disconnected: Vec::new(),
            disconnect_error: None,
            inputs: BTreeMap::new(),
            connect,
            has_heartbeats: false,
            has_detector: false,
            seeds: None,
            is_missing_leaving: false,
            heartbeats: String::new(),
            begin,
            passed: Duration::ZERO,
            clock: Duration::ZERO,
            scheduled: 0,
        };
        scenario.configure();
        scenario
    }

    fn configure(&mut self) {
        if self.connect != Connect::None {
            self.membership.add_connector(ConnectorSpec {
                id: CONNECTOR,
                name: "connector".into(),
                uses_addresses: self.connect == Connect::Tcp,
                connections_persist: matches!(self.connect, Connect::Beam | Connect::Exec),
                lifetime: if self.connect == Connect::Beam {
                    ConnectionLifetime::Member
                } else {
                    ConnectionLifetime::Machine
                },
                is_erlang: self.connect == Connect::Beam,
                disconnects_dead_nodes: self.connect == Connect::Beam,
                uses_attributes: Vec::from_iter((self.connect == Connect::Keyed).then(|| "zone".to_owned())),
                dials_max: 16,
                deadline: Duration::from_secs(5),
                retry: Backoff::CONNECT,
                list_interval: None,
            });
        }
        self.membership.add_topology(self.spec(2_000), self.now());
        self.membership.set_missing_is_leaving(&topology(), self.is_missing_leaving, self.now());
    }

    /// Starts the connector and the strategy.
    pub(super) fn run(&mut self) {
        let now = self.now();
        if self.connect != Connect::None {
            self.membership.handle_connector(CONNECTOR, ConnectorInput::Started, now);
        }
        self.membership.strategy_started(&topology(), now);
        self.follow();
    }

    /// Creates a scenario whose source has listed these nodes, which are up.
    pub(super) fn with(connect: Connect, list: &str) -> Self {
        let mut scenario = Self::new(connect);
        scenario.run();
        scenario.accept(list);
        scenario.list(list);
        scenario.wait(60);
        scenario.check_up(list);
        scenario.events.clear();
        scenario
    }

    /// Creates a scenario in which these nodes send heartbeats, and are up.
    pub(super) fn with_heartbeats(connect: Connect, beating: &str) -> Self {
        let mut scenario = Self::new(connect);
        scenario.run();
        scenario.accept(beating);
        scenario.listen();
        scenario.beat(beating);
        scenario.wait(60);
        scenario.check_up(beating);
        scenario.events.clear();
        scenario
    }

    /// Creates a scenario whose nodes are up, and answer the failure detector.
    pub(super) fn with_detector(connect: Connect, has_heartbeats: bool, nodes: &str) -> Self {
        let mut scenario = if has_heartbeats { Self::with_heartbeats } else { Self::with }(connect, nodes);
        scenario.use_detector(true);
        scenario.answer_probes(nodes);
        scenario.check_up(nodes);
        assert!(scenario.events.iter().all(|event| event.kind == EventKind::NodeUpdated));
        scenario.events.clear();
        scenario
    }

    /// Creates a scenario whose topology has seeds, and has learned nothing yet.
    pub(super) fn with_seeds(allow: Allow) -> Self {
        Self::with_seeds_and_connector(allow, Connect::None)
    }

    pub(super) fn with_seeds_and_connector(allow: Allow, connect: Connect) -> Self {
        let mut scenario = Self::new(connect);
        (scenario.seeds, scenario.has_detector) = (Some(allow), true);
        scenario.run();
        scenario.listen();
        scenario.listened();
        scenario
    }

    /// The failure detector has a result about a node that another daemon has named.
    pub(super) fn observe_candidate(&mut self, name: &NodeName, observation: Observation) {
        self.membership.handle_candidate(name, observation, &[topology()], self.now());
        self.follow();
    }

    /// These nodes were named by another daemon, and answer the failure detector.
    pub(super) fn learn(&mut self, described: &str) {
        for node in described.split_whitespace().map(node) {
            self.observe_candidate(&node.name().clone(), Observation::Alive(node));
        }
    }

    /// A seed answers, or none does.
    pub(super) fn set_seeds(&mut self, result: Result<(), &str>) {
        let problem = result.err().map(Into::into);
        let status = SeedStatus { problem, has_joined: result.is_ok(), awaits_peer: result.is_err() };
        let event = SeedEvent::Status(status);
        self.membership.handle_seed_event(&topology(), event, self.now());
        self.follow();
    }

    pub(super) fn forget(&mut self, forgotten: &str) {
        self.membership.forget(node(forgotten).name(), self.now());
        self.follow();
    }

    pub(super) fn limit(&mut self, members_max: usize) {
        self.membership.change_topology(self.spec(members_max), self.now());
    }

    /// A reload sets `prune.leaving`.
    pub(super) fn set_missing_is_leaving(&mut self, is_leaving: bool) {
        self.is_missing_leaving = is_leaving;
        self.membership.set_missing_is_leaving(&topology(), is_leaving, self.now());
        self.follow();
    }

    /// A reload sets `prune = "never"`.
    pub(super) fn never_prune(&mut self) {
        let mut spec = self.spec(2_000);
        spec.prune.never = true;
        self.membership.change_topology(spec, self.now());
    }

    /// The strategy says that an empty part is normal.
    pub(super) fn allow_empty_parts(&mut self) {
        let spec = TopologySpec { parts_may_be_empty: true, ..self.spec(2_000) };
        self.membership.change_topology(spec, self.now());
    }

    /// A reload sets `prune.after`.
    pub(super) fn prune_after(&mut self, seconds: u64) {
        let mut spec = self.spec(2_000);
        spec.prune.after = Duration::from_secs(seconds);
        self.membership.change_topology(spec, self.now());
    }

    /// Whether the connector has a connection to a node, which need not be a member.
    pub(super) fn is_connected(&self, node: &str) -> bool {
        let connection = self.membership.connectors[&CONNECTOR].connections().get(&name(node));
        connection.is_some_and(|it| it.reachability() == crate::connections::Reachability::Up)
    }

    pub(super) fn local_state(&self) -> &'static str {
        self.membership.snapshot().members["me@h"].state.as_str()
    }

    /// A reload sets whether the topology uses the failure detector.
    pub(super) fn use_detector(&mut self, has_detector: bool) {
        self.has_detector = has_detector;
        self.limit(2_000);
        self.follow();
    }

    /// A reload replaces the strategy by one that lists its nodes, or by one with heartbeats.
    pub(super) fn replace_strategy(&mut self, has_heartbeats: bool) {
        self.has_heartbeats = has_heartbeats;
        self.heartbeats.clear();
        self.limit(2_000);
        self.membership.replace_source(&topology(), self.now());
        self.membership.strategy_stopped(&topology(), self.now());
        self.membership.strategy_started(&topology(), self.now());
        self.follow();
    }

    fn spec(&self, members_max: usize) -> TopologySpec {
        let connector = (self.connect != Connect::None).then_some(CONNECTOR);
        TopologySpec {
            connector,
            mode: if self.seeds.is_some() { TopologyMode::Seeds } else { script::mode(self.has_heartbeats) },
            uses_failure_detector: self.has_detector,
            allow: self.seeds.clone().unwrap_or_default(),
            members_max,
            ..TopologySpec::new(topology())
        }
    }

    /// The daemon restarts. It keeps its members, and the connections of a BEAM node.
    pub(super) fn restart(&mut self) {
        let before = self.membership.snapshot();
        let options = MembershipOptions {
            revision: before.revision,
            members: before.members,
            is_isolated: before.is_isolated,
            local: Some(node("me")),
            seed: 8,
        };
        self.membership = Membership::new(options, self.now());
        self.inputs.clear();
        self.configure();
        self.membership.restore([&topology()], self.now());
        self.run();
    }

    /// The daemon restarts with a configuration that has no failure detector.
    pub(super) fn restart_without_detector(&mut self) {
        self.has_detector = false;
        self.restart();
    }

    /// The daemon restarts, and does not know its members.
    pub(super) fn restart_without_state(&mut self) {
        let Self { reachable, begin, passed, .. } = std::mem::replace(self, Self::new(self.connect));
        (self.reachable, self.begin, self.passed) = (reachable, begin, passed);
        self.run();
    }

    pub(super) fn now(&self) -> Now {
        Now { instant: self.begin + self.passed, wall: UNIX_EPOCH + self.clock + self.passed }
    }

    // The nodes

    /// The local node has this name and description from now on.
    pub(super) fn set_local(&mut self, local: &str) {
        self.membership.set_local(node(local), self.now());
        self.follow();
    }

    /// These nodes accept connections from now on.
    pub(super) fn accept(&mut self, nodes: &str) {
        self.reachable.extend(nodes.split_whitespace().map(|text| short(node(text).name()).to_owned()));
    }

    /// These nodes have crashed: their connections end.
    pub(super) fn crash(&mut self, nodes: &str) {
        for text in nodes.split_whitespace() {
            self.reachable.remove(text);
            self.report_connection(text, Err("the connection was closed".into()));
        }
    }

    /// These nodes' machines stop responding, which closes no connection. The failure detector reports them.
    pub(super) fn cut_off(&mut self, nodes: &str) {
        for node in nodes.split_whitespace().map(node) {
            self.reachable.remove(short(node.name()));
        }
        self.declare(nodes, Liveness::Unreachable);
    }

    /// These nodes accept each connection and close it.
    pub(super) fn close_connections(&mut self, nodes: &str) {
        self.closing.extend(nodes.split_whitespace().map(str::to_owned));
        for node in nodes.split_whitespace() {
            self.report_connection(node, Err("the connection was closed".into()));
        }
    }

    pub(super) fn report_connection(&mut self, node: &str, state: Result<(), cluster_types::Reason>) {
        if self.connect != Connect::None {
            let input = ConnectorInput::Changed { generation: 1, node: name(node), state };
            self.membership.handle_connector(CONNECTOR, input, self.now());
            self.follow();
        }
    }

    /// These nodes, and no others, send heartbeats from now on.
    pub(super) fn beat(&mut self, nodes: &str) {
        nodes.clone_into(&mut self.heartbeats);
        self.send_heartbeats();
    }

    fn send_heartbeats(&mut self) {
        if !self.heartbeats.is_empty() {
            let upserts = nodes(&self.heartbeats);
            self.report(Report::Apply(script::changes(upserts, nodes("")).with_ttl(TTL)));
        }
    }

    /// These nodes answer the failure detector, with these descriptions.
    pub(super) fn answer_probes(&mut self, described: &str) {
        for node in described.split_whitespace().map(node) {
            self.answers.insert(node.name().clone(), node.clone());
            self.membership.handle_observation(&node.name().clone(), Observation::Alive(node), self.now());
        }
        self.follow();
    }

    /// The failure detector reports that these starts of nodes do not answer.
    pub(super) fn declare(&mut self, nodes: &str, liveness: Liveness) {
        for node in nodes.split_whitespace().map(node) {
            let dead = Observation::Dead { liveness, incarnation: node.incarnation() };
            let observation = if liveness.is_dead() { dead } else { Observation::Unanswered };
            self.membership.handle_observation(node.name(), observation, self.now());
        }
        self.follow();
    }

    // The source

    pub(super) fn report(&mut self, report: Report) {
        assert_eq!(
            self.membership.handle_report(&topology(), report, self.now()),
            Ok(0),
            "nodes are refused"
        );
        self.follow();
    }

    /// The source answers with a complete list.
    pub(super) fn list(&mut self, list: &str) {
        self.report(Report::Reset(script::view(Completeness::Complete, list)));
    }

    /// The source answers with a selection of its nodes.
    pub(super) fn list_some(&mut self, list: &str) {
        self.report(Report::Reset(script::view(Completeness::Partial, list)));
    }

    /// A reload replaces the topology by one with another name. The old one is removed when the new source
    /// has answered.
    pub(super) fn rename_topology(&mut self, name: &str, list: &str) {
        let (name, now) = (TopologyName::try_new(name).unwrap(), self.now());
        self.membership.add_topology(TopologySpec { name: name.clone(), ..self.spec(2_000) }, now);
        self.membership.strategy_started(&name, now);
        self.membership.strategy_stopped(&topology(), now);
        let list = Report::Reset(script::view(Completeness::Complete, list));
        self.membership.handle_report(&name, list, now).unwrap();
        self.membership.remove_topology(&topology(), now);
        self.follow();
    }

    /// A reload adds a topology with `prune.leaving`, whose source answers with this list.
    pub(super) fn add_service(&mut self, name: &str, list: &str) {
        let name = TopologyName::try_new(name).unwrap();
        let now = self.now();
        self.membership.add_topology(
            TopologySpec { name: name.clone(), mode: script::mode(self.has_heartbeats), ..self.spec(2_000) },
            now,
        );
        self.membership.set_missing_is_leaving(&name, true, now);
        self.membership.strategy_started(&name, now);
        let list = Report::Reset(script::view(Completeness::Complete, list));
        self.membership.handle_report(&name, list, now).unwrap();
        self.follow();
    }

    /// A reload adds a second topology, in which these nodes have sent a heartbeat that doesn't expire.
    pub(super) fn add_gossip(&mut self, beating: &str) {
        let name = TopologyName::try_new("gossip").unwrap();
        let now = self.now();
        let spec = TopologySpec { name: name.clone(), mode: TopologyMode::Heartbeats, ..self.spec(2_000) };
        self.membership.add_topology(spec, now);
        self.membership.strategy_started(&name, now);
        let heartbeats = Report::Reset(script::view(Completeness::Partial, beating));
        self.membership.handle_report(&name, heartbeats, now).unwrap();
        self.follow();
    }

    /// A part of the source answers with a complete list.
    pub(super) fn list_part(&mut self, part: &str, list: &str) {
        self.report(Report::Reset(script::view(Completeness::Complete, list).of_part(part)));
    }

    /// A part of the source has not answered yet.
    pub(super) fn announce_part(&mut self, part: &str) {
        self.report(Report::Reset(View::partial([]).of_part(part)));
    }

    /// A source of heartbeats starts.
    pub(super) fn listen(&mut self) {
        self.has_heartbeats = true;
        self.limit(2_000);
        self.report(Report::Reset(View::partial([]).with_ttl(TTL)));
    }

    /// These nodes send a leave message.
    pub(super) fn leave(&mut self, leaving: &str) {
        self.report(Report::Apply(script::changes(nodes(""), nodes(leaving))));
    }

    /// A source of heartbeats has listened for one interval.
    pub(super) fn listened(&mut self) {
        self.membership.set_health(&topology(), Health::Running, None, self.now());
        self.follow();
    }

    pub(super) fn restart_strategy(&mut self) {
        self.membership.strategy_stopped(&topology(), self.now());
        self.membership.strategy_started(&topology(), self.now());
        self.follow();
    }

    /// The source fails.
    pub(super) fn fail(&mut self, reason: &str) {
        self.membership.set_failing(&topology(), true, self.now());
        self.membership.set_health(&topology(), Health::Degraded, Some(reason.into()), self.now());
        self.follow();
    }

    // Time

    pub(super) fn wait(&mut self, seconds: u64) {
        self.wait_ms(seconds * 1_000);
    }

    pub(super) fn wait_ms(&mut self, millis: u64) {
        let end = self.passed + Duration::from_millis(millis);
        loop {
            let timeout = self.membership.poll_timeout().map(|due| due.saturating_duration_since(self.begin));
            let input = self.inputs.first_key_value().map(|((at, _), _)| *at);
            let beat = (!self.heartbeats.is_empty()).then(|| Duration::from_secs(self.passed.as_secs() + 1));
            let Some(next) = [timeout, input, beat].into_iter().flatten().min().filter(|next| *next <= end)
            else {
                break;
            };
            self.passed = next.max(self.passed);
            if Some(next) == beat {
                self.send_heartbeats();
            } else if Some(next) == input {
                let (_, input) = self.inputs.pop_first().unwrap();
                self.membership.handle_connector(CONNECTOR, input, self.now());
            } else {
                self.membership.handle_timeout(self.now());
            }
            self.follow();
        }
        self.passed = end;
    }

    /// The clock is set, or the machine was suspended. No time passes for the daemon.
    pub(super) fn set_clock(&mut self, clock: Duration) {
        self.clock = clock;
    }

    /// The daemon does nothing for this time.
    pub(super) fn freeze(&mut self, seconds: u64) {
        self.passed += Duration::from_secs(seconds);
    }

    // Outputs

    pub(super) fn follow(&mut self) {
        for name in self.membership.take_confirmations() {
            self.membership.handle_observation(
                &name,
                Observation::Alive(self.answers[&name].clone()),
                self.now(),
            );
        }
        for effect in self.membership.take_effects() {
            match effect {
                Effect::Connect { operation, node, .. } => {
                    self.answer(operation, short(node.name()));
                    self.dialled.push(node);
                }
                Effect::Disconnect { operation, node, only_if_dead: true, .. } => {
                    self.check_machine(operation, node);
                }
                Effect::Disconnect { operation, node, .. } => {
                    self.disconnected.push(short(&node).to_owned());
                    let outcome = match self.disconnect_error {
                        Some(error) => Outcome::Failed(error.into()),
                        None if self.kept.contains(short(&node)) => Outcome::Retained("global".into()),
                        None => Outcome::Done,
                    };
                    self.schedule(1, ConnectorInput::Completed { operation, outcome });
                }
                Effect::Cancel { operation, .. } => {
                    let is_answer = |input: &ConnectorInput| matches!(input, ConnectorInput::Completed { operation: answered, .. } if *answered == operation);
                    let at = self.inputs.iter().find(|(_, input)| is_answer(input)).map(|((at, _), _)| *at);
                    // A check that is cancelled closes nothing.
                    let is_closing = |input: &ConnectorInput| matches!(input, ConnectorInput::Changed { state: Err(reason), .. } if reason.message() == DEAD);
                    self.inputs.retain(|(due, _), input| {
                        !(is_answer(input) || (Some(*due) == at && is_closing(input)))
                    });
                }
                Effect::List { .. } => panic!("no lists are requested"),
            }
        }
        self.events.extend(self.membership.take_events());
        for (name, topology) in &self.membership.topologies {
            assert_eq!(self.membership.statuses[name].missing, topology.missing(), "the status is outdated");
            assert!(topology.names().all(|node| self.membership.reporters.of(node).contains(name)));
        }
    }

    /// A BEAM node closes a connection once the machine hasn't answered for 1.5 s.
    fn check_machine(&mut self, operation: super::super::OperationId, node: NodeName) {
        let is_dead = self.dead.contains(short(&node));
        let millis = if is_dead { 1_500 } else { 1 };
        if is_dead {
            self.schedule(millis, ConnectorInput::Changed { generation: 1, node, state: Err(DEAD.into()) });
        }
        self.schedule(millis, ConnectorInput::Completed { operation, outcome: Outcome::Done });
    }

    /// An unreachable node does not answer at all.
    fn answer(&mut self, operation: super::super::OperationId, node: &str) {
        if !self.reachable.contains(node) {
            let outcome = Outcome::Failed("no answer".into());
            return self.schedule(5_000, ConnectorInput::Completed { operation, outcome });
        }
        self.schedule(10, ConnectorInput::Completed { operation, outcome: Outcome::Done });
        if self.closing.contains(node) {
            let state = Err("the connection was closed".into());
            self.schedule(110, ConnectorInput::Changed { generation: 1, node: name(node), state });
        }
    }

    fn schedule(&mut self, millis: u64, input: ConnectorInput) {
        self.scheduled += 1;
        self.inputs.insert((self.passed + Duration::from_millis(millis), self.scheduled), input);
    }

    /// Returns the members other than the local node, with their state unless it is `up`.
    pub(super) fn members(&self) -> String {
        let mut text = String::new();
        for member in self.membership.snapshot().members.values().filter(|member| !member.is_self) {
            let separator = if text.is_empty() { "" } else { " " };
            write!(text, "{separator}{}", short(&member.name)).unwrap();
            if member.state != MemberState::Up {
                write!(text, ":{}", member.state).unwrap();
            }
        }
        text
    }

    /// Returns the code of the reason of a member.
    pub(super) fn code(&self, node: &str) -> Option<ReasonCode> {
        self.membership.snapshot().members[&name(node)].reason.as_ref()?.code()
    }

    /// Returns the first address of a member.
    pub(super) fn address(&self, node: &str) -> String {
        self.membership.snapshot().members[&name(node)].addresses[0].clone()
    }

    #[track_caller]
    pub(super) fn check(&self, expected: &str) {
        assert_eq!(self.members(), expected, "after {:?}", self.passed);
    }

    /// Checks that the members are these nodes, and that all are up.
    #[track_caller]
    fn check_up(&self, list: &str) {
        let mut names: Vec<_> =
            list.split_whitespace().map(|text| short(node(text).name()).to_owned()).collect();
        names.sort_unstable();
        self.check(&names.join(" "));
    }

    /// Checks that there was no event about a node.
    #[track_caller]
    pub(super) fn check_no_events(&self) {
        let events: Vec<_> = self.events.iter().filter(|event| event.node.is_some()).collect();
        assert!(events.is_empty(), "{events:#?}");
    }

    pub(super) fn count(&self, kind: EventKind, node: &str) -> usize {
        let name = name(node);
        self.events.iter().filter(|event| event.kind == kind && event.node.as_ref() == Some(&name)).count()
    }

    #[track_caller]
    pub(super) fn check_health(&self, expected: Health) {
        let status = &self.membership.snapshot().topologies[&topology()];
        assert_eq!(status.health, expected, "{:?}", status.reason);
    }
}
