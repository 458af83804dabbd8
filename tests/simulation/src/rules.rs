//! Checks the events of one daemon against the rules of `docs/reference/membership.md`, from its inputs
//! alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_core::{
    Changes, ConnectionState, Event, EventKind, Liveness, Member, Node, NodeList, NodeName, Observation,
    Readiness, Snapshot,
};

/// Name of the topology that uses gossip.
pub(crate) const GOSSIP: &str = "lan";
/// Name of the topology whose source lists the nodes.
pub(crate) const LIST: &str = "list";
/// Name of the topology that uses a registry.
pub(crate) const REGISTRY: &str = "registry";

/// Inputs that the rules depend on, and the members according to the events.
#[derive(Debug)]
pub(crate) struct Rules {
    /// Whether the connector opts out of the dead-member rule's disconnect.
    keeps_unreachable: bool,
    snapshot: Snapshot,
    /// Time of the last heartbeat of each node in each topology.
    heartbeats: BTreeMap<(&'static str, NodeName), Instant>,
    /// The nodes in the source's last answer.
    listed: BTreeSet<NodeName>,
    missing: BTreeMap<NodeName, Missing>,
    /// Last answer of each member to the failure detector, and whether it still answers.
    answers: BTreeMap<NodeName, (Node, bool)>,
    /// When each member became unreachable, until the connection that it had then is closed.
    unreachable: BTreeMap<NodeName, Instant>,
    /// The incarnation of each node that has said goodbye and not answered since, and when we heard of that.
    departures: BTreeMap<NodeName, (Option<u64>, Instant)>,
    started_at: Instant,
    /// Time since which the daemon has not been frozen.
    resumed_at: Instant,
    /// Since when the source has been answering, or `None` while its requests fail.
    answering_since: Option<Instant>,
    /// Whether the config still has the list. If not, its members go when the other topologies have answered.
    pub(crate) has_list: bool,
    step: Step,
}

/// Inputs since the last check.
#[derive(Debug, Default)]
struct Step {
    /// Nodes that a topology has reported.
    reported: Vec<(&'static str, NodeName)>,
    left: Vec<(&'static str, Node)>,
    answered: Vec<NodeName>,
    has_connector_input: bool,
    has_exclusion: bool,
}

/// A member that the answers of the source do not contain.
#[derive(Debug)]
struct Missing {
    since: Instant,
    /// Time of the first such answer that was not empty.
    others_since: Option<Instant>,
}

impl Rules {
    pub(crate) fn new(snapshot: Snapshot, keeps_unreachable: bool, now: Instant) -> Self {
        Self {
            keeps_unreachable,
            snapshot,
            heartbeats: BTreeMap::new(),
            listed: BTreeSet::new(),
            missing: BTreeMap::new(),
            answers: BTreeMap::new(),
            unreachable: BTreeMap::new(),
            departures: BTreeMap::new(),
            started_at: now,
            resumed_at: now,
            answering_since: Some(now),
            has_list: true,
            step: Step::default(),
        }
    }

    pub(crate) fn handle_heartbeats(&mut self, topology: &'static str, changes: &Changes, now: Instant) {
        for node in nodes(&changes.upserts).filter(|node| !node.is_candidate()) {
            self.step.reported.push((topology, node.name().clone()));
            self.heartbeats.insert((topology, node.name().clone()), now);
        }
        self.step.left.extend(nodes(&changes.removals).map(|node| (topology, node)));
    }

    pub(crate) fn handle_failed_request(&mut self) {
        self.answering_since = None;
    }

    pub(crate) fn handle_answer(&mut self, nodes: &[Node], now: Instant) {
        self.answering_since.get_or_insert(now);
        let listed: BTreeSet<_> = nodes.iter().map(Node::name).collect();
        self.missing.retain(|name, _| !listed.contains(name));
        for member in self.snapshot.members.values() {
            let name = &member.name;
            if is_in(LIST, Some(member)) && !listed.contains(name) {
                let missing =
                    self.missing.entry(name.clone()).or_insert(Missing { since: now, others_since: None });
                if !nodes.is_empty() {
                    missing.others_since.get_or_insert(now);
                }
            }
        }
        self.listed = listed.iter().copied().cloned().collect();
        self.step.reported.extend(listed.into_iter().map(|name| (LIST, name.clone())));
    }

    pub(crate) fn handle_observation(&mut self, name: &NodeName, observation: &Observation, now: Instant) {
        if let Observation::Dead { liveness: Liveness::Unreachable, incarnation } = observation
            && !self.keeps_unreachable
            && self.answers.get(name).is_some_and(|(_, answers)| *answers)
            && self.member(name).is_some_and(|it| it.is_up() && is_connected_as(it, *incarnation))
        {
            self.unreachable.insert(name.clone(), now);
        }

        match observation {
            Observation::Alive(node) if node.has_left() => {
                self.departures.insert(name.clone(), (node.incarnation(), now));
            }
            Observation::Left { incarnation } => {
                self.departures.insert(name.clone(), (*incarnation, now));
            }
            Observation::Alive(_) => {
                self.departures.remove(name);
            }
            Observation::Dead { .. } | Observation::Unanswered => {}
        }

        if let Observation::Alive(node) = observation {
            self.answers.insert(name.clone(), (node.clone(), true));
            self.step.answered.push(name.clone());
        } else if let Some((_, answers)) = self.answers.get_mut(name) {
            *answers = false;
        }
    }

    /// Returns the departures that the daemon has to remember, with their incarnations.
    pub(crate) fn departures(&self, now: Instant) -> impl Iterator<Item = (&NodeName, Option<u64>)> {
        let recent = self.departures.iter().filter(move |(_, (_, at))| now < *at + Duration::from_hours(1));
        recent.map(|(name, (incarnation, _))| (name, *incarnation))
    }

    pub(crate) fn handle_connector(&mut self) {
        self.step.has_connector_input = true;
    }

    /// Notes that an option or an operator removes a member.
    pub(crate) fn handle_exclusion(&mut self) {
        self.step.has_exclusion = true;
    }

    pub(crate) fn handle_resume(&mut self, now: Instant) {
        self.resumed_at = now;
    }

    /// Checks the events that the inputs since the last call have caused.
    pub(crate) fn check(&mut self, events: &[Event], now: Instant) {
        let changed: BTreeSet<_> = events.iter().filter_map(|event| event.node.as_ref()).collect();
        let before: Vec<_> =
            changed.into_iter().filter_map(|name| self.snapshot.members.get(name).cloned()).collect();
        for event in events {
            self.check_event(event);
            self.note_disconnect(event);
            self.snapshot.apply(event);
        }
        for member in &before {
            self.check_change(member, now);
        }
        let Step { reported, left, answered, .. } = std::mem::take(&mut self.step);
        for name in answered.iter().chain(before.iter().map(|member| &member.name)) {
            if self.member(name).is_none() {
                self.answers.remove(name);
            }
        }
        for (topology, node) in &left {
            let member = self.member(node.name());
            let is_earlier = member.is_some_and(|member| node.incarnation() < member.incarnation);
            // Plain gossip cannot remove a member that answers.
            let is_protected = *topology == GOSSIP
                && member.is_some_and(|it| it.evidence.answered && it.evidence.readiness != Readiness::Left)
                && node.to_pairs().contains_key(".unauthenticated");
            assert!(
                is_earlier || is_protected || !is_in(topology, member),
                "leave rule: {node:?} has left, and is still a member"
            );
        }
        for (topology, name) in &reported {
            let is_local = self.member(name).is_some_and(|member| member.is_local());
            assert!(is_local || is_in(topology, self.member(name)), "return rule: {topology} refused {name}");
        }
        // A missing node's time only runs while lists arrive (the failed-source rule).
        if let Some(since) = self.answering_since {
            for (name, missing) in &self.missing {
                let is_late = now > missing.removed_at(self.resumed_at.max(since)) + Duration::from_millis(1);
                let is_late = is_late && !self.member(name).is_some_and(|it| self.has_daemon_in(LIST, it));
                assert!(!is_late, "prune rule: {name} is missing, and was not removed in time");
            }
        }
        for (name, since) in &self.unreachable {
            let is_late = now > self.resumed_at.max(*since) + Duration::from_secs(1);
            assert!(!is_late, "dead-member rule: {name} is unreachable, and was not disconnected in time");
        }
    }

    /// Stops waiting for a disconnect once it has happened, or another incarnation has taken the member's place.
    fn note_disconnect(&mut self, event: &Event) {
        let Some(name) = &event.node else { return };
        let incarnation = self.member(name).and_then(|member| member.incarnation);
        if !event.member.as_deref().is_some_and(|member| is_connected_as(member, incarnation)) {
            self.unreachable.remove(name);
        }
    }

    /// Checks that the events lead to these members.
    pub(crate) fn check_members(&self, actual: &Snapshot) {
        assert_eq!(
            self.snapshot.members, actual.members,
            "event rule: the events do not lead to the members"
        );
    }

    fn check_event(&self, event: &Event) {
        assert_eq!(event.revision, self.snapshot.revision + 1, "event rule: events are out of order");
        let Some(name) = &event.node else { return };
        let was_up = self.member(name).is_some_and(Member::is_up);
        let is_up = event.member.as_deref().is_some_and(Member::is_up);
        assert_eq!(event.kind == EventKind::NodeUp, !was_up && is_up, "event rule: {event:?}");
        assert_eq!(event.kind == EventKind::NodeDown, was_up && !is_up, "event rule: {event:?}");
    }

    /// Checks that a rule allows the change of a member. No rule allows a change because a source fails: that's the
    /// failed-source rule.
    fn check_change(&mut self, before: &Member, now: Instant) {
        let (name, after) = (&before.name, self.member(&before.name));
        let answer = self.answers.get(name);
        let has_left = self.departures.contains_key(name)
            || answer.map_or(before.evidence.readiness == Readiness::Left, |(node, _)| node.has_left());
        if let Some(after) = after.filter(|member| !member.is_local()) {
            assert!(!after.topologies.is_empty(), "last-topology rule: no topology reports {name}");
            let is_connected = matches!(connection(after), ConnectionState::None | ConnectionState::Up);
            assert!(is_connected || !after.is_up(), "up rule: {after:?}");
        }
        for topology in
            [GOSSIP, REGISTRY].into_iter().filter(|it| is_in(it, Some(before)) && !is_in(it, after))
        {
            let heartbeat = self.heartbeats.get(&(topology, name.clone()));
            let silence = now - heartbeat.copied().unwrap_or(self.started_at);
            let has_left = has_left || self.step.left.iter().any(|(_, node)| node.name() == name);
            let is_dead = answer.is_none_or(|(_, answers)| !answers);
            // Only a seed has told this topology of such a node, so it goes as soon as none does. We may have known
            // it from the registry or the list before it died, and then that topology keeps it as a member.
            let is_unknown = answer.is_none() && before.incarnation.is_none();
            let is_kept = is_dead && (is_in(REGISTRY, after) || is_in(LIST, after));
            let is_hearsay = topology == GOSSIP && heartbeat.is_none() && (is_unknown || is_kept);
            // A service goes with its table, or with its daemon's node.
            let is_own_service = before.is_local() && !before.is_self;
            let has_lost_daemon = before.daemon_node().is_some_and(|it| !is_in(topology, self.member(&it)));
            assert!(
                has_left
                    || is_own_service
                    || has_lost_daemon
                    || is_hearsay
                    || self.step.has_exclusion
                    || (is_dead && silence >= Duration::from_hours(1)),
                "silence rule: {name} was removed from {topology} after {silence:?}"
            );
        }
        if self.has_list && is_in(LIST, Some(before)) && !is_in(LIST, after) {
            let may_be_down = match connection(before) {
                ConnectionState::None => false,
                state => state != ConnectionState::Up || self.step.has_connector_input,
            };
            let missing = self.missing.remove(name);
            // After a restart, a member that was saved as leaving goes with the first answer that lacks it.
            let was_leaving = before.topologies.iter().any(|report| report.readiness == Readiness::Leaving);
            let is_due = missing.is_some_and(|missing| {
                let is_first_answer = missing.since == now;
                // The failed-source rule still removes a node that the last list lacked, after an hour down.
                let is_dead = answer.is_none_or(|(_, answers)| !answers);
                has_left
                    || may_be_down
                    || (is_dead && now >= missing.since + Duration::from_hours(1))
                    || (was_leaving && is_first_answer)
                    || (self.answering_since.is_some() && now >= missing.removed_at(self.started_at))
            });
            // A service that no answer names goes with its daemon's node, its table, or an hour down (the service rule).
            let is_unnamed = before.daemon_node().is_some() && !self.listed.contains(name);
            let is_gone = !self.has_daemon_in(LIST, before)
                || has_left
                || self.step.has_exclusion
                || (answer.is_none_or(|(_, answers)| !answers)
                    && now >= self.started_at + Duration::from_hours(1));
            if is_unnamed && !is_gone {
                // Only a list that has named it can drop it, and only while it doesn't answer.
                let answers = answer.is_some_and(|(_, answers)| *answers);
                assert!(!answers, "service rule: {name} was removed, although its daemon is listed");
            }
            assert!(is_due || (is_unnamed && is_gone), "prune rule: {name} was removed too early");
        }
    }

    /// Whether a member is a service whose daemon's node is in a topology.
    fn has_daemon_in(&self, topology: &str, member: &Member) -> bool {
        member.daemon_node().is_some_and(|daemon| is_in(topology, self.member(&daemon)))
    }

    fn member(&self, name: &NodeName) -> Option<&Member> {
        self.snapshot.members.get(name).map(AsRef::as_ref)
    }
}

impl Missing {
    /// Returns when the prune rule removes the node, if no time before `begin` counts.
    fn removed_at(&self, begin: Instant) -> Instant {
        let while_empty = self.since.max(begin) + Duration::from_mins(5);
        self.others_since
            .map_or(while_empty, |since| while_empty.min(since.max(begin) + Duration::from_secs(10)))
    }
}

fn nodes(nodes: &NodeList) -> impl Iterator<Item = Node> {
    nodes.iter().filter_map(|node| node.to_node().ok())
}

pub(crate) fn is_in(topology: &str, member: Option<&Member>) -> bool {
    member.is_some_and(|member| member.topologies.iter().any(|report| report.name.as_str() == topology))
}

fn is_connected_as(member: &Member, incarnation: Option<u64>) -> bool {
    member.incarnation == incarnation && connection(member) == ConnectionState::Up
}

/// Returns the state of a member's connection. All topologies use the same connector.
fn connection(member: &Member) -> ConnectionState {
    member.topologies.first().map_or(ConnectionState::None, |report| report.connection)
}
