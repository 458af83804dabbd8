//! Runs scripts in virtual time with simulated connectors. It writes a log of the events and effects, and
//! checks after each step the rules that must always hold.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Write as _,
    sync::Arc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use cluster_types::{Backoff, Completeness, Health, NodeName, Now, Reason, Report, TopologyName};
use imbl::OrdMap;

use super::{
    super::{
        ConnectionLifetime, ConnectorId, ConnectorInput, ConnectorSpec, Effect, Membership,
        MembershipOptions, OperationId, PrunePolicy, TopologySpec,
    },
    rules,
    script::{self, ERL, Op, TCP, name, node, nodes, short},
};
use crate::{
    diagnosis::explanation::{ConnectionDetails, ReportDetails},
    log::event::{Event, EventKind},
    members::member::Member,
    members::snapshot::Snapshot,
    members::topology_status::TopologyStatus,
};

/// Maximum number of members of a topology in a script.
pub(super) const MEMBERS_MAX: usize = 12;
/// Maximum number of operations that a connector of a script runs at the same time.
const DIALS_MAX: usize = 2;

pub(super) type Members = OrdMap<NodeName, Arc<Member>>;

fn by_name(snapshot: &Snapshot) -> Members {
    snapshot.members.values().map(|member| (member.name.clone(), Arc::clone(member))).collect()
}

/// A simulated connector.
#[derive(Debug, Default)]
pub(super) struct FakeConnector {
    in_flight: BTreeMap<OperationId, (NodeName, bool)>,
    /// Last operation for each node, and whether it was an attempt to connect.
    last: BTreeMap<NodeName, (OperationId, bool)>,
    list_request: Option<OperationId>,
    answer: Option<Result<(), &'static str>>,
    /// Nodes that are really connected.
    connected: BTreeSet<NodeName>,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) membership: Membership,
    pub(super) output: String,
    pub(super) events: Vec<Event>,
    /// Snapshots after each step.
    pub(super) snapshots: Vec<Snapshot>,
    /// Number of calls of `handle_timeout`.
    pub(super) timeouts: usize,
    begin: Instant,
    now: Instant,
    replayed: Members,
    replayed_topologies: BTreeMap<TopologyName, Arc<TopologyStatus>>,
    revision: u64,
    fakes: BTreeMap<ConnectorId, FakeConnector>,
    /// Results of operations that are delivered after the current step.
    answers: VecDeque<(ConnectorId, ConnectorInput)>,
}

