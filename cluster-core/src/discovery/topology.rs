//! One topology's nodes, and the timers that silence and remove them.
//!
//! A node goes *silent* when it isn't reported again within its time to live (TTL). The membership decides when to
//! remove a node, and this file keeps that deadline. Both timers pause while the strategy is stopped or the daemon is
//! frozen, so that our own failure never removes a node. A missing node's removal also pauses while its part fails. The
//! [parent module](super) has the states of a node.

use std::time::{Duration, Instant};

use cluster_types::{
    Allow, Health, Node, NodeName, Now, Readiness, Reason, ReasonCode, TopologyName, internal::later,
};
use tracing::debug;

use super::{
    answers::Answers,
    first_probes::FirstProbes,
    node_table::NodeTable,
    parts::{ListedBy, PartId, Parts},
    prune::PrunePolicy,
    reported_node::{Absence, Origin, ReportedNode, Status, daemon_of},
};
use crate::{
    connections::{ConnectorId, Recovery},
    members::member::MemberTopology,
    members::topology_status::{MissingNode, NAMES_SHOWN_MAX},
};

/// Shortest interval between scans for silent nodes. Being regular, this timer also reveals that the daemon was frozen.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How many scans a long time to live is divided into. A freeze between two of them goes unnoticed, so it has to be too
/// short to silence a live node.
const SCANS_PER_TTL: u32 = 10;
/// How long a strategy without a time to live gets to report the nodes that it inherits when it starts. It can't report
/// them as silent, because it has never heard of them.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_secs(30);
/// How long a heartbeat entitles us to dial its node. An attempt may have to wait for `dials_max` or for its connector,
/// and after a longer wait the address could belong to another node.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(2);

/// The topology settings that matter to the membership.
#[derive(Debug, Clone, PartialEq)]
pub struct TopologySpec {
    /// Name of the topology.
    pub name: TopologyName,
    /// Connector that connects the nodes. With one, a node is up only while it is connected.
    pub connector: Option<ConnectorId>,
    /// How the topology hears of its nodes.
    pub mode: TopologyMode,
    /// Whether the failure detector watches the nodes. If so, being listed isn't enough to be `up`.
    pub uses_failure_detector: bool,
    /// Whether the topology is `degraded` if it lists other nodes, and none of them has ever answered the failure
    /// detector. That's what a list with the wrong names looks like.
    pub expects_answers: bool,
    /// Networks to which the members' hosts and addresses are limited.
    pub allow: Allow,
    /// When to remove a member that the strategy has stopped reporting.
    pub prune: PrunePolicy,
    /// Whether it's normal for one part of the source to be empty, as it is for a host. [`PrunePolicy::hold`] then only
    /// applies while all parts are.
    pub parts_may_be_empty: bool,
    /// How many nodes the strategy may report, which bounds memory. A longer list is refused. Where nodes arrive one at
    /// a time, new ones are ignored instead, and those that have been silent longest are removed. Together with the
    /// nodes that the lists have dropped, a topology has at most twice as many, or four times while a part of its source
    /// hasn't answered since a restart or a reload.
    pub members_max: usize,
}

/// How a topology hears of its nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopologyMode {
    /// A source lists them. A report only shows that a node exists.
    Lists,
    /// They announce themselves, as with gossip and registries. Each report is a heartbeat that describes its node, and
    /// so is renewing a registry entry.
    Heartbeats,
    /// Like `Heartbeats`, but members are also learned from seeds. That needs [`TopologySpec::uses_failure_detector`].
    Seeds,
}

