//! One topology: the nodes that its source reports, and those that it does not confirm any more.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    departure::Departures,
    prune::PrunePolicy,
    reported_node::{Absence, Parts, ReportedNode, Status},
};
use crate::{
    allow::Allow,
    connections::{ConnectorId, Recovery},
    health::Health,
    member::MemberTopology,
    name::{NodeName, TopologyName},
    node::{Node, Readiness},
    queue::Queue,
    reason::{Reason, ReasonCode},
    time::{Now, later},
};

/// Usual time between two searches for silent nodes. This regular timer also reveals a frozen daemon.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Number of searches in a long time to live.
const SEARCHES_PER_TTL: u32 = 30;
/// Time in which a strategy without a time to live must report the nodes that it inherits at its start. It cannot
/// report them as silent, because it does not know them.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_secs(30);
/// Time after an announcement in which an attempt to connect its node can start. An attempt may have to wait
/// for `dials_max` or for its connector. After a longer wait, the address may belong to another node.
const ANNOUNCEMENT_AGE_MAX: Duration = Duration::from_secs(2);

/// Settings of a topology that concern the membership.
#[derive(Debug, Clone, PartialEq)]
pub struct TopologySpec {
    /// Name of the topology.
    pub name: TopologyName,
    /// Connector that connects the nodes. With one, a node is up only while it is connected.
    pub connector: Option<ConnectorId>,
    /// Whether the nodes announce themselves, as with gossip and registries. Then each report is a heartbeat,
    /// and describes its node. Otherwise, a report only shows that the node exists. The membership treats the
    /// renewal of an entry in a registry as a heartbeat.
    pub has_heartbeats: bool,
    /// Whether the failure detector watches the nodes. Then being listed is not enough for the state `up`.
    pub uses_failure_detector: bool,
    /// Whether members are learned from seeds. That needs `has_heartbeats` and `uses_failure_detector`.
    pub has_seeds: bool,
    /// Networks to which the addresses of learned members are limited.
    pub allow: Allow,
    /// When a member is removed that the strategy does not report any more.
    pub prune: PrunePolicy,
    /// Number of nodes that the strategy may report, which limits the memory. Further new nodes are ignored.
    /// Beyond this number, the nodes that have been silent longest are removed.
    pub members_max: usize,
}

#[derive(Debug)]
pub(crate) struct Topology {
    pub(crate) spec: TopologySpec,
    pub(super) nodes: BTreeMap<NodeName, ReportedNode>,
    /// Names of the nodes that are not confirmed.
    pub(super) unconfirmed: BTreeSet<NodeName>,
    /// Last answer of each part of the source, or of the source if it has no parts.
    pub(super) answers: Vec<Answer>,
    /// Whether the strategy has not reported a list since its start. Changes need a list as their base.
    pub(super) awaits_list: bool,
    /// Whether the nodes of the source are known: each part of it has answered, or they were restored.
    pub(super) has_answered: bool,
    /// Parts that list the local node.
    pub(super) local_parts: Parts,
    /// The local node as the source last reported it.
    pub(super) local: Option<Node>,
    pub(crate) departures: Departures,
    /// Health that the strategy or its supervisor reported.
    pub(super) health: (Health, Option<Reason>),
    /// Whether a seed answers, or why none does. `None` until that is known.
    pub(super) seeds: Option<Result<(), Reason>>,
    /// Why the last report was refused.
    pub(super) refusal: Option<Reason>,
    /// Time to live (TTL) of the last report: a node that is not reported again within it is silent.
    ttl: Option<Duration>,
    /// Since when reports can arrive: the strategy runs, and the daemon was not frozen.
    listening_since: Option<Instant>,
    /// Next search for silent nodes. It is a lower bound, so that a heartbeat does not have to reschedule a
    /// timer.
    expiry_due: Option<Instant>,
    /// Nodes by the time of their removal.
    removals: Queue,
    /// When the strategy stopped. Until it runs again, no time passes for its nodes.
    stopped_at: Option<Instant>,
}

/// Last answer of one part of a source.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) part: Option<Arc<str>>,
    /// Time of the last complete list.
    pub(super) at: Instant,
    /// Whether the part has only been announced, by an empty partial list.
    pub(super) is_awaited: bool,
}

/// A node that has changed in a topology.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NodeChange {
    pub(crate) node: NodeName,
    pub(crate) recovery: Recovery,
    pub(crate) reason: Option<Reason>,
}

impl NodeChange {
    pub(super) fn new(node: &NodeName) -> Self {
        Self { node: node.clone(), recovery: Recovery::None, reason: None }
    }

