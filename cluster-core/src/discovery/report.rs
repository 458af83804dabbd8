//! Compares a strategy's reports with the nodes we already know. A report is validated in full before it changes
//! anything.
//!
//! A report is either a list or incremental changes, and covers one part of the source. The [parent module](super)
//! describes what becomes of a node that a report confirms or lacks.

use std::sync::Arc;

use super::{
    reported_node::{Absence, Parts, ReportedNode, Status},
    topology::{Answer, CompleteAnswer, NodeChange, Topology, TopologySpec},
};
use crate::{
    allow::Allow,
    connections::Recovery,
    health::Health,
    name::{NodeName, TopologyName},
    node::{Node, NodeError, NodeRef},
    reason::Reason,
    time::{Now, later},
    view::{Changes, Completeness, NodeList, PARTS_MAX, Report, View},
};

/// Why a report was refused. The membership is unchanged, and the topology is degraded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReportRefused {
    /// There is no topology with this name.
    #[error("bug: no topology {0}")]
    UnknownTopology(TopologyName),
    /// A record is not valid.
    #[error("report refused: {0}")]
    Invalid(#[from] NodeError),
    /// A strategy has to report a list before it reports changes.
    #[error("report refused: the strategy reported changes before its first list")]
    ChangesBeforeList,
    /// The source has more than [`PARTS_MAX`] parts.
    #[error("report refused: a source has at most {PARTS_MAX} parts")]
    TooManyParts,
}

/// What a valid report has changed.
#[derive(Debug, Default)]
pub(crate) struct Accepted {
    pub(crate) changes: Vec<NodeChange>,
    /// Number of new nodes that were ignored because of `members_max`.
    pub(crate) refused: usize,
}

/// Evidence that a node is alive, apart from its heartbeats.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Living {
    /// Incarnation that answers the failure detector, or was up before the daemon restarted.
    pub(crate) incarnation: Option<u64>,
    /// Whether that evidence takes precedence over [unauthenticated](Node::with_unauthenticated) reports.
    pub(crate) is_protected: bool,
}

/// How a list differs from the known nodes.
#[derive(Debug, Default)]
struct Difference {
    /// Nodes that are new, described differently, or not confirmed yet.
    listed: Vec<Node>,
    /// Known nodes that are not in the list.
    missing: Vec<NodeName>,
}

/// When a report arrived, and which part of the source sent it.
#[derive(Debug, Clone, Copy)]
struct Confirmation {
    now: Now,
    /// The part that reports the node.
    part: Parts,
}

impl Topology {
    /// Applies a report. A refusal, or hitting `members_max`, degrades the topology until the next report.
    pub(crate) fn handle_report(
        &mut self,
        report: Report,
        living: impl Fn(&NodeName) -> Living,
        now: Now,
    ) -> Result<Accepted, ReportRefused> {
        let accepted = self.admit(report).and_then(|report| match report {
            Report::Reset(view) => self.handle_list(view, now),
            Report::Apply(changes) => self.handle_changes(&changes, living, now),
        });

        self.refusal = match &accepted {
            Ok(accepted) => self.limit_reason(accepted.refused),
            Err(refused) => Some(refused.to_string().into()),
        };
        // A valid report shows that the strategy works, even if it never says so.
        if accepted.is_ok() && self.health.0 == Health::Starting {
            self.health = (Health::Running, None);
        }
        accepted
    }

    /// Takes the nodes that can't be members out of a report, along with the addresses that `allow` excludes.
    fn admit(&self, mut report: Report) -> Result<Report, ReportRefused> {
        let TopologySpec { name, allow, has_seeds, .. } = &self.spec;
        // Most topologies have no such limits, and a long list is expensive to decode.
        if *allow == Allow::default() && !has_seeds {
            return Ok(report);
        }

        let (Report::Reset(View { nodes, .. }) | Report::Apply(Changes { upserts: nodes, .. })) = &mut report;
        let mut admitted = Vec::new();
        for node in decode(nodes)? {
            // With seeds, the topology's name tells clusters apart, even if they hear each other's heartbeats.
            let is_foreign =
                *has_seeds && node.daemon().is_some_and(|(_, topology)| topology != name.as_str());
            if self.is_local(node.name()) || (allow.contains(node.name().host()) && !is_foreign) {
                admitted.push(allow.restrict(&node));
            }
        }
        *nodes = admitted.into_iter().collect();
        Ok(report)
    }