/// How far a daemon has come in joining a topology through its seeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeedStatus {
    /// Why the seeds don't lead to the cluster. It makes the topology `degraded`.
    pub problem: Option<Reason>,
    /// Whether the daemon is in contact with its cluster, through a seed or otherwise. Until it is, a service without
    /// members is unknown rather than empty.
    pub has_joined: bool,
    /// Whether there is a node that a new one has to reach before it serves, and hasn't reached yet. See
    /// [`Snapshot::awaits_seeds`](crate::Snapshot::awaits_seeds).
    pub awaits_peer: bool,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Topology {
    pub(crate) spec: TopologySpec,
    pub(super) nodes: NodeTable,
    /// It's only kept up to date with [`TopologySpec::expects_answers`].
    pub(crate) answers: Answers,
    pub(crate) first_probes: FirstProbes,
    pub(super) parts: Parts,
    pub(super) trouble: Trouble,
    /// Whether the strategy has yet to report its first list. Incremental changes need one as their base.
    awaits_list: bool,
    /// Whether we know the source's nodes, because every part has answered or they were restored.
    pub(super) has_answered: bool,
    /// Name of the local node.
    pub(super) local: Option<NodeName>,
    /// The local node's entry when it was last removed. The node stays a member, so the source's last word still matters.
    pub(crate) removed_local: Option<ReportedNode>,
    /// See [`Membership::set_missing_is_leaving`](crate::Membership::set_missing_is_leaving).
    pub(crate) missing_is_leaving: bool,
    /// Health that the strategy or its supervisor reported.
    pub(super) health: (Health, Option<Reason>),
    /// Whether the seeds have led to the cluster. `None` until that is known.
    pub(super) seeds: Option<SeedStatus>,
    /// Why the last report was refused, in whole or in part.
    pub(super) refusal: Option<Reason>,
    /// Whether a list's topology had no room for the last new service.
    pub(super) has_refused_service: bool,
    /// Time to live (TTL) of the last report: a node that is not reported again within it is silent.
    ttl: Option<Duration>,
    /// Since when reports can arrive: the strategy runs, and the daemon was not frozen.
    listening_since: Option<Instant>,
    /// When to scan for silent nodes next. It may be early, which saves rescheduling a timer on every heartbeat.
    expiry_due: Option<Instant>,
    /// When the strategy stopped. Until it runs again, no time passes for its nodes.
    stopped_at: Option<Instant>,
    /// Whether a remote node has been decided about or removed since [`Topology::take_missing`].
    has_changed: bool,
}

/// Whether the strategy says that it has a problem. That only pauses the removals of a source without parts, because it
/// doesn't say which part is failing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    None,
    /// The strategy has a problem, and hasn't sent a report since it began. The source counts as failing.
    Outage,
    /// The strategy has a problem, but has sent a report all the same.
    Partial,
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

    pub(super) fn because(node: &NodeName, reason: Reason) -> Self {
        Self { reason: Some(reason), ..Self::new(node) }
    }
}

/// A complete answer, as far as it concerns the nodes that are not in it.
#[derive(Debug, Clone, Copy)]
pub(super) struct CompleteAnswer {
    /// The part that has answered.
    pub(super) part: PartId,
    /// Whether the answer counts as empty for the nodes of that part.
    pub(super) is_empty: bool,
    /// The same for a node that could be in any part. `None` unless all of them have answered.
    pub(super) is_any_empty: Option<bool>,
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
            mode: TopologyMode::Lists,
            uses_failure_detector: false,
            expects_answers: false,
            allow: Allow::default(),
            prune,
            parts_may_be_empty: false,
            members_max: 100_000,
        }
    }

    pub(crate) fn has_heartbeats(&self) -> bool {
        self.mode != TopologyMode::Lists
    }

    pub(crate) fn has_seeds(&self) -> bool {
        self.mode == TopologyMode::Seeds
    }

    /// Whether a node is a [service](super::services) in a list's topology, which the list doesn't name.
    pub(crate) fn is_unnamed_service(&self, node: &ReportedNode) -> bool {
        !self.has_heartbeats() && node.daemon.is_some()
    }

    /// Whether the lists have no say about a node, because its daemon has. Without the failure detector, we never hear from
    /// that daemon, so the lists miss the node like any other.
    pub(super) fn leaves_to_daemon(&self, node: &ReportedNode) -> bool {
        self.uses_failure_detector && self.is_unnamed_service(node)
    }
}

impl Topology {
    pub(crate) fn new(spec: TopologySpec, local: Option<NodeName>) -> Self {
        Self {
            spec,
            nodes: NodeTable::default(),
            answers: Answers::default(),
            first_probes: FirstProbes::default(),
            parts: Parts::default(),
            trouble: Trouble::None,
            awaits_list: true,
            has_answered: false,
            local,
            removed_local: None,
            missing_is_leaving: false,
            health: (Health::Starting, None),
            seeds: None,
            refusal: None,
            has_refused_service: false,
            ttl: None,
            listening_since: None,
            expiry_due: None,
            stopped_at: None,
            has_changed: true,
        }
    }