impl World {
    #[expect(
        clippy::disallowed_methods,
        reason = "there is no other way to create an Instant; the clock is read only here"
    )]
    pub(super) fn new() -> Self {
        let begin = Instant::now();
        let local = Some(node("me"));
        let options = MembershipOptions { local, revision: 100, seed: 7, ..MembershipOptions::default() };
        let mut world = Self {
            membership: Membership::new(options, clock(begin, begin)),
            output: String::new(),
            events: Vec::new(),
            snapshots: Vec::new(),
            timeouts: 0,
            begin,
            now: begin,
            replayed: Members::new(),
            replayed_topologies: BTreeMap::new(),
            revision: 100,
            fakes: [TCP, ERL].map(|id| (id.unwrap(), FakeConnector::default())).into(),
            answers: VecDeque::new(),
        };
        for id in [TCP, ERL] {
            world.membership.add_connector(ConnectorSpec {
                id: id.unwrap(),
                name: script::connector(id.unwrap()).into(),
                uses_addresses: id == TCP,
                connections_persist: id == ERL,
                disconnects_dead_nodes: false,
                lifetime: if id == ERL { ConnectionLifetime::Member } else { ConnectionLifetime::Machine },
                is_erlang: false,
                uses_attributes: Vec::new(),
                dials_max: DIALS_MAX,
                deadline: Duration::from_secs(5),
                retry: Backoff { first: Duration::from_secs(1), cap: Duration::from_secs(8) },
                list_interval: (id == ERL).then_some(Duration::from_secs(30)),
            });
        }
        world.observe();
        world.output.clear();
        world
    }

    /// Runs the operations of a script, one in each line. Indented lines are expected output, and are
    /// skipped.
    pub(super) fn run_script(&mut self, script: &'static str) {
        for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with(' ')) {
            self.run(&Op::parse(line));
        }
    }

    pub(super) fn run(&mut self, op: &Op) {
        writeln!(self.output, "{op}").unwrap();
        self.perform(op);
        rules::check_report(&self.membership, op);
        self.observe();
        self.answer();
    }

    fn now(&self) -> Now {
        clock(self.begin, self.now)
    }

    fn perform(&mut self, op: &Op) {
        let now = self.now();
        match op {
            Op::Small(name) => {
                self.membership
                    .add_topology(TopologySpec { members_max: 3, ..TopologySpec::new(topology(name)) }, now);
            }
            Op::Heartbeats(name, has_heartbeats) => {
                if let Some(old) = self.membership.topologies.get(*name).map(|it| it.spec.clone()) {
                    self.membership
                        .change_topology(TopologySpec { mode: script::mode(*has_heartbeats), ..old }, now);
                }
            }
            Op::Topology(name, connector, prune) => {
                let spec = self.spec(name, *connector, *prune);
                self.membership.add_topology(spec, now);
            }
            Op::Change(name, connector, prune) => {
                let spec = self.spec(name, *connector, *prune);
                self.membership.change_topology(spec, now);
            }
            Op::ReplaceSource(name) => {
                self.membership.replace_source(&topology(name), now);
            }
            Op::Restart(without) => self.restart(without),
            Op::Remove(name) => {
                self.membership.remove_topology(&topology(name), now);
            }
            Op::Complete(name, text, ttl) => self.reset(name, text, *ttl, Completeness::Complete),
            Op::Partial(name, text, ttl) => self.reset(name, text, *ttl, Completeness::Partial),
            Op::Part(name, part, text) => {
                let view = script::view(Completeness::Complete, text).of_part(part);
                self.report(name, Report::Reset(view));
            }
            Op::Apply(name, upserts, removals, ttl) => {
                let mut changes = script::changes(nodes(upserts), nodes(removals));
                changes.ttl = ttl.map(Duration::from_secs);
                self.report(name, Report::Apply(changes));
            }
            Op::Stop(name) => self.membership.strategy_stopped(&topology(name), now),
            Op::Start(name) => self.membership.strategy_started(&topology(name), now),
            Op::Forget(text) => {
                let names = self.membership.forget(&name(text), now);
                for topology in names {
                    writeln!(self.output, "    {topology} let it go").unwrap();
                }
            }
            Op::Degraded(name, reason) => {
                self.membership.set_health(&topology(name), Health::Degraded, Some((*reason).into()), now);
            }
            Op::Explain(text) => self.explain(&name(text)),
            Op::Unmanaged(name) => self.write_unmanaged(name),
            Op::RemoveConnector(id) => self.membership.remove_connector(*id, now),
            Op::Local(text) => self.change_local(|local| local.node = node(text)),
            Op::Presence(result) => self.change_local(|local| local.absence = result.err().map(Into::into)),
            Op::Wait(time) => self.advance(*time),
            Op::AnswerAll(id, answer) => self.answer_all(*id, *answer),
            other => self.run_connector_op(other),
        }
    }

    fn change_local(&mut self, change: impl FnOnce(&mut crate::membership::LocalEntry)) {
        let mut local = self.membership.anchor_entry().unwrap().clone();
        change(&mut local);
        self.membership.set_locals([local], self.now());
    }

    /// Replaces the membership by a new one with the same configuration, which restores only the members.
    fn restart(&mut self, without: &[&str]) {
        let now = self.now();
        let before = &self.membership;
        let Snapshot { revision, members, .. } = before.snapshot();
        let options = MembershipOptions { revision, members, seed: 8, ..MembershipOptions::default() };
        let mut membership = Membership::new(options, now);
        let mut running = Vec::new();
        for (id, connector) in &before.connectors {
            membership.add_connector(connector.spec.clone());
            running.extend(connector.is_running.then_some(*id));
        }
        let is_there = |name: &&TopologyName| !without.contains(&name.as_str());
        let names: Vec<_> = before.topologies.keys().filter(is_there).cloned().collect();
        for name in &names {
            membership.add_topology(before.topologies[name].spec.clone(), now);
        }
        membership.set_locals(before.locals.values().cloned(), now);
        membership.restore(before.topologies.keys(), now);
        self.membership = membership;
        self.answers.clear();
        for (id, fake) in &mut self.fakes {
            fake.end(*id);
            // The new membership numbers its operations from 1, so late results of the old ones would be
            // confused with them.
            fake.last.clear();
        }
        self.observe();
        for id in running {
            self.input(id, ConnectorInput::Started);
        }
        for name in &names {
            self.membership.strategy_started(name, now);
        }
    }

    /// Returns the settings of a topology. Starts its connector if it is not running.
    fn spec(&mut self, name: &str, connector: Option<ConnectorId>, prune: PrunePolicy) -> TopologySpec {
        if let Some(id) = connector.filter(|id| !self.membership.connectors[id].is_running) {
            self.input(id, ConnectorInput::Started);
        }
        TopologySpec { connector, prune, members_max: MEMBERS_MAX, ..TopologySpec::new(topology(name)) }
    }

    fn write_unmanaged(&mut self, name: &str) {
        let snapshot = self.membership.snapshot();
        let unmanaged: Vec<_> = snapshot.topologies[&topology(name)].unmanaged.iter().map(short).collect();
        writeln!(self.output, "    {unmanaged:?}").unwrap();
    }

    fn explain(&mut self, name: &NodeName) {
        let Some(known) = self.membership.explain(name, self.now()) else {
            writeln!(self.output, "    nothing").unwrap();
            return;
        };
        let second = |at: SystemTime| at.duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        for report in &known.reported_by {
            let ReportDetails { topology, node, since, renewed_at, expires_at, missing } = report;
            let [since, renewed] = [since, renewed_at].map(|at| second(*at));
            let expires = expires_at.map(second);
            writeln!(
                self.output,
                "    by {topology}: {node:?} since {since:.1} renewed {renewed:.1} expires {expires:.1?}"
            )
            .unwrap();
            if let Some(missing) = missing {
                let removed = missing.removed_at.map(second);
                writeln!(
                    self.output,
                    "        {} since {:.1}, removed {removed:.1?}",
                    missing.reason,
                    second(missing.since)
                )
                .unwrap();
            }
        }
        for connection in &known.connections {
            let next = connection.next_attempt.map(second);
            let ConnectionDetails { connector, state, failures, retained_reason, .. } = connection;
            writeln!(self.output, "    {connector} {state}, {failures} failures, next {next:.1?}").unwrap();
            if let Some(reason) = retained_reason {
                writeln!(self.output, "        kept: {reason}").unwrap();
            }
            for attempt in &connection.attempts {
                writeln!(self.output, "        {:.1} {:?}", second(attempt.at), attempt.failure).unwrap();
            }
        }
    }

    fn reset(&mut self, name: &'static str, text: &str, ttl: Option<u64>, completeness: Completeness) {
        let mut view = script::view(completeness, text);
        view.ttl = ttl.map(Duration::from_secs);
        self.report(name, Report::Reset(view));
    }

    fn report(&mut self, name: &str, report: Report) {
        // A refused list is a failure, so it does put off the removal of missing nodes.
        // An oversized one also ends the wait for the source, and with it, what was saved about the local node.
        let awaits_local = self.membership.saved_listing.is_some();
        let members = |membership: &Membership| {
            let members = membership.snapshot().members;
            let compared = members.values().filter(|it| !(awaits_local && membership.is_local(&it.name)));
            Vec::from_iter(compared.map(|it| {
                (it.name.clone(), it.state, it.incarnation, it.addresses.clone(), it.attributes.clone())
            }))
        };
        let before = members(&self.membership);
        let outcome = self.membership.handle_report(&topology(name), report, self.now());
        if let Err(refused) = &outcome {
            writeln!(self.output, "    refused: {refused}").unwrap();
            assert_eq!(before, members(&self.membership), "a refused report must not change members");
        }
    }

    fn run_connector_op(&mut self, op: &Op) {
        match op {
            Op::Up(id, generation, text) => self.changed(*id, *generation, text, &Ok(())),
            Op::Down(id, generation, text) => self.changed(*id, *generation, text, &Err("it broke".into())),
            Op::Connections(id, generation, text) => self.listed(*id, *generation, None, text),
            Op::List(id, generation, text) => {
                let list_request = self.fakes.get_mut(id).unwrap().list_request.take();
                // Without a request, this is a late answer to an earlier one.
                self.listed(*id, *generation, list_request.or(Some(OperationId(0))), text);
            }
            Op::NoList(id, outcome) => {
                if let Some(operation) = self.fakes.get_mut(id).unwrap().list_request.take() {
                    let outcome = script::outcome(*outcome);
                    self.input(*id, ConnectorInput::Completed { operation, outcome });
                }
            }
            Op::Answer(id, node, outcome) => {
                let fake = self.fakes.get_mut(id).unwrap();
                if let Some((operation, dial)) = fake.last.get(&name(node)).copied() {
                    fake.in_flight.remove(&operation);
                    if outcome.is_ok() {
                        fake.set_connected(&name(node), dial);
                    }
                    let outcome = script::outcome(*outcome);
                    self.input(*id, ConnectorInput::Completed { operation, outcome });
                }
            }
            Op::Started(id) => {
                self.fakes.get_mut(id).unwrap().end(*id);
                self.input(*id, ConnectorInput::Started);
            }
            Op::Stopped(id) => {
                self.fakes.get_mut(id).unwrap().end(*id);
                let reason = "it crashed".into();
                self.input(*id, ConnectorInput::Stopped { reason });
            }
            Op::Unavailable(id, reason) => {
                self.input(*id, ConnectorInput::Availability(Err((*reason).into())));
            }
            Op::Available(id) => self.input(*id, ConnectorInput::Availability(Ok(()))),
            Op::Problem(id, problem) => {
                let problem = problem.map(|reason| (Health::Denied, reason.into()));
                self.input(*id, ConnectorInput::Health(problem));
            }
            other => panic!("{other} is not an operation of a connector"),
        }
    }

    fn changed(&mut self, id: ConnectorId, generation: u64, text: &str, state: &Result<(), Reason>) {
        for node in text.split_whitespace().map(name) {
            self.fakes.get_mut(&id).unwrap().set_connected(&node, state.is_ok());
            let state = state.clone();
            self.input(id, ConnectorInput::Changed { generation, node, state });
        }
    }

    fn listed(&mut self, id: ConnectorId, generation: u64, operation: Option<OperationId>, text: &str) {
        let nodes: BTreeSet<_> = text.split_whitespace().map(name).collect();
        if operation != Some(OperationId(0)) {
            self.fakes.get_mut(&id).unwrap().connected.clone_from(&nodes);
        }
        self.input(id, ConnectorInput::Listed { generation, operation, nodes });
    }

    fn input(&mut self, id: ConnectorId, input: ConnectorInput) {
        self.membership.handle_connector(id, input, self.now());
    }

    /// Sets how a connector answers operations. It also answers those that are still open.
    fn answer_all(&mut self, id: ConnectorId, answer: Option<Result<(), &'static str>>) {
        let fake = self.fakes.get_mut(&id).unwrap();
        fake.answer = answer;
        let waiting: Vec<_> = fake.in_flight.keys().copied().collect();
        for operation in waiting {
            self.queue_answer(id, operation);
        }
    }

    fn queue_answer(&mut self, id: ConnectorId, operation: OperationId) {
        let fake = self.fakes.get_mut(&id).unwrap();
        let Some(outcome) = fake.answer else { return };
        if let Some((node, dial)) = fake.in_flight.remove(&operation)
            && outcome.is_ok()
        {
            fake.set_connected(&node, dial);
        }
        let outcome = script::outcome(outcome);
        self.answers.push_back((id, ConnectorInput::Completed { operation, outcome }));
    }

    fn answer(&mut self) {
        while let Some((id, input)) = self.answers.pop_front() {
            self.input(id, input);
            self.observe();
        }
    }

    /// Advances the time from one deadline to the next.
    fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.membership.poll_timeout().filter(|due| *due <= end) {
            assert!(due >= self.now, "an earlier deadline was not handled");
            self.now = due;
            self.membership.handle_timeout(self.now());
            self.timeouts += 1;
            let next = self.membership.poll_timeout();
            assert!(next.is_none_or(|next| next > self.now), "something is still due after handle_timeout");
            self.observe();
            self.answer();
        }
        self.now = end;
    }

    /// Takes the events and effects, writes them to the output, and checks them.
    fn observe(&mut self) {
        for (name, topology) in &self.membership.topologies {
            assert_eq!(self.membership.statuses[name].missing, topology.missing(), "the status is outdated");
            assert!(topology.names().all(|node| self.membership.reporters.of(node).contains(name)));
        }
        let events = self.membership.take_events();
        let effects = self.membership.take_effects();
        let second = (self.now - self.begin).as_secs_f64();
        for event in events {
            self.check_event(&event);
            writeln!(self.output, "    {second:.1} {}", event_text(&event)).unwrap();
            self.events.push(event);
        }
        for effect in effects {
            writeln!(self.output, "    {second:.1} {}", self.effect_text(&effect)).unwrap();
            self.check_effect(effect);
        }
        rules::check_members(&self.membership);
        let snapshot = self.membership.snapshot();
        assert_eq!(self.replayed, by_name(&snapshot), "the events must lead to the members of the snapshot");
        self.check_statuses(&snapshot);
        assert_eq!(self.revision, snapshot.revision, "the snapshot must include all events");
        self.snapshots.push(snapshot);
    }

    fn check_event(&mut self, event: &Event) {
        self.revision += 1;
        assert_eq!(event.revision, self.revision, "revisions must be consecutive");
        let Some(node) = &event.node else {
            assert_eq!(event.kind, EventKind::TopologyChanged);
            let topology = event.topology.clone().unwrap();
            match &event.status {
                Some(status) => self.replayed_topologies.insert(topology, Arc::clone(status)),
                None => self.replayed_topologies.remove(&topology),
            };
            return;
        };
        assert_eq!(event.status, None);
        let before = self.replayed.get(node).cloned();
        if event.kind != EventKind::ConnectFailed {
            assert_ne!(before, event.member, "{event:?} without a change");
        }
        rules::check_event(event, before.as_deref());
        match event.kind {
            EventKind::NodeDiscovered => assert!(before.is_none()),
            EventKind::NodeUp | EventKind::NodeUpdated | EventKind::ConnectFailed => {
                assert!(before.is_some());
            }
            EventKind::NodeDown => {}
            EventKind::NodeLeft => assert!(event.member.is_none()),
            EventKind::TopologyChanged | EventKind::Other => panic!("{} with a node", event.kind),
        }
        match &event.member {
            Some(member) => self.replayed.insert(node.clone(), Arc::clone(member)),
            None => self.replayed.remove(node),
        };
    }

    /// Checks that the events lead to the statuses of the topologies, except for values that change without
    /// events.
    fn check_statuses(&self, snapshot: &Snapshot) {
        let shown = |(name, status): (&TopologyName, &Arc<TopologyStatus>)| {
            (name.clone(), status.health, status.reason.clone(), status.since)
        };
        let replayed: Vec<_> = self.replayed_topologies.iter().map(shown).collect();
        let expected: Vec<_> = snapshot.topologies.iter().map(shown).collect();
        assert_eq!(replayed, expected, "the events must lead to the topologies of the snapshot");
    }

    fn effect_text(&self, effect: &Effect) -> String {
        match effect {
            Effect::Connect { connector, node, .. } => {
                let mut text = format!("-> {} connect {}", script::connector(*connector), short(node.name()));
                for address in node.addresses() {
                    write!(text, ":{address}").unwrap();
                }
                text
            }
            Effect::Disconnect { connector, node, .. } => {
                format!("-> {} disconnect {}", script::connector(*connector), short(node))
            }
            Effect::List { connector, .. } => format!("-> {} list", script::connector(*connector)),
            Effect::Cancel { connector, operation } => {
                let node =
                    self.fakes[connector].in_flight.get(operation).map_or("list", |(node, _)| short(node));
                format!("-> {} cancel {node}", script::connector(*connector))
            }
        }
    }

    fn check_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { connector, operation, node, .. } => {
                assert_ne!(
                    Some(node.name()),
                    self.membership.local_name(),
                    "the local node must not be connected"
                );
                self.begin(connector, operation, node.name().clone(), true);
            }
            Effect::Disconnect { connector, operation, node, .. } => {
                assert_ne!(
                    Some(&node),
                    self.membership.local_name(),
                    "the local node must not be disconnected"
                );
                let is_kept = self.membership.connectors[&connector].unmanaged().contains(&node);
                assert!(!is_kept, "{node} is disconnected although it is unmanaged");
                let reports = |topology: &super::super::Topology| {
                    topology.spec.connector == Some(connector) && topology.get(&node).is_some()
                };
                let is_reported = self.membership.topologies.values().any(reports);
                assert!(!is_reported || Some(connector) == TCP, "{node} is reported, but is disconnected");
                self.begin(connector, operation, node, false);
            }
            Effect::List { connector, operation, .. } => {
                let fake = self.fakes.get_mut(&connector).unwrap();
                assert!(
                    fake.list_request.replace(operation).is_none(),
                    "two requests for the list at the same time"
                );
                if fake.answer == Some(Ok(())) {
                    let nodes = fake.connected.clone();
                    fake.list_request = None;
                    let operation = Some(operation);
                    let generation = self.membership.connectors[&connector].generation;
                    let input = ConnectorInput::Listed { generation, operation, nodes };
                    self.answers.push_back((connector, input));
                }
            }
            Effect::Cancel { connector, operation } => {
                let fake = self.fakes.get_mut(&connector).unwrap();
                if fake.list_request == Some(operation) {
                    fake.list_request = None;
                } else {
                    let known = fake.in_flight.remove(&operation).is_some();
                    // The result may already be in the queue.
                    assert!(known || fake.answer.is_some(), "an operation that does not run is cancelled");
                }
            }
        }
    }

    fn begin(&mut self, id: ConnectorId, operation: OperationId, node: NodeName, dial: bool) {
        let fake = self.fakes.get_mut(&id).unwrap();
        let same = fake.in_flight.values().any(|(other, _)| *other == node);
        assert!(!same, "two operations for {node} at the same time");
        fake.in_flight.insert(operation, (node.clone(), dial));
        fake.last.insert(node, (operation, dial));
        self.queue_answer(id, operation);
    }

    /// Applies all events after any snapshot to it, and compares the result with the last snapshot.
    pub(super) fn check_replay(&self, pick: proptest::sample::Index) {
        let replay = |mut members: Members, from: u64| {
            for event in self.events.iter().filter(|event| event.revision > from) {
                match (&event.node, &event.member) {
                    (Some(node), Some(member)) => drop(members.insert(node.clone(), Arc::clone(member))),
                    (Some(node), None) => drop(members.remove(node)),
                    (None, _) => {}
                }
            }
            members
        };
        let last = self.snapshots.last().unwrap();
        let picked = pick.get(&self.snapshots);
        assert_eq!(replay(by_name(picked), picked.revision), by_name(last));
    }
}

