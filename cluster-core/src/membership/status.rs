//! Derives each topology's status from its strategy and its connector.

use std::sync::Arc;

use cluster_types::{Health, Now, Reason, TopologyName};

use super::Membership;
use crate::{
    connections::{Connector, UNMANAGED_MAX},
    discovery::Topology,
    log::event::{Event, EventKind},
    members::topology_status::{NAMES_SHOWN_MAX, TopologyStatus},
};

impl Membership {
    /// Updates every topology's status. Only a change in its health or the reason causes an event.
    pub(super) fn publish_statuses(&mut self, now: Now) {
        let removed =
            Vec::from_iter(self.statuses.keys().filter(|name| !self.topologies.contains_key(*name)).cloned());
        for name in &removed {
            Arc::make_mut(&mut self.statuses).remove(name);
            self.publish_topology(name, Some("the topology was removed".into()), now);
        }

        let unjoined =
            self.topologies.iter().filter(|(_, it)| it.seeds().is_some_and(|seeds| !seeds.has_joined));
        self.overview.reach.unjoined = unjoined.map(|(name, _)| name.clone()).collect();
        self.overview.reach.awaits_seeds = self.topologies.values().any(Topology::awaits_seeds);

        self.overview.reach.awaited_services.clear();
        for (name, topology) in &mut self.topologies {
            if let Some(until) = topology.await_services(now.instant) {
                self.overview.reach.awaited_services.push((name.clone(), until));
            }
        }

        // This runs after every input, so it must not read the nodes of the topologies that the input didn't touch.
        let missing = Vec::from_iter(self.topologies.values_mut().map(Topology::take_missing));
        let mut changed = Vec::new();
        for ((name, topology), missing) in self.topologies.iter().zip(missing) {
            let old = self.statuses.get(name).map(Arc::as_ref);
            let new = self.status_without_missing(topology, old, now);
            let old_missing = old.map_or(&[][..], |old| &old.missing);
            let has_same_missing = missing.as_ref().is_none_or(|missing| missing == old_missing);
            if !has_same_missing || old.is_none_or(|old| without_missing(old) != new) {
                let missing = missing.unwrap_or_else(|| old_missing.to_vec());
                changed.push((name.clone(), TopologyStatus { missing, ..new }));
            }
        }

        for (name, new) in changed {
            let reason = new.reason.clone();
            let old = self.statuses.get(&name);
            let is_event = old.is_none_or(|old| (old.health, &old.reason) != (new.health, &new.reason));
            Arc::make_mut(&mut self.statuses).insert(name.clone(), Arc::new(new));
            if is_event {
                self.publish_topology(&name, reason, now);
            }
        }
    }

    /// Adds an event with the current status of a topology.
    pub(super) fn publish_topology(&mut self, name: &TopologyName, reason: Option<Reason>, now: Now) {
        self.revision = self.revision.saturating_add(1);
        self.events.push(Event {
            changed: Vec::new(),
            revision: self.revision,
            kind: EventKind::TopologyChanged,
            node: None,
            member: None,
            topology: Some(name.clone()),
            status: self.statuses.get(name).cloned(),
            reason,
            is_isolated: self.overview.is_isolated,
            at: now.wall,
        });
    }

    fn status_without_missing(
        &self,
        topology: &Topology,
        old: Option<&TopologyStatus>,
        now: Now,
    ) -> TopologyStatus {
        let connector = self.connector(topology);
        let unmanaged = connector.into_iter().flat_map(|connector| connector.unmanaged());
        let (health, reason) = self.health(topology);
        TopologyStatus {
            since: old.filter(|old| old.health == health).map_or(now.wall, |old| old.since),
            health,
            reason,
            answered: topology.has_answered(),
            includes_self: self.anchor.is_some() && topology.includes_local(),
            seeds_answer: topology.seeds_answer(),
            heartbeat_timeout_ms: topology
                .ttl()
                .map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            missing: Vec::new(),
            unmanaged: unmanaged.take(NAMES_SHOWN_MAX).cloned().collect(),
        }
    }

    fn health(&self, topology: &Topology) -> (Health, Option<Reason>) {
        let (health, reason) = topology.health();
        // The strategy's own trouble comes first.
        if !matches!(health, Health::Starting | Health::Running) {
            return (health, reason);
        }
        let connector = self.connector(topology);
        let name = connector.map_or("", |connector| &*connector.spec.name);
        if let Some(unavailable) = connector.and_then(|connector| connector.unavailable.as_ref()) {
            let reason = unavailable.clone().context(format_args!("connector {name} is unavailable"));
            (Health::Degraded, Some(reason))
        } else if topology.keeps_nodes_while_empty() {
            let reason = "the strategy reports no nodes; its last members stay for now";
            (Health::Degraded, Some(reason.into()))
        } else if let Some((health, problem)) = connector.and_then(|connector| connector.problem.as_ref()) {
            (*health, Some(problem.clone().context(format_args!("connector {name}"))))
        } else if let Some(error) = connector.and_then(Connector::list_error) {
            let reason = error.clone().context(format_args!("connector {name} cannot list its connections"));
            (Health::Degraded, Some(reason))
        } else if connector.is_some_and(Connector::has_too_many_unmanaged) {
            let reason = format!(
                "connector {name} reports {UNMANAGED_MAX} or more connections to nodes that no topology lists, so \
                 further ones are ignored"
            );
            (
                Health::Degraded,
                Some(Reason::new(reason).with_help("check that it lists only live connections")),
            )
        } else if topology.spec.expects_answers && topology.answers.are_all_missed() {
            let reason = Reason::new("none of the listed nodes has answered").with_help(
                "check that they run, and that the list has the names that they give themselves; or use it as seeds",
            );
            (Health::Degraded, Some(reason))
        } else {
            (health, reason)
        }
    }
}

fn without_missing(status: &TopologyStatus) -> TopologyStatus {
    TopologyStatus {
        reason: status.reason.clone(),
        missing: Vec::new(),
        unmanaged: status.unmanaged.clone(),
        ..*status
    }
}