    /// Returns the health that the strategy or its supervisor reported, unless we know of a more specific problem.
    pub(crate) fn health(&self) -> (Health, Option<Reason>) {
        let refused_list = self.parts.iter().find_map(|(_, part)| part.refusal.as_ref());
        let refused_services = self.services_refusal();
        let refusal = refused_list.or(self.refusal.as_ref()).or(refused_services.as_ref());
        let problem = match self.health.0 {
            Health::Denied | Health::Stopped => None,
            // If the source of the seeds fails, that is the better explanation.
            Health::Degraded => refusal,
            Health::Starting | Health::Running => refusal.or_else(|| self.seeds()?.problem.as_ref()),
        };
        match problem {
            Some(reason) => (Health::Degraded, Some(reason.clone())),
            None => self.health.clone(),
        }
    }

    /// Explains that a list's topology ignores new services, for as long as it's full.
    fn services_refusal(&self) -> Option<Reason> {
        (self.has_refused_service && self.room(1) == 0).then(|| {
            let max = self.spec.members_max;
            Reason::new(format!("new services are ignored: the topology is full, and members_max is {max}"))
                .with_help(
                    "raise members_max of the topology, which also counts the listed daemons' services",
                )
        })
    }

    pub(crate) fn set_health(&mut self, health: Health, reason: Option<Reason>, now: Instant) {
        self.health = (health, reason);
        // Inherited nodes only start to expire once the strategy is running.
        self.expiry_due = self.expiry_due.or_else(|| self.next_scan(now));

        // With seeds, a running strategy doesn't mean that the members are known.
        self.has_answered |= health == Health::Running && !self.spec.has_seeds();
    }

    /// Handles the strategy saying whether it has a problem. Returns the nodes whose timers have stopped or restarted.
    pub(crate) fn set_failing(&mut self, is_failing: bool, now: Instant) -> Vec<NodeChange> {
        let trouble = match (is_failing, self.trouble) {
            (false, _) => Trouble::None,
            (true, Trouble::None) => Trouble::Outage,
            (true, known) => known,
        };
        self.set_trouble(trouble, now)
    }

    pub(super) fn set_trouble(&mut self, trouble: Trouble, now: Instant) -> Vec<NodeChange> {
        if std::mem::replace(&mut self.trouble, trouble) == trouble { Vec::new() } else { self.pause(now) }
    }

    /// Stops the timers of the missing nodes whose parts fail, and restarts the others (the failed-source rule).
    /// Returns those nodes.
    pub(super) fn pause(&mut self, now: Instant) -> Vec<NodeChange> {
        let is_outage = self.trouble == Trouble::Outage && self.parts.find(None).is_some();
        let are_complete = self.parts.are_complete();

        let mut changes = Vec::new();
        self.nodes.update_unconfirmed(|node| {
            let part = node.listed_by.ids().first().and_then(|id| self.parts.get(*id));
            let is_answered = !is_outage && part.map_or(are_complete, |part| part.answer.is_complete());
            if node.set_paused(node.is_missing() && !is_answered, now) {
                changes.push(NodeChange::new(node.node.name()));
            }
        });
        changes
    }

    /// Whether the clock runs for this topology's nodes. It stops with the strategy, whose failure must not remove any.
    pub(crate) fn is_running(&self) -> bool {
        self.stopped_at.is_none()
    }

    pub(crate) fn has_answered(&self) -> bool {
        self.has_answered
    }

    /// Returns until when the daemon waits for the services of this topology's nodes, if it does. Call it after each input,
    /// because the wait begins as soon as the nodes are known.
    pub(crate) fn await_services(&mut self, now: Instant) -> Option<Instant> {
        if self.has_answered {
            self.first_probes.begin(now);
        }
        self.first_probes.awaited_until(now)
    }

    pub(crate) fn awaits_list(&self) -> bool {
        self.awaits_list
    }