    pub(super) fn left(node: &NodeName) -> Self {
        Self::because(node, ReasonCode::Left.because("the node left"))
    }

    fn because(node: &NodeName, reason: Reason) -> Self {
        Self { reason: Some(reason), ..Self::new(node) }
    }
}

/// A complete answer, as far as it concerns the nodes that are not in it.
#[derive(Debug, Clone, Copy)]
pub(super) struct CompleteAnswer {
    /// The part that has answered.
    pub(super) part: Parts,
    pub(super) is_empty: bool,
    pub(super) at: Now,
}

impl TopologySpec {
    /// Returns the settings for a list of up to 100,000 nodes, without a connector and a failure detector.
    #[must_use]
    pub fn new(name: TopologyName) -> Self {
        let prune = PrunePolicy::default();
        Self {
            name,
            connector: None,
            has_heartbeats: false,
            uses_failure_detector: false,
            has_seeds: false,
            allow: Allow::default(),
            prune,
            members_max: 100_000,
        }
    }
}

impl Topology {
    pub(crate) fn new(spec: TopologySpec) -> Self {
        Self {
            spec,
            nodes: BTreeMap::new(),
            unconfirmed: BTreeSet::new(),
            answers: Vec::new(),
            awaits_list: true,
            has_answered: false,
            local_parts: 0,
            local: None,
            departures: Departures::default(),
            health: (Health::Starting, None),
            seeds: None,
            refusal: None,
            ttl: None,
            listening_since: None,
            expiry_due: None,
            removals: Queue::default(),
            stopped_at: None,
        }
    }

    /// Returns the health that the strategy or its supervisor reported. The reason for a refused report is
    /// more precise.
    pub(crate) fn health(&self) -> (Health, Option<Reason>) {
        match (&self.refusal, self.health.0, &self.seeds) {
            (_, Health::Denied | Health::Stopped, _) => self.health.clone(),
            (Some(reason), ..) => (Health::Degraded, Some(reason.clone())),
            // If the source of the seeds fails, that is the better explanation.
            (_, Health::Starting | Health::Running, Some(Err(reason))) if self.spec.has_seeds => {
                (Health::Degraded, Some(reason.clone()))
            }
            _ => self.health.clone(),
        }
    }

    pub(crate) fn set_health(&mut self, health: Health, reason: Option<Reason>, now: Instant) {
        self.health = (health, reason);
        self.expiry_due = self.expiry_due.or_else(|| self.next_search(now));
        // With seeds, a running strategy doesn't mean that the members are known.
        self.has_answered |= health == Health::Running && !self.spec.has_seeds;
    }

