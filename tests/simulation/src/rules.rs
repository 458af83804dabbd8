//! Checks the events of one daemon against the rules of `docs/reference/membership.md`, from its inputs
//! alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_core::{
    Changes, ConnectionState, Event, EventKind, Liveness, Member, Node, NodeList, NodeName, Snapshot,
};

/// Name of the topology that uses gossip.
pub(crate) const GOSSIP: &str = "lan";
/// Name of the topology whose source lists the nodes.
pub(crate) const LIST: &str = "list";

/// Inputs that the rules depend on, and the members according to the events.
#[derive(Debug)]
pub(crate) struct Rules {
    snapshot: Snapshot,
    heartbeat_timeout: Duration,
    /// Time of the last heartbeat of each node.
    heartbeats: BTreeMap<NodeName, Instant>,
    missing: BTreeMap<NodeName, Missing>,
    /// Last result of the failure detector for each member.
    liveness: BTreeMap<NodeName, Liveness>,
    started_at: Instant,
    /// Time since which the daemon has not been frozen.
    resumed_at: Instant,
    step: Step,
}

/// Inputs since the last check.
#[derive(Debug, Default)]
struct Step {
    /// Nodes that a topology has reported.
    reported: Vec<(&'static str, NodeName)>,
    left: Vec<NodeName>,
    has_connector_input: bool,
}

/// A member that the answers of the source do not contain.
#[derive(Debug)]
struct Missing {
    since: Instant,
    /// Time of the first such answer that was not empty.
    others_since: Option<Instant>,
}

impl Rules {
    pub(crate) fn new(snapshot: Snapshot, heartbeat_timeout: Duration, now: Instant) -> Self {
        Self {
            snapshot,
            heartbeat_timeout,
            heartbeats: BTreeMap::new(),
            missing: BTreeMap::new(),
            liveness: BTreeMap::new(),
            started_at: now,
            resumed_at: now,
            step: Step::default(),
        }
    }

    pub(crate) fn handle_gossip(&mut self, changes: &Changes, now: Instant) {
        for name in names(&changes.upserts) {
            self.heartbeats.insert(name.clone(), now);
            self.step.reported.push((GOSSIP, name));
        }
        self.step.left.extend(names(&changes.removals));
    }

    pub(crate) fn handle_answer(&mut self, nodes: &[Node], now: Instant) {
        let listed: BTreeSet<_> = nodes.iter().map(Node::name).collect();
        self.missing.retain(|name, _| !listed.contains(name));
        for (name, member) in &self.snapshot.members {
            if is_in(LIST, Some(member)) && !listed.contains(name) {
                let missing =
                    self.missing.entry(name.clone()).or_insert(Missing { since: now, others_since: None });
                if !nodes.is_empty() {
                    missing.others_since.get_or_insert(now);
                }
            }
        }
        self.step.reported.extend(listed.into_iter().map(|name| (LIST, name.clone())));
    }

    pub(crate) fn handle_observation(&mut self, name: &NodeName, liveness: Liveness) {
        self.liveness.insert(name.clone(), liveness);
    }

    pub(crate) fn handle_connector(&mut self) {
        self.step.has_connector_input = true;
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
            self.snapshot.apply(event);
        }
        for member in &before {
            self.check_change(member, now);
        }
        let Step { reported, left, .. } = std::mem::take(&mut self.step);
        for name in &left {
            assert!(!is_in(GOSSIP, self.member(name)), "rule 1: {name} has left, and is still a member");
        }
        for (topology, name) in &reported {
            let is_local = self.member(name).is_some_and(|member| member.is_self);
            assert!(is_local || is_in(topology, self.member(name)), "rule 8: {topology} refused {name}");
        }
        for (name, missing) in &self.missing {
            let is_late = now > missing.removed_at(self.resumed_at) + Duration::from_millis(1);
            assert!(!is_late, "rule 2: {name} is missing, and was not removed in time");
        }
    }

    /// Checks that the events lead to these members.
    pub(crate) fn check_members(&self, actual: &Snapshot) {
        assert_eq!(self.snapshot.members, actual.members, "rule 7: the events do not lead to the members");
    }

    fn check_event(&self, event: &Event) {
        assert_eq!(event.revision, self.snapshot.revision + 1, "rule 7: events are out of order");
        let Some(name) = &event.node else { return };
        let was_up = self.member(name).is_some_and(Member::is_up);
        let is_up = event.member.as_deref().is_some_and(Member::is_up);
        assert_eq!(event.kind == EventKind::NodeUp, !was_up && is_up, "rule 7: {event:?}");
        assert_eq!(event.kind == EventKind::NodeDown, was_up && !is_up, "rule 7: {event:?}");
    }

    /// Checks that a rule allows the change of a member. No rule allows a change because a source fails (rule
    /// 3).
    fn check_change(&mut self, before: &Member, now: Instant) {
        let (name, after) = (&before.name, self.member(&before.name));
        let has_left = self.step.left.contains(name);
        let silence = now - self.heartbeats.get(name).copied().unwrap_or(self.started_at);
        if let Some(after) = after.filter(|member| !member.is_self) {
            assert!(!after.topologies.is_empty(), "rule 6: no topology reports {name}");
            let liveness = self.liveness.get(name).copied();
            if liveness.is_some_and(Liveness::is_dead) && !after.is_up() {
                assert!(after.reason.is_some(), "rule 9: {after:?}");
            } else if connection(after) != ConnectionState::None {
                // A conclusion from before the restart of the daemon holds until the node answers.
                let is_restored = liveness != Some(Liveness::Alive) && !before.is_up() && !after.is_up();
                assert!(
                    is_restored || after.is_up() == (connection(after) == ConnectionState::Up),
                    "rule 4: {after:?}"
                );
            } else if before.is_up()
                && !after.is_up()
                && is_in(LIST, Some(before)) == is_in(LIST, Some(after))
            {
                assert!(silence >= self.heartbeat_timeout, "rule 4: {name} is down after {silence:?}");
            }
        }
        if is_in(GOSSIP, Some(before)) && !is_in(GOSSIP, after) {
            assert!(
                has_left || silence >= Duration::from_hours(1),
                "rule 5: {name} was removed after {silence:?}"
            );
        }
        if is_in(LIST, Some(before)) && !is_in(LIST, after) {
            let may_be_down = match connection(before) {
                ConnectionState::None => false,
                state => state != ConnectionState::Up || self.step.has_connector_input,
            };
            let missing = self.missing.remove(name);
            let is_due =
                missing.is_some_and(|missing| may_be_down || now >= missing.removed_at(self.started_at));
            assert!(is_due, "rule 2: {name} was removed too early");
        }
    }

    fn member(&self, name: &NodeName) -> Option<&Member> {
        self.snapshot.members.get(name).map(AsRef::as_ref)
    }
}

impl Missing {
    /// Returns when rule 2 removes the node, if no time before `begin` counts.
    fn removed_at(&self, begin: Instant) -> Instant {
        let held = self.since.max(begin) + Duration::from_mins(5);
        self.others_since.map_or(held, |since| held.min(since.max(begin) + Duration::from_secs(10)))
    }
}

fn names(nodes: &NodeList) -> impl Iterator<Item = NodeName> {
    nodes.iter().filter_map(|node| node.to_name().ok())
}

fn is_in(topology: &str, member: Option<&Member>) -> bool {
    member.is_some_and(|member| member.topologies.iter().any(|report| report.name.as_str() == topology))
}

/// Returns the state of a member's connection. All topologies use the same connector.
fn connection(member: &Member) -> ConnectionState {
    member.topologies.first().map_or(ConnectionState::None, |report| report.connection)
}