    /// Whether a node counts as leaving because the lists have dropped it. Some sources, such as Nomad, remove
    /// a node before it stops, and it must not get requests while it shuts down.
    pub(crate) fn is_leaving(&self, node: &ReportedNode) -> bool {
        self.missing_is_leaving && node.has_dropped_out()
    }

    /// Whether the source would have to list a node before it can be up.
    ///
    /// Most lists are free to leave out the local node. With `prune.leaving`, one that has the service's other instances
    /// isn't. Until it has answered we assume so, or a starting node would be up until the first list says otherwise.
    pub(crate) fn must_list(&self, name: &NodeName) -> bool {
        let is_awaited = !self.has_answered && self.spec.connector.is_none();
        self.missing_is_leaving && (is_awaited || self.has_namesake(name))
    }

    /// Whether the source lists a node with the same basename (the part before the `@`). If it doesn't, it lists other
    /// services, and has no reason to include the local node.
    fn has_namesake(&self, name: &NodeName) -> bool {
        // Names are sorted, so it's enough to look at the two neighbors.
        self.nodes.namesakes(name).any(|node| node.status == Status::Confirmed)
    }

    /// Whether the strategy announces the local node, or lists it. An empty list doesn't drop it.
    pub(crate) fn includes_local(&self) -> bool {
        let is_listed = |local: &ReportedNode| {
            !matches!(local.absence(), Some(Absence::Missing { others_since: Some(_) }))
        };
        self.spec.has_heartbeats() || self.local().is_some_and(is_listed)
    }

    /// Returns the local node, if the topology has it.
    pub(crate) fn local(&self) -> Option<&ReportedNode> {
        self.nodes.get(self.local.as_ref()?)
    }

    pub(crate) fn is_local(&self, name: &NodeName) -> bool {
        self.local.as_ref() == Some(name)
    }

    /// Returns the number of nodes other than the local one.
    pub(super) fn remote_count(&self) -> usize {
        self.nodes.len() - usize::from(self.local().is_some())
    }

    pub(crate) fn ttl(&self) -> Option<Duration> {
        self.ttl
    }

    pub(crate) fn get(&self, node: &NodeName) -> Option<&ReportedNode> {
        self.nodes.get(node)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.iter().map(|(name, _)| name)
    }

    /// Returns the remote nodes that the source does not confirm.
    pub(crate) fn unconfirmed(&self) -> impl Iterator<Item = (&NodeName, &ReportedNode)> {
        let remote = self.nodes.unconfirmed().iter().filter(|name| !self.is_local(name));
        remote.filter_map(|name| Some((name, self.nodes.get(name)?)))
    }

    /// Like [`Topology::missing`], but returns `None` if no node can have changed since the last call.
    pub(crate) fn take_missing(&mut self) -> Option<Vec<MissingNode>> {
        std::mem::take(&mut self.has_changed).then(|| self.missing())
    }

    /// Describes the first few remote nodes that the source does not confirm.
    pub(crate) fn missing(&self) -> Vec<MissingNode> {
        let all = self.unconfirmed().filter_map(|(_, node)| node.missing(&self.spec.prune));
        all.take(NAMES_SHOWN_MAX).collect()
    }

    /// Whether remote nodes are kept although every list since the last one with them has been empty.
    pub(crate) fn keeps_nodes_while_empty(&self) -> bool {
        self.nodes.kept_while_empty().iter().any(|name| !self.is_local(name))
    }

    /// Returns when a node was last reported.
    pub(crate) fn reported_at(&self, node: &ReportedNode) -> Instant {
        node.renewed_at(&self.parts)
    }

    /// Returns when a node falls silent unless it is reported again.
    pub(crate) fn expires_at(&self, node: &ReportedNode) -> Option<Instant> {
        let ttl = match node.status {
            // The failure detector tells us when a learned node stops answering, and when the seeds drop a node.
            Status::Confirmed if node.is_learned() || node.is_hearsay() => None,
            // That time to live came from the strategy's last instance. The new one may be unable to reach its source.
            Status::Confirmed if self.awaits_list => None,
            Status::Confirmed => self.ttl,
            Status::Unconfirmed { absence: Absence::Restored | Absence::Replaced, .. } => {
                self.inherited_ttl()
            }
            Status::Unconfirmed { .. } => None,
        };

        // Time in which we weren't listening doesn't count against the node.
        let since = self.reported_at(node).max(self.listening_since.unwrap_or(node.reported_at));
        ttl.map(|ttl| later(since, ttl.max(node.ttl.unwrap_or_default())))
    }

