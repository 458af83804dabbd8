//! How the results of the failure detector combine with the reports of the strategies.

use std::sync::Arc;

use super::{Membership, cause::Cause, observed::Observed, restore};
use crate::{
    connections::Recovery,
    member::Member,
    name::NodeName,
    node::Node,
    observation::{Liveness, Observation},
    time::Now,
};

impl Membership {
    /// Handles a result of the failure detector. A result about a node that is not a member is ignored.
    pub fn handle_observation(&mut self, name: &NodeName, observation: Observation, now: Now) {
        if !self.members.contains_key(name) {
            return;
        }
        let observed = self.observations.entry(name.clone()).or_default();
        let before = observed.clone();
        observed.liveness = Some(observation.liveness);
        // Of a restored description, only a failure stays without an answer.
        let is_kept = |node: &Node| observation.liveness != Liveness::Unanswered || node.failure().is_some();
        observed.node = observation.node.or_else(|| observed.node.take().filter(is_kept));
        let is_back = before.liveness.is_some() && !before.is_available() && observed.is_available();
        let recovery = if is_back { Recovery::Ready } else { Recovery::None };
        let incarnation = |it: &Observed| it.node.as_ref().and_then(Node::incarnation);
        let has_restarted = incarnation(&before) != incarnation(observed);
        self.update(name, recovery, &Cause { has_restarted, ..Cause::default() }, now);
        self.resume_attempts(now);
        self.finish(now);
    }

    /// Keeps what the failure detector had reported before the restart of the daemon, until it reports again.
    /// If there is a failure detector, call this before [`Membership::restore`].
    pub fn restore_observations(&mut self) {
        for member in self.members.values().filter(|member| !member.is_self) {
            let observed = Observed { liveness: None, node: Some(restore::node(member)) };
            self.observations.insert(member.name.clone(), observed);
        }
    }

    /// Whether the failure detector decides about all members: each has answered, and none is up without
    /// answering.
    #[must_use]
    pub fn is_monitored(&self) -> bool {
        self.unmonitored.is_empty()
    }

    /// Returns the results that apply to a member. A conclusion does not apply to a later start that
    /// announces itself, because that start may have no failure detector.
    pub(super) fn observed(&self, name: &NodeName) -> Observed {
        let mut observed = self.observations.get(name).cloned().unwrap_or_default();
        let announcing = self.topologies.values().filter(|topology| topology.ttl.is_some());
        let announced = announcing.filter_map(|topology| topology.get(name)?.node.incarnation()).max();
        let observed_start = observed.node.as_ref().and_then(Node::incarnation);
        if observed.liveness.is_some_and(Liveness::is_dead)
            && observed_start.is_some_and(|it| Some(it) < announced)
        {
            observed = Observed { liveness: Some(Liveness::Unanswered), node: None };
        }
        if observed.liveness != Some(Liveness::Alive) && announced.is_some() {
            // The reports are more recent than the last description.
            observed.node = None;
        }
        observed
    }

    /// Updates the data that belongs to a member after its change.
    pub(super) fn index_observation(&mut self, name: &NodeName) {
        let member = self.members.get(name);
        let liveness = self.observations.get(name).and_then(|observed| observed.liveness);
        // A member that never answered counts even while it is down. Otherwise, the first node that reports
        // it would make its heartbeats rare, and so prolong the time-out at the other nodes.
        let is_unmonitored = |(member, liveness): (&Arc<Member>, Liveness)| {
            liveness == Liveness::Unanswered || (liveness.is_dead() && member.is_up())
        };
        if member.filter(|member| !member.is_self).zip(liveness).is_some_and(is_unmonitored) {
            self.unmonitored.insert(name.clone());
        } else {
            self.unmonitored.remove(name);
        }
        if member.is_none_or(|member| member.is_self) {
            self.observations.remove(name);
        }
    }
}