impl FakeConnector {
    fn set_connected(&mut self, node: &NodeName, is_up: bool) {
        if is_up {
            self.connected.insert(node.clone());
        } else {
            self.connected.remove(node);
        }
    }

    /// Ends the instance and its operations. Connections of `tcp` end too.
    fn end(&mut self, id: ConnectorId) {
        self.in_flight.clear();
        self.list_request = None;
        if Some(id) == TCP {
            self.connected.clear();
        }
    }
}

pub(super) fn topology(name: &str) -> TopologyName {
    TopologyName::try_new(name).unwrap()
}

/// Returns the time in a script. The wall clock starts in 1970.
fn clock(begin: Instant, instant: Instant) -> Now {
    Now { instant, wall: UNIX_EPOCH + (instant - begin) }
}

fn event_text(event: &Event) -> String {
    let mut text = event.kind.to_string();
    match (&event.node, &event.member, &event.topology) {
        (Some(node), None, _) => write!(text, " {}", short(node)).unwrap(),
        (_, Some(member), _) => write!(text, " {}", member_text(member)).unwrap(),
        (None, None, Some(topology)) => write!(text, " {topology}").unwrap(),
        (None, None, None) => {}
    }
    if let Some(reason) = &event.reason {
        write!(text, ": {reason}").unwrap();
    }
    text
}

pub(super) fn member_text(member: &Member) -> String {
    let mut text = short(&member.name).to_owned();
    if let Some(incarnation) = member.incarnation {
        write!(text, "/{incarnation}").unwrap();
    }
    for address in member.addresses.iter() {
        write!(text, ":{address}").unwrap();
    }
    for (_, zone) in member.attributes.iter() {
        write!(text, "~{zone}").unwrap();
    }
    write!(text, " {}", member.state).unwrap();
    for topology in member.topologies.iter() {
        write!(text, " {}={}", topology.name, topology.connection).unwrap();
    }
    text
}