    /// Returns the time to live of the nodes that the running strategy has not reported yet.
    fn inherited_ttl(&self) -> Option<Duration> {
        let awaits_heartbeats = self.spec.has_heartbeats() && self.health.0 == Health::Running;
        self.ttl.or_else(|| {
            (awaits_heartbeats && !self.nodes.unconfirmed().is_empty()).then_some(FIRST_HEARTBEAT_MAX)
        })
    }

    /// Whether a node's heartbeat has just arrived, and no earlier than `since`.
    ///
    /// While reports don't expire, as during a registry outage, no node can send one, so attempts don't wait for it.
    pub(crate) fn has_heartbeat(&self, name: &NodeName, since: Instant, now: Instant) -> bool {
        let Some(node) = self.nodes.get(name) else { return false };
        if self.ttl.is_none() {
            // A strategy that is still starting may be about to give us a time to live.
            return !(self.awaits_list && matches!(self.health.0, Health::Starting | Health::Running));
        }

        let at = self.reported_at(node);
        node.status == Status::Confirmed && at >= since && now <= later(at, HEARTBEAT_AGE_MAX)
    }

    /// Removes a node, if it is known.
    pub(crate) fn remove(&mut self, node: &NodeName) {
        self.set_removal(node, None);
        self.answers.set(node, None);
        self.first_probes.set(node, false);
        let removed = self.nodes.remove(node);
        if self.is_local(node) {
            self.removed_local = removed;
        }
    }

    /// Adds a node that was saved before the daemon restarted.
    pub(crate) fn restore(&mut self, node: Node, is_heartbeat: bool, saved: &MemberTopology, now: Now) {
        let name = node.name().clone();
        let absence = if saved.silent { Absence::Silent } else { Absence::Restored };
        let status = Status::Unconfirmed { absence, since: now };
        let node = node.with_readiness(saved.readiness);
        let daemon = if is_heartbeat { daemon_of(&node) } else { None };
        let reported = ReportedNode::new(node, Origin::of_report(is_heartbeat), ListedBy::Unknown, now);
        let dead_at = saved.silent.then_some(now.instant);
        self.nodes.insert(name, ReportedNode { since: saved.since, daemon, dead_at, status, ..reported });
    }

    /// Records that the saved state had another daemon's node in this topology, which counts as its answer.
    pub(crate) fn restore_answer(&mut self) {
        self.has_answered = true;
    }

    /// Handles a change to the source's configuration. The nodes stay until the new source has answered.
    pub(crate) fn replace_source(&mut self, now: Now) {
        // The new source may be about other services, so the local node must not go missing from it.
        self.forget_local();

        self.nodes.update_all(|node| {
            // No source has reported these, so a new one changes nothing about them.
            if node.is_hearsay() || self.spec.leaves_to_daemon(node) {
                return;
            }

            // The status below erases the sign that the node is leaving, so put it in the node itself.
            if self.missing_is_leaving && node.has_dropped_out() {
                node.node = node.node.clone().with_leaving();
            }
            if node.absence() != Some(Absence::Silent) {
                node.status = Status::Unconfirmed { absence: Absence::Replaced, since: now };
            }
            node.paused_at = None;
            node.unlisted_since = None;
            // The node is no longer learned, so it expires unless the new source reports it.
            node.origin = Origin::of_report(node.is_heartbeat());
        });

        self.forget_parts(now.instant);
        self.ttl = None;
    }

    /// Forgets what the parts have said, since the strategy's next run may have other ones.
    fn forget_parts(&mut self, now: Instant) {
        self.nodes.update_all(|node| {
            node.reported_at = node.renewed_at(&self.parts);
            node.listed_by = ListedBy::Unknown;
            node.lacked_by.clear();
        });
        self.parts = Parts::default();
        self.trouble = Trouble::None;
        self.awaits_list = true;
        self.pause(now);
    }