    /// Whether time passes for the nodes. A failure of the strategy must not remove any.
    pub(crate) fn is_running(&self) -> bool {
        self.stopped_at.is_none()
    }

    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered
    }

    pub(crate) fn awaits_list(&self) -> bool {
        self.awaits_list
    }

    /// Returns the local node as the other daemons see it in this topology, or `None` if the source has no say about it.
    pub(crate) fn listing(&self, name: &NodeName) -> Option<Node> {
        let bare = Node::new(name.clone());
        let has_connector = self.spec.connector.is_some();
        match &self.local {
            // Heartbeats and registries only pass on what the local node has announced.
            _ if self.spec.has_heartbeats => Some(bare),
            local if self.departures.is_local_leaving() => Some(local.clone().unwrap_or(bare).with_leaving()),
            // With a connector, the connections decide whether a node that isn't ready counts as up.
            Some(local) if has_connector && !local.is_leaving() => {
                Some(bare.with_attributes(local.attributes()))
            }
            Some(local) => Some(local.clone()),
            // Most lists may well leave out the local node. Only one that also decides who is leaving is complete.
            None if !self.departures.is_enabled => None,
            // Without this, a starting node would be up until the first list says that it isn't ready.
            None if !self.has_answered && !has_connector => Some(bare.with_not_ready()),
            None => self.has_namesake(name).then(|| bare.with_not_ready()),
        }
    }

    /// Whether the source lists a node with the same basename. If it doesn't, it is about other services.
    fn has_namesake(&self, name: &NodeName) -> bool {
        // Names are sorted, so it's enough to look at the two neighbors.
        let before = self.nodes.range::<NodeName, _>(..name).next_back();
        let after = self.nodes.range::<NodeName, _>(name..).next();
        before
            .into_iter()
            .chain(after)
            .any(|(other, node)| other.basename() == name.basename() && node.status == Status::Confirmed)
    }

    /// Whether the strategy announces the local node, or lists it.
    pub(crate) fn includes_local(&self) -> bool {
        self.spec.has_heartbeats || self.local_parts != 0
    }

    pub(crate) fn ttl(&self) -> Option<Duration> {
        self.ttl
    }

    pub(crate) fn get(&self, node: &NodeName) -> Option<&ReportedNode> {
        self.nodes.get(node)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.keys()
    }

    /// Returns the nodes that the source does not confirm.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = (&NodeName, &ReportedNode)> {
        self.unconfirmed.iter().filter_map(|name| self.nodes.get_key_value(name))
    }

    /// Whether nodes are missing because all answers since then are empty.
    pub(crate) fn is_held(&self) -> bool {
        let held = Some(Absence::Missing { others_since: None });
        self.unconfirmed().any(|(_, node)| node.absence() == held)
    }

    /// Returns when a node was last reported.
    pub(crate) fn reported_at(&self, node: &ReportedNode) -> Instant {
        let is_listed = |part: usize| node.status == Status::Confirmed && node.parts & (1 << part) != 0;
        let answers = self.answers.iter().enumerate().filter(|(part, _)| is_listed(*part));
        answers.fold(node.reported_at, |at, (_, answer)| at.max(answer.at))
    }

    /// Returns when a node is silent unless it is reported again.
    pub(crate) fn expires_at(&self, node: &ReportedNode) -> Option<Instant> {
        let ttl = match node.status {
            Status::Confirmed if node.is_learned => None,
            Status::Confirmed => self.ttl,
            Status::Unconfirmed { absence: Absence::Restored | Absence::Replaced, .. } => {
                self.inherited_ttl()
            }
            Status::Unconfirmed { .. } => None,
        };
        let since = self.reported_at(node).max(self.listening_since.unwrap_or(node.reported_at));
        ttl.map(|ttl| later(since, ttl.max(node.ttl.unwrap_or_default())))
    }

    /// Returns the time to live of the nodes that the running strategy has not reported yet.
    fn inherited_ttl(&self) -> Option<Duration> {
        let awaits_heartbeats = self.spec.has_heartbeats && self.health.0 == Health::Running;
        self.ttl
            .or_else(|| (awaits_heartbeats && !self.unconfirmed.is_empty()).then_some(FIRST_HEARTBEAT_MAX))
    }

    /// Whether a heartbeat of a node has just arrived, and not before `since`.
    ///
    /// While reports do not expire, as in an outage of a registry, no node can send one. Then no attempt to
    /// connect has to wait.
    pub(crate) fn has_heartbeat(&self, name: &NodeName, since: Instant, now: Instant) -> bool {
        let Some(node) = self.nodes.get(name) else { return false };
        if self.ttl.is_none() {
            return !(self.awaits_list && matches!(self.health.0, Health::Starting | Health::Running));
        }
        let at = self.reported_at(node);
        node.status == Status::Confirmed && at >= since && now <= later(at, ANNOUNCEMENT_AGE_MAX)
    }

    /// Removes a node, and returns whether it was known.
    pub(crate) fn remove(&mut self, node: &NodeName) -> bool {
        self.set_removal(node, None);
        self.unconfirmed.remove(node);
        self.nodes.remove(node).is_some()
    }

    /// Adds a node from before the restart of the daemon.
    pub(crate) fn restore(&mut self, node: Node, is_heartbeat: bool, saved: &MemberTopology, now: Now) {
        let name = node.name().clone();
        let absence = if saved.silent { Absence::Silent } else { Absence::Restored };
        let status = Status::Unconfirmed { absence, since: now };
        let reported = ReportedNode::new(node.with_readiness(saved.readiness), is_heartbeat, Parts::MAX, now);
        let dead_at = saved.silent.then_some(now.instant);
        self.nodes.insert(name.clone(), ReportedNode { since: saved.since, dead_at, status, ..reported });
        self.unconfirmed.insert(name);
        self.has_answered = true;
    }

    /// Handles another configuration of the source. Its nodes stay until the new source has answered.
    pub(crate) fn replace_source(&mut self, now: Now) {
        for (name, node) in &mut self.nodes {
            if self.departures.is_leaving(node) {
                node.node = node.node.clone().with_leaving();
            }
            if node.absence() != Some(Absence::Silent) {
                node.status = Status::Unconfirmed { absence: Absence::Replaced, since: now };
            }
            node.parts = Parts::MAX;
            node.is_learned = false;
            self.unconfirmed.insert(name.clone());
        }
        self.answers.clear();
        self.local_parts = 0;
        self.local = None;
        // If the new source does not list the local node either, it is still leaving.
        self.departures.reset(self.departures.is_local_leaving().into());
        self.awaits_list = true;
        self.ttl = None;
    }

    /// Handles a new name of the local node, which the source may have reported as another node.
    pub(crate) fn set_local(&mut self, name: &NodeName) {
        let reported = self.nodes.get(name);
        self.local_parts = reported.map_or(0, |it| it.parts);
        self.local = reported.map(|it| it.node.clone());

        let is_confirmed = reported.is_some_and(|it| it.status == Status::Confirmed);
        self.departures.reset(if is_confirmed { self.local_parts } else { 0 });
        self.remove(name);
    }

    /// Sets the time when a node is removed.
    pub(crate) fn set_removal(&mut self, name: &NodeName, at: Option<Now>) {
        if let Some(node) = self.nodes.get_mut(name) {
            let old = std::mem::replace(&mut node.removed_at, at);
            self.removals.reschedule(name, old.map(|at| at.instant), at.map(|at| at.instant));
        }
    }

    /// Handles a node that has left some parts of the source. Returns whether the node was removed, which
    /// requires that no other part reports it, or can still report it.
    pub(super) fn leave(&mut self, name: &NodeName, parts: Parts) -> bool {
        let other_parts = self.known_parts() & !parts;
        let Some(node) = self.nodes.get_mut(name) else { return false };
        let is_absent = matches!(node.absence(), Some(Absence::Missing { .. } | Absence::Silent));
        if is_absent || node.parts & other_parts == 0 {
            return self.remove(name);
        }
        node.parts &= other_parts;
        false
    }

    /// Returns the set of all parts that have sent a report.
    fn known_parts(&self) -> Parts {
        (0..self.answers.len()).fold(0, |parts, index| parts | 1 << index)
    }

    /// Handles a known node that a complete answer lacks.
    pub(super) fn miss(&mut self, name: &NodeName, answer: CompleteAnswer) -> Option<NodeChange> {
        let CompleteAnswer { part, is_empty, at } = answer;
        let known_parts = self.known_parts();
        let node = self.nodes.get_mut(name)?;
        let others = node.parts & !part & known_parts;
        if others != 0 {
            // The node belongs to another part, whose own answers decide.
            if !matches!(node.absence(), Some(Absence::Missing { .. } | Absence::Silent)) {
                node.parts = others;
            }
            return None;
        }
        if !node.is_heartbeat && node.node.readiness() != Readiness::Ready {
            self.remove(name);
            return Some(NodeChange::left(name));
        }
        let (known, since) = match node.status {
            Status::Unconfirmed { absence: Absence::Missing { others_since }, since } => {
                (others_since, since)
            }
            _ => (None, at),
        };
        let others_since = known.or(if is_empty { None } else { Some(at) });
        let absence = Absence::Missing { others_since };
        if node.status == (Status::Unconfirmed { absence, since }) {
            return None;
        }
        self.set_absent(name, absence, since);
        Some(NodeChange::new(name))
    }

    /// Records that the source no longer confirms a node.
    fn set_absent(&mut self, name: &NodeName, absence: Absence, since: Now) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.status = Status::Unconfirmed { absence, since };
            self.unconfirmed.insert(name.clone());
        }
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = self.expiry_due.into_iter().chain(self.removals.next_due()).min();
        if self.is_running() { due } else { None }
    }

    /// Finds the nodes that were not reported again in time.
    pub(crate) fn expire(&mut self, now: Now) -> Vec<NodeChange> {
        if !self.is_running() || self.expiry_due.is_none_or(|due| due > now.instant) {
            return Vec::new();
        }
        let expiries = self.nodes.iter().filter_map(|(name, node)| Some((name, self.expires_at(node)?)));
        let (silent, others): (Vec<_>, Vec<_>) = expiries.partition(|(_, at)| *at <= now.instant);
        let next = others.into_iter().map(|(_, at)| at).min();
        let reason = ReasonCode::Silent.because("no heartbeat arrived in time");
        let changes: Vec<_> =
            silent.into_iter().map(|(name, _)| NodeChange::because(name, reason.clone())).collect();
        self.expiry_due = next.map(|next| next.min(self.next_search(now.instant).unwrap_or(next)));
        for change in &changes {
            self.set_absent(&change.node, Absence::Silent, now);
        }
        changes
    }

    /// Handles a node that its strategy reports as silent. A report about another incarnation changes nothing.
    pub(super) fn silence(&mut self, silent: &Node, now: Now) -> Option<NodeChange> {
        let known = self.nodes.get(silent.name())?;
        let is_other_incarnation =
            silent.incarnation().is_some_and(|it| Some(it) != known.node.incarnation());
        if is_other_incarnation || known.absence() == Some(Absence::Silent) {
            return None;
        }

        self.set_absent(silent.name(), Absence::Silent, now);
        Some(NodeChange::because(silent.name(), ReasonCode::Silent.because("its strategy has lost it")))
    }

    /// Replaces the own time to live of a heartbeat by that of the topology, which begins now.
    pub(crate) fn renew_heartbeat(&mut self, name: &NodeName, now: Instant) {
        if let Some(node) = self.nodes.get_mut(name).filter(|node| node.is_heartbeat && node.ttl.is_some()) {
            (node.reported_at, node.ttl) = (now, None);
        }
    }

    /// Makes a dead node silent until its next heartbeat. Without a time to live or a lease, a strategy need not report
    /// a living node again, so nothing changes.
    pub(crate) fn expire_heartbeat(&mut self, name: &NodeName, now: Now) {
        let has_ttl = self.get(name).is_some_and(|node| self.expires_at(node).is_some());
        let Some(node) = self.nodes.get_mut(name).filter(|node| node.is_heartbeat) else { return };
        // A node that is cut off from its peers may have renewed its entry until now.
        node.dead_at = Some(now.instant);
        if has_ttl || node.node.lease().is_some() || node.absence() == Some(Absence::Restored) {
            self.silence(&Node::new(name.clone()), now);
        }
    }

    /// Removes the nodes whose time has come. Beyond `members_max`, the nodes that have been down longest make
    /// room for others.
    pub(crate) fn remove_due(&mut self, now: Instant) -> Vec<NodeChange> {
        let mut changes = Vec::new();
        while self.is_running()
            && let Some(node) = self.next_removal(now)
        {
            let name = node.node.name();
            let change = match node.status {
                // Only a node that has said goodbye is due the moment it falls silent.
                Status::Unconfirmed { absence: Absence::Silent, since } if node.removed_at == Some(since) => {
                    NodeChange::left(name)
                }
                Status::Unconfirmed { absence: Absence::Silent, .. } => {
                    NodeChange::because(name, ReasonCode::Expired.because("down for too long"))
                }
                _ => NodeChange::because(
                    name,
                    ReasonCode::Missing.because("no longer reported by its strategy"),
                ),
            };
            self.remove(&change.node);
            changes.push(change);
        }
        changes
    }

    fn next_removal(&self, now: Instant) -> Option<&ReportedNode> {
        match self.removals.oldest(now) {
            Some(name) => self.nodes.get(name),
            None if self.nodes.len() <= self.spec.members_max => None,
            None => {
                self.removals.iter().filter_map(|name| self.nodes.get(name)).find(|node| node.is_evictable())
            }
        }
    }

    /// Handles the end of the strategy.
    pub(crate) fn stop(&mut self, now: Instant) {
        self.stopped_at.get_or_insert(now);
    }

    /// Handles the start of the strategy.
    pub(crate) fn start(&mut self, now: Now) {
        self.awaits_list = true;
        if self.spec.has_heartbeats && self.ttl.is_none() {
            let reported = self.nodes.iter_mut().filter(|(_, node)| !node.is_learned);
            for (name, node) in reported.filter(|(_, node)| node.status == Status::Confirmed) {
                node.status = Status::Unconfirmed { absence: Absence::Replaced, since: now };
                self.unconfirmed.insert(name.clone());
            }
        }
        let stopped_at = self.stopped_at.take().unwrap_or(now.instant);
        self.skip(now.instant.saturating_duration_since(stopped_at), now.instant);
    }

    /// Skips time in which no report could arrive: silent nodes have their full time again, and removals are
    /// later. Decide about the unconfirmed nodes again afterwards.
    pub(crate) fn skip(&mut self, time: Duration, now: Instant) {
        self.listening_since = Some(now);
        self.expiry_due = self.next_search(now);
        for name in &self.unconfirmed {
            if let Some(node) = self.nodes.get_mut(name) {
                node.skip(time);
            }
        }
    }

    /// Handles the time to live of a report.
    pub(super) fn set_ttl(&mut self, ttl: Option<Duration>, now: Instant) {
        self.ttl = ttl;
        self.expiry_due = self.expiry_due.into_iter().chain(self.next_search(now)).min();
    }

    fn next_search(&self, now: Instant) -> Option<Instant> {
        self.inherited_ttl().map(|ttl| later(now, EXPIRY_INTERVAL.max(ttl / SEARCHES_PER_TTL).min(ttl)))
    }
}