    /// Confirms or adds a node with the description in its answer to the failure detector.
    pub(super) fn learn(&mut self, node: &Node, now: Now) {
        let confirmation = Confirmation { now, part: 1 };
        let mut accepted = Accepted::default();
        let new = self.confirm_known(vec![self.spec.allow.restrict(node)], confirmation, &mut accepted);
        self.add(new, confirmation, &mut accepted);
        self.refusal = self.limit_reason(accepted.refused);
        if let Some(known) = self.nodes.get_mut(node.name()) {
            known.is_learned = true;
        }
    }

    /// Explains why new nodes were ignored, if any were.
    fn limit_reason(&self, refused: usize) -> Option<Reason> {
        (refused > 0).then(|| {
            let max = self.spec.members_max;
            let message = format!("new nodes are ignored ({refused}): the topology has {max} members");
            Reason::new(message).with_help("raise members_max of the topology")
        })
    }

    fn handle_list(&mut self, view: View, now: Now) -> Result<Accepted, ReportRefused> {
        let View { part, completeness, ttl, nodes } = view;
        let is_complete = completeness == Completeness::Complete;
        let index = self.part_index(part.as_ref())?;
        let Difference { listed, missing } = self.difference(index, &nodes)?;

        // Nothing below can fail.
        self.add_part(index, part, now);

        let mut accepted = Accepted::default();
        let confirmation = Confirmation { now, part: 1 << index };
        let without = CompleteAnswer { part: 1 << index, is_empty: nodes.is_empty(), at: now };
        if is_complete {
            // Mark the missing nodes before adding new ones, because they free up places under `members_max`.
            accepted.changes.extend(missing.iter().filter_map(|name| self.miss(name, without)));
        }
        let new = self.confirm_known(listed, confirmation, &mut accepted);
        if is_complete {
            // Nodes that were already unconfirmed are missing from this answer too, which may start their removal
            // timer.
            let unconfirmed: Vec<_> = self.unconfirmed.iter().cloned().collect();
            accepted.changes.extend(unconfirmed.iter().filter_map(|name| self.miss(name, without)));
        }
        self.add(new, confirmation, &mut accepted);

        self.end_wait_for_list(now.instant);
        self.set_ttl(ttl, now.instant);

        // An empty partial list only announces its part, whose real answer is still to come.
        let is_answer = is_complete || !nodes.is_empty();
        if !is_complete {
            self.renew(&nodes, now);
        }

        if let Some(answer) = self.answers.get_mut(index) {
            if is_complete {
                answer.at = now.instant;
            }
            answer.is_awaited &= !is_answer;
        }
        self.has_answered |= self.answers.iter().all(|answer| !answer.is_awaited);
        Ok(accepted)
    }

    /// Renews the nodes in a partial list. A complete list renews its whole part at once, through [`Answer::at`].
    fn renew(&mut self, nodes: &NodeList, now: Now) {
        for name in nodes.iter().filter_map(|record| str::from_utf8(record.name).ok()) {
            if let Some(known) = self.nodes.get_mut(name) {
                known.reported_at = now.instant;
            }
        }
    }

    /// Returns a part's index, or the next free one if the part is new.
    fn part_index(&self, part: Option<&Arc<str>>) -> Result<usize, ReportRefused> {
        let known = self.answers.iter().position(|answer| answer.part.as_ref() == part);
        let index = known.unwrap_or(self.answers.len());
        if index < PARTS_MAX { Ok(index) } else { Err(ReportRefused::TooManyParts) }
    }

    /// Adds a part if it is new.
    fn add_part(&mut self, index: usize, part: Option<Arc<str>>, now: Now) {
        if index >= self.answers.len() {
            self.answers.push(Answer { part, at: now.instant, is_awaited: true });
        }
    }