    /// Removes the nodes that `allow` excludes.
    pub(crate) fn remove_excluded(&mut self) -> Vec<NodeChange> {
        let reason = ReasonCode::Left.because("the option `allow` excludes the node");
        let excluded = self.names().filter(|name| !self.spec.allow.contains(name.host()));
        let changes = Vec::from_iter(excluded.map(|name| NodeChange::because(name, reason.clone())));
        for change in &changes {
            self.remove(&change.node);
        }
        changes
    }

    /// Handles the local node getting a new name, which the source may already have reported as a remote node.
    pub(crate) fn set_local(&mut self, name: &NodeName) {
        self.forget_local();
        self.local = Some(name.clone());
        self.has_changed = true;
    }

    /// Forgets everything that the source has said about the local node.
    fn forget_local(&mut self) {
        if let Some(local) = self.local.clone() {
            self.remove(&local);
        }
        self.removed_local = None;
    }

    /// Schedules or cancels a node's removal. Every change to a node ends here.
    pub(crate) fn set_removal(&mut self, name: &NodeName, at: Option<Now>) {
        self.has_changed |= !self.is_local(name);
        self.nodes.update(name, |node| node.removed_at = at);
    }

    /// Handles a node leaving one part of the source, or all of them. It is only removed if no other part reports it or
    /// still might. Returns whether it was.
    pub(super) fn leave(&mut self, name: &NodeName, part: Option<PartId>) -> bool {
        let Some(node) = self.nodes.get(name) else { return false };
        let is_absent = matches!(node.absence(), Some(Absence::Missing { .. } | Absence::Silent));
        if let Some(part) = part
            && !is_absent
            && self.parts.is_elsewhere(&node.listed_by, part)
        {
            self.nodes.update(name, |node| node.listed_by.remove(part));
            return false;
        }

        // This is the source's last word, which matters if the node is the local one.
        let readiness = if self.missing_is_leaving { Readiness::Leaving } else { Readiness::NotReady };
        self.nodes
            .update(name, |node| node.node = node.node.clone().with_readiness(readiness).with_not_serving());
        self.remove(name);
        true
    }

    /// Handles a known node that a complete answer lacks. Returns the change, unless another part still has the node or
    /// its status stays the same.
    pub(super) fn miss(&mut self, name: &NodeName, answer: CompleteAnswer) -> Option<NodeChange> {
        let CompleteAnswer { part, is_empty, is_any_empty, at } = answer;
        let node = self.nodes.get(name).filter(|node| !node.is_hearsay())?;

        let is_empty = match node.listed_by {
            ListedBy::Unknown => is_any_empty?,
            ListedBy::One(only) if only == part => is_empty,
            // The node belongs to another part, whose own answers decide.
            ListedBy::One(_) | ListedBy::Several(_) => {
                self.nodes.update(name, |node| node.listed_by.remove(part));
                return None;
            }
        };

        // If the source had already reported the node as not ready or terminating, its absence is no glitch and needs
        // no grace period.
        let has_left = !node.is_heartbeat() && node.node.readiness() != Readiness::Ready;

        // `prune.hold` runs from the first list without the node, and `prune.after` from the first of them that has
        // other nodes. Later lists must restart neither.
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
        if has_left {
            self.remove(name);
            return Some(NodeChange::left(name));
        }
        Some(NodeChange::new(name))
    }

    /// Records that the source no longer confirms a node.
    fn set_absent(&mut self, name: &NodeName, absence: Absence, since: Now) {
        self.nodes.update(name, |node| {
            debug!(node = %name, topology = %self.spec.name, ?absence, "node unconfirmed");
            node.status = Status::Unconfirmed { absence, since };
            node.paused_at = None;
        });
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = self.expiry_due.into_iter().chain(self.nodes.removals().next_due()).min();
        if self.is_running() { due } else { None }
    }

    /// Marks the nodes whose time to live has run out as silent.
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
        // Scan regularly even if nothing is about to expire. See `EXPIRY_INTERVAL`.
        self.expiry_due = next.map(|next| next.min(self.next_scan(now.instant).unwrap_or(next)));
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

