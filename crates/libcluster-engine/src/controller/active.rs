//! The state that the controller is running, and what is left of earlier ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use cluster_core::{Snapshot, TopologyName, membership::ConnectorId};

use crate::desired::{DesiredConnector, DesiredState};

/// The active state, with its running connectors and the topologies that are being removed.
#[derive(Debug)]
pub(super) struct ActiveState {
    pub(super) desired: DesiredState,
    pub(super) connectors: BTreeMap<ConnectorId, DesiredConnector>,
    /// How many connector IDs have been handed out. They are never reused.
    connectors_count: u32,
    /// The connectors that the configuration asks for. Any other goes away with the last topology that uses
    /// it.
    wanted: BTreeSet<ConnectorId>,
    pub(super) removals: BTreeMap<TopologyName, PendingRemoval>,
}

/// A removed topology that is keeping its members for now.
#[derive(Debug)]
pub(super) struct PendingRemoval {
    /// Added topologies that must answer first.
    pub(super) awaited: Vec<TopologyName>,
    pub(super) deadline: Instant,
}

impl ActiveState {
    /// Returns the state before `first` is applied, in which nothing runs yet.
    pub(super) fn before(first: &DesiredState) -> Self {
        Self {
            desired: DesiredState { topologies: BTreeMap::new(), connectors: Vec::new(), ..first.clone() },
            connectors: BTreeMap::new(),
            connectors_count: 0,
            wanted: BTreeSet::new(),
            removals: BTreeMap::new(),
        }
    }

    /// Whether a topology can do without its strategy. That's the case for a watcher with a list of seeds: it has no
    /// node to announce, and the seeds tell it about the members.
    pub(super) fn is_strategy_optional(&self, name: &TopologyName) -> bool {
        self.desired.locals.is_empty()
            && self.desired.topologies.get(name).is_some_and(|it| !it.seeds.list().is_empty())
    }

    /// Gives each desired connector an ID, and records that these are now the wanted ones.
    ///
    /// A running connector with the same configuration is reused. Failing that, one with the same name and a
    /// topology in common is changed in place. Anything else gets a new ID.
    pub(super) fn match_connectors<'a>(
        &mut self,
        desired: &'a [DesiredConnector],
    ) -> BTreeMap<ConnectorId, &'a DesiredConnector> {
        let rules: [fn(&DesiredConnector, &DesiredConnector) -> bool; 2] = [
            |old, new| old.identity == new.identity,
            |old, new| {
                old.plugin.name == new.plugin.name
                    && old.topologies.iter().any(|it| new.topologies.contains(it))
            },
        ];
        let mut matched = BTreeMap::<ConnectorId, _>::new();
        let mut unmatched = Vec::from_iter(desired);

        for is_match in rules {
            for (id, old) in &self.connectors {
                if !matched.contains_key(id)
                    && let Some(index) = unmatched.iter().position(|new| is_match(old, new))
                {
                    matched.insert(*id, unmatched.remove(index));
                }
            }
        }
        for new in unmatched {
            matched.insert(ConnectorId(self.connectors_count), new);
            self.connectors_count += 1;
        }

        self.wanted = matched.keys().copied().collect();
        matched
    }

    /// Takes the connectors that no topology uses any more.
    pub(super) fn take_unused_connectors(&mut self) -> Vec<ConnectorId> {
        let unused = self.connectors.extract_if(.., |id, connector| {
            !self.wanted.contains(id)
                && !connector.topologies.iter().any(|name| self.removals.contains_key(name))
        });
        unused.map(|(id, _)| id).collect()
    }

    /// Returns the earliest deadline among the pending removals.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.removals.values().map(|removal| removal.deadline).min()
    }

    /// Takes the pending removals that have nothing left to wait for.
    pub(super) fn take_due(&mut self, snapshot: &Snapshot, now: Instant) -> Vec<TopologyName> {
        // An awaited topology that has itself been removed since will never answer.
        let has_answered =
            |name: &TopologyName| snapshot.topologies.get(name).is_none_or(|status| status.answered);
        let due = self
            .removals
            .extract_if(.., |_, removal| removal.awaited.iter().all(has_answered) || removal.deadline <= now);
        due.map(|(name, _)| name).collect()
    }
}