    /// Applies incremental changes. If a node appears in several lists, an upsert beats a removal, which beats silence.
    fn handle_changes(
        &mut self,
        changes: &Changes,
        living: impl Fn(&NodeName) -> Living,
        now: Now,
    ) -> Result<Accepted, ReportRefused> {
        if self.awaits_list() {
            return Err(ReportRefused::ChangesBeforeList);
        }
        let mut upserts = decode(&changes.upserts)?;
        // A heartbeat that is marked as a candidate may be a replay, so only an answer to the failure detector can make
        // its node a member.
        upserts.retain(|node| !node.is_candidate());
        let removals = decode(&changes.removals)?;
        let silent = decode(&changes.silent)?;

        let index = self.part_index(changes.part.as_ref())?;
        if changes.part.is_some() || !upserts.is_empty() {
            self.add_part(index, changes.part.clone(), now);
        }

        // A removal without a part applies to the whole source.
        let left_parts = if changes.part.is_some() { 1 << index } else { Parts::MAX };
        let is_upserted =
            |name: &NodeName| upserts.binary_search_by(|upsert| upsert.name().cmp(name)).is_ok();
        let mut accepted = Accepted::default();
        for mut removal in removals {
            let is_unauthenticated = removal.take_unauthenticated();
            let name = removal.name();
            let living = living(removal.name());
            // An old incarnation's goodbye must not remove its successor.
            let is_earlier = self.spec.has_heartbeats
                && removal.incarnation().is_some_and(|it| Some(it) < living.incarnation);
            if is_upserted(name) || is_earlier {
                continue;
            }
            if is_unauthenticated && living.is_protected {
                // Anyone could have sent this, so only mark the member silent. It's removed as soon as its own daemon
                // confirms that it has left.
                accepted.changes.extend(self.silence(&removal, now));
            } else if self.leave(name, left_parts) {
                accepted.changes.push(NodeChange::left(name));
            }
        }
        for node in silent.iter().filter(|node| !is_upserted(node.name())) {
            accepted.changes.extend(self.silence(node, now));
        }

        // Only upserts come with a time to live.
        if !upserts.is_empty() {
            self.set_ttl(changes.ttl, now.instant);
        }
        let confirmation = Confirmation { now, part: 1 << index };
        let new = self.confirm_known(upserts, confirmation, &mut accepted);
        self.add(new, confirmation, &mut accepted);
        Ok(accepted)
    }

    /// Compares a list with the known nodes. An unchanged record is compared as bytes, and is not decoded.
    fn difference(&self, part: usize, nodes: &NodeList) -> Result<Difference, NodeError> {
        let mut difference = Difference::default();
        // Both sides are sorted by name, so one pass is enough.
        let mut known = self.nodes.iter().peekable();
        for record in nodes.iter() {
            while let Some((name, _)) = known.next_if(|(name, _)| name.as_str().as_bytes() < record.name) {
                difference.missing.push(name.clone());
            }
            let same = known.next_if(|(name, _)| name.as_str().as_bytes() == record.name);
            difference.compare(record, same.map(|(_, known)| known), part)?;
        }
        difference.missing.extend(known.map(|(name, _)| name.clone()));
        Ok(difference)
    }