    /// Restarts a heartbeat's time to live, using the topology's instead of its own longer one.
    pub(crate) fn renew_heartbeat(&mut self, name: &NodeName, now: Instant) {
        self.nodes.update(name, |node| {
            if node.is_heartbeat() && node.ttl.is_some() {
                node.reported_at = now;
                node.ttl = None;
            }
        });
    }

    /// Makes a dead node silent until its next heartbeat.
    ///
    /// If its reports have neither a time to live nor a lease, the node stays confirmed. Such a strategy need not
    /// report a live node again, so the silence might never end.
    pub(crate) fn expire_heartbeat(&mut self, name: &NodeName, now: Now) {
        let Some(node) = self.get(name).filter(|node| node.is_heartbeat()) else { return };
        let can_expire = self.expires_at(node).is_some()
            || node.node.lease().is_some()
            || node.absence() == Some(Absence::Restored);

        // A node that is cut off from its peers may have renewed its entry until now.
        self.nodes.update(name, |node| node.dead_at = Some(now.instant));
        if can_expire {
            self.silence(&Node::new(name.clone()), now);
        }
    }

    /// Removes the nodes that are due. Beyond `members_max`, those that have been down longest go early to make room.
    pub(crate) fn remove_due(&mut self, now: Instant) -> Vec<NodeChange> {
        let mut changes = Vec::new();
        while self.is_running()
            && let Some(node) = self.next_removal(now)
        {
            let change = NodeChange::because(node.node.name(), node.removal_reason());
            self.remove(&change.node);
            changes.push(change);
        }
        changes
    }

    fn next_removal(&self, now: Instant) -> Option<&ReportedNode> {
        match self.nodes.removals().oldest(now) {
            Some(name) => self.nodes.get(name),
            None if self.remote_count() <= self.spec.members_max => None,
            None => self
                .nodes
                .removals()
                .iter()
                .filter_map(|name| self.nodes.get(name))
                .find(|node| node.is_evictable()),
        }
    }

    /// Handles the strategy stopping.
    pub(crate) fn stop(&mut self, now: Instant) {
        self.stopped_at.get_or_insert(now);
    }

    /// Handles the strategy starting.
    pub(crate) fn start(&mut self, now: Now) {
        // Without a time to live, only the strategy can report a node as silent, and the new instance doesn't know the
        // old one's nodes.
        if self.spec.has_heartbeats() && self.ttl.is_none() {
            self.nodes.update_all(|node| {
                if !node.is_learned() && !node.is_hearsay() && node.status == Status::Confirmed {
                    node.status = Status::Unconfirmed { absence: Absence::Replaced, since: now };
                }
            });
        }

        let stopped_at = self.stopped_at.take().unwrap_or(now.instant);
        self.skip(now.instant.saturating_duration_since(stopped_at), now.instant);
        self.forget_parts(now.instant);
    }

    /// Discounts a period in which no report could arrive: every node gets its full time to live again, and removals
    /// move back. The caller must re-decide the unconfirmed nodes afterwards.
    pub(crate) fn skip(&mut self, time: Duration, now: Instant) {
        self.listening_since = Some(now);
        self.expiry_due = self.next_scan(now);
        self.nodes.update_unconfirmed(|node| node.skip(time));
    }

    /// Handles a list having arrived. Before an instance's first one, no node could be heard, so none counts as late.
    pub(super) fn end_wait_for_list(&mut self, now: Instant) {
        if self.awaits_list {
            self.awaits_list = false;
            // The list may have daemons that the saved state, or the last source, didn't have.
            self.first_probes.reset();
            self.listening_since = self.listening_since.map(|_| now);
        }
    }

    /// Adopts a report's time to live.
    pub(super) fn set_ttl(&mut self, ttl: Option<Duration>, now: Instant) {
        self.ttl = ttl;
        self.expiry_due = self.expiry_due.into_iter().chain(self.next_scan(now)).min();
    }

    fn next_scan(&self, now: Instant) -> Option<Instant> {
        self.inherited_ttl().map(|ttl| later(now, EXPIRY_INTERVAL.max(ttl / SCANS_PER_TTL).min(ttl)))
    }
}
