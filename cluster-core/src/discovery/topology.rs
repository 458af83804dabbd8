//! One topology: the nodes that its source reports, and those that it does not confirm any more.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use super::{
    prune::PrunePolicy,
    reported_node::{Absence, Parts, ReportedNode, Status},
};
use crate::{
    connections::{ConnectorId, Reachability, Recovery},
    name::{NodeName, TopologyName},
    node::Node,
    reason::Reason,
    status::Health,
    time::{Now, later},
};

/// Longest time between two searches for silent nodes. This regular timer also reveals a frozen daemon.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time after an announcement in which an attempt to connect its node can start. An attempt may have to wait
/// for `dials_max` or for its connector. After a longer wait, the address may belong to another node.
const ANNOUNCEMENT_AGE_MAX: Duration = Duration::from_secs(2);

/// Settings of a topology that concern the membership.
#[derive(Debug, Clone)]
pub struct TopologySpec {
    /// Name of the topology.
    pub name: TopologyName,
    /// Connector that connects the nodes. Without one, a node is up while its source reports it as ready.
    pub connector: Option<ConnectorId>,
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
    pub(crate) awaits_list: bool,
    /// Whether the nodes of the source are known: each part of it has answered, or they were restored.
    pub(crate) has_answered: bool,
    /// Whether the source reports the local node as leaving. A draining node makes no connections.
    pub(crate) is_local_leaving: bool,
    /// Health that the strategy or its supervisor reported.
    pub(crate) health: (Health, Option<Reason>),
    /// Why the last report was refused.
    pub(crate) refusal: Option<Reason>,
    /// Time to live (TTL) of the last report: a node that is not reported again within it is silent.
    pub(crate) ttl: Option<Duration>,
    /// Since when reports can arrive: the strategy runs, and the daemon was not frozen.
    listening_since: Option<Instant>,
    /// Next search for silent nodes, and for nodes to remove. Both are lower bounds, so that a heartbeat does
    /// not have to reschedule a timer.
    expiry_due: Option<Instant>,
    removal_due: Option<Instant>,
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
    pub(crate) reason: Option<&'static str>,
}

impl NodeChange {
    pub(super) fn new(node: &NodeName) -> Self {
        Self { node: node.clone(), recovery: Recovery::None, reason: None }
    }

    pub(super) fn left(node: &NodeName) -> Self {
        Self::because(node, "the node left")
    }