    /// Confirms the nodes that are known. Returns the others.
    fn confirm_known(
        &mut self,
        nodes: Vec<Node>,
        Confirmation { now, part }: Confirmation,
        accepted: &mut Accepted,
    ) -> Vec<Node> {
        let mut new = Vec::new();
        for mut node in nodes {
            let Some(known) = self.nodes.get_mut(node.name()) else {
                new.push(node);
                continue;
            };

            // A registry goes on reporting a dead node until its lease runs out. That isn't a sign of life.
            let is_same_incarnation = node.incarnation() == known.node.incarnation();
            let is_leased =
                known.dead_at.zip(node.lease()).is_some_and(|(at, lease)| now.instant < later(at, lease));
            if is_same_incarnation && is_leased {
                continue;
            }
            known.dead_at = None;

            // These describe the report rather than the node, so they must not count as a change.
            known.ttl = node.take_ttl();
            known.is_unauthenticated = node.take_unauthenticated();
            let absence = known.absence();
            // The same description means something else in a heartbeat than in a list.
            let is_changed =
                absence.is_some() || known.node != node || known.is_heartbeat != self.spec.has_heartbeats;
            known.is_heartbeat = self.spec.has_heartbeats;
            known.is_learned = false;
            known.is_hearsay = false;

            if is_changed {
                let recovery = recovery(known, &node);
                accepted.changes.push(NodeChange { recovery, ..NodeChange::new(node.name()) });
                known.node = node;
            }

            known.reported_at = now.instant;
            // An unconfirmed node's `parts` may be only a guess at which parts have it, so replace them instead of
            // adding to them.
            known.parts = if absence.is_some() { part } else { known.parts | part };
            known.status = Status::Confirmed;
            if absence.is_some() {
                self.unconfirmed.remove(known.node.name());
            }
        }
        new
    }

    /// Adds as many new nodes as there is room for. The local node needs none.
    fn add(&mut self, mut nodes: Vec<Node>, confirmation: Confirmation, accepted: &mut Accepted) {
        if nodes.is_empty() {
            return;
        }
        let Confirmation { now, part } = confirmation;
        let local = nodes.extract_if(.., |node| self.is_local(node.name())).next();
        let room = self.room();
        accepted.refused = nodes.len().saturating_sub(room);
        nodes.truncate(room);
        nodes.extend(local);
        accepted.changes.extend(nodes.iter().map(|node| NodeChange::new(node.name())));

        let many = nodes.len() >= self.nodes.len();
        let is_heartbeat = self.spec.has_heartbeats;
        let nodes = nodes
            .into_iter()
            .map(|node| (node.name().clone(), ReportedNode::new(node, is_heartbeat, part, now)));
        if many {
            // Building the tree in one go takes half the memory.
            self.nodes.append(&mut nodes.collect());
        } else {
            self.nodes.extend(nodes);
        }
    }

    /// Returns how many new nodes the topology can take.
    ///
    /// Only confirmed nodes count toward `members_max`, so that a rollout can replace every node at once. Including the
    /// missing ones, the limit is twice that. Silent nodes that are down get evicted when room is needed.
    pub(super) fn room(&self) -> usize {
        let max = self.spec.members_max;
        let all = self.remote_count();
        let confirmed = all.saturating_sub(self.unconfirmed().count());
        let silent = self.unconfirmed().filter(|(_, node)| node.is_evictable()).count();
        max.saturating_sub(confirmed).min(max.saturating_mul(2).saturating_sub(all.saturating_sub(silent)))
    }
}

impl Difference {
    fn compare(
        &mut self,
        record: NodeRef<'_>,
        known: Option<&ReportedNode>,
        part: usize,
    ) -> Result<(), NodeError> {
        match known.filter(|known| record.is(&known.node)) {
            Some(known) => {
                // The bytes are the same, but the node may have been missing, or be new to this part.
                if known.status != Status::Confirmed || known.parts & (1 << part) == 0 {
                    self.listed.push(known.node.clone());
                }
            }
            None => self.listed.push(record.to_node()?),
        }
        Ok(())
    }
}

fn decode(nodes: &NodeList) -> Result<Vec<Node>, NodeError> {
    nodes.iter().map(|record| record.to_node()).collect()
}

/// Returns how a known node has recovered according to its new description, or [`Recovery::None`] if it hasn't.
fn recovery(known: &ReportedNode, node: &Node) -> Recovery {
    let incarnations = known.node.incarnation().zip(node.incarnation());
    if incarnations.is_some_and(|(old, new)| old != new) {
        Recovery::Started
    } else if node.serves() && !known.node.serves() {
        Recovery::Ready
    } else if known.absence() == Some(Absence::Silent) {
        Recovery::Resumed
    } else {
        Recovery::None
    }
}