    fn because(node: &NodeName, reason: &'static str) -> Self {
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

impl Topology {
    pub(crate) fn new(spec: TopologySpec) -> Self {
        Self {
            spec,
            nodes: BTreeMap::new(),
            unconfirmed: BTreeSet::new(),
            answers: Vec::new(),
            awaits_list: true,
            has_answered: false,
            is_local_leaving: false,
            health: (Health::Starting, None),
            refusal: None,
            ttl: None,
            listening_since: None,
            expiry_due: None,
            removal_due: None,
            stopped_at: None,
        }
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
        let is_awaited = matches!(
            node.status,
            Status::Confirmed | Status::Unconfirmed { absence: Absence::Restored | Absence::Replaced, .. }
        );
        let since = self.reported_at(node).max(self.listening_since.unwrap_or(node.reported_at));
        self.ttl.filter(|_| is_awaited).map(|ttl| later(since, ttl))
    }

    /// Whether this topology allows an attempt to connect a node that is due since `due`.
    ///
    /// If reports expire, the nodes announce themselves. Then each attempt requires its own announcement, as
    /// in libcluster. Otherwise, it could reach a node of another cluster that has received the name of a
    /// crashed node.
    pub(crate) fn allows_attempt(&self, name: &NodeName, due: Instant, now: Instant) -> bool {
        let Some(node) = self.nodes.get(name) else { return false };
        if self.ttl.is_none() {
            // Until the first report, it is unknown whether reports expire. A source that fails sends none.
            return !(self.awaits_list && matches!(self.health.0, Health::Starting | Health::Running));
        }
        let at = self.reported_at(node);
        node.status == Status::Confirmed && at >= due && now <= later(at, ANNOUNCEMENT_AGE_MAX)
    }

    /// Removes a node, and returns whether it was known.
    pub(crate) fn remove(&mut self, node: &NodeName) -> bool {
        self.unconfirmed.remove(node);
        self.nodes.remove(node).is_some()
    }

    /// Adds a node from before the restart of the daemon.
    pub(crate) fn restore(&mut self, node: Node, since: SystemTime, is_silent: bool, now: Now) {
        let name = node.name().clone();
        let absence = if is_silent { Absence::Silent } else { Absence::Restored };
        let status = Status::Unconfirmed { absence, since: now };
        self.nodes
            .insert(name.clone(), ReportedNode { since, status, ..ReportedNode::new(node, Parts::MAX, now) });
        self.unconfirmed.insert(name);
        self.removal_due = Some(now.instant);
        self.has_answered = true;
    }

    /// Handles another configuration of the source. Its nodes stay until the new source has answered.
    pub(crate) fn replace_source(&mut self, now: Now) {
        for (name, node) in &mut self.nodes {
            if node.absence() != Some(Absence::Silent) {
                node.status = Status::Unconfirmed { absence: Absence::Replaced, since: now };
            }
            node.parts = Parts::MAX;
            self.unconfirmed.insert(name.clone());
        }
        self.answers.clear();
        self.is_local_leaving = false;
        self.awaits_list = true;
        self.ttl = None;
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
        if node.node.is_leaving() || !node.node.is_ready() {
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
        let status = Status::Unconfirmed { absence: Absence::Missing { others_since }, since };
        if node.status == status {
            return None;
        }
        node.status = status;
        self.unconfirmed.insert(name.clone());
        self.removal_due = Some(at.instant);
        Some(NodeChange::new(name))
    }

    /// Returns the next deadline. A stopped strategy has none, because a failure must not remove nodes.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = self.expiry_due.into_iter().chain(self.removal_due).min();
        due.filter(|_| self.stopped_at.is_none())
    }

    /// Recomputes the removals with the next time-out, because they depend on connections and settings.
    pub(crate) fn check_removals(&mut self, now: Instant) {
        if !self.unconfirmed.is_empty() {
            self.removal_due = Some(now);
        }
    }

    pub(crate) fn handle_timeout(
        &mut self,
        now: Now,
        reachability: impl Fn(&NodeName) -> Reachability,
    ) -> Vec<NodeChange> {
        let is_due = |due: Option<Instant>| due.is_some_and(|due| due <= now.instant);
        let mut changes = Vec::new();
        if self.stopped_at.is_some() {
            return changes;
        }
        if is_due(self.expiry_due) {
            self.expire(now, &mut changes);
        }
        if is_due(self.removal_due) {
            self.remove_due(now.instant, reachability, &mut changes);
        }
        changes
    }

    /// Finds the nodes that were not reported again in time. A node that was leaving has left.
    fn expire(&mut self, now: Now, changes: &mut Vec<NodeChange>) {
        let expiries = self.nodes.iter().filter_map(|(name, node)| Some((name, self.expires_at(node)?)));
        let (silent, others): (Vec<_>, Vec<_>) = expiries.partition(|(_, at)| *at <= now.instant);
        let next = others.into_iter().map(|(_, at)| at).min();
        let next = next.map(|next| next.min(later(now.instant, EXPIRY_INTERVAL)));
        let silent: Vec<_> = silent.into_iter().map(|(name, _)| name.clone()).collect();
        self.expiry_due = next;
        if !silent.is_empty() {
            self.removal_due = Some(now.instant);
        }
        for name in silent {
            let node = self.nodes.get_mut(&name).filter(|node| !node.node.is_leaving());
            if let Some(node) = node {
                node.status = Status::Unconfirmed { absence: Absence::Silent, since: now };
                self.unconfirmed.insert(name.clone());
                changes.push(NodeChange::because(&name, "no heartbeat arrived in time"));
            } else {
                self.remove(&name);
                changes.push(NodeChange::left(&name));
            }
        }
    }

    /// Removes the nodes that were not confirmed for too long.
    fn remove_due(
        &mut self,
        now: Instant,
        reachability: impl Fn(&NodeName) -> Reachability,
        changes: &mut Vec<NodeChange>,
    ) {
        let (mut due, mut silent) = (Vec::new(), Vec::new());
        self.removal_due = None;
        for (name, node) in self.unconfirmed() {
            match self.removed_at(node, reachability(name)) {
                Some(at) if at <= now => due.push(name.clone()),
                Some(at) if node.absence() == Some(Absence::Silent) => silent.push((at, name.clone())),
                _ => {}
            }
        }
        // The nodes that have been down longest make room for others.
        silent.sort_unstable();
        let excess = self.nodes.len().saturating_sub(due.len()).saturating_sub(self.spec.members_max);
        due.extend(silent.drain(..excess.min(silent.len())).map(|(_, name)| name));
        for name in &due {
            let is_silent = self.nodes.get(name).is_some_and(|node| node.absence() == Some(Absence::Silent));
            let reason = if is_silent { "down for too long" } else { "no longer reported by its strategy" };
            self.remove(name);
            changes.push(NodeChange::because(name, reason));
        }
        let left = self.unconfirmed();
        let left = left.filter_map(|(name, node)| self.removed_at(node, reachability(name)));
        self.removal_due = left.min();
    }

    fn removed_at(&self, node: &ReportedNode, reachability: Reachability) -> Option<Instant> {
        node.removed_at(&self.spec.prune, reachability).map(|at| at.instant)
    }

    /// Handles the end of the strategy.
    pub(crate) fn stop(&mut self, now: Instant) {
        self.stopped_at.get_or_insert(now);
    }

    /// Handles the start of the strategy.
    pub(crate) fn start(&mut self, now: Instant) {
        self.awaits_list = true;
        let stopped_at = self.stopped_at.take().unwrap_or(now);
        self.skip(now.saturating_duration_since(stopped_at), now);
    }

    /// Skips time in which no report could arrive: silent nodes have their full time again, and removals are
    /// later.
    pub(crate) fn skip(&mut self, time: Duration, now: Instant) {
        self.listening_since = Some(now);
        self.expiry_due = self.ttl.map(|ttl| later(now, ttl.min(EXPIRY_INTERVAL)));
        self.removal_due = self.removal_due.map(|due| later(due, time));
        for name in &self.unconfirmed {
            if let Some(node) = self.nodes.get_mut(name) {
                node.skip(time);
            }
        }
    }

    /// Handles the time to live of a report.
    pub(super) fn set_ttl(&mut self, ttl: Option<Duration>, now: Instant) {
        self.ttl = ttl;
        let due = ttl.map(|ttl| later(now, ttl.min(EXPIRY_INTERVAL)));
        self.expiry_due = self.expiry_due.into_iter().chain(due).min();
    }
}
