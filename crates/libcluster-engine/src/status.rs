//! What the controller shares with other threads besides the members: the topologies' statistics and the local node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Instant, SystemTime},
};

use cluster_core::{DiscoveryErrors, Health, Isolation, LocalKey, NodeName, Reason, TopologyName};
use parking_lot::Mutex;

use crate::{
    check::HealthCheck,
    desired::{DesiredTopology, ResolvedPlugin},
    proof_of_running::ProofOfRunning,
};

/// The maximum number of counters per topology.
const COUNTERS_MAX: usize = 128;

#[derive(Debug, Default)]
pub(crate) struct SharedStatus {
    topologies: Mutex<BTreeMap<TopologyName, TopologyStats>>,
    /// An entry for each topology's strategy, and another for its connector.
    proof_of_running: Mutex<Vec<(TopologyName, ProofOfRunning)>>,
    finders: Mutex<BTreeMap<String, FinderStats>>,
    /// The local node's name, if known.
    node: Mutex<Option<NodeName>>,
    /// Each local node's current health check.
    checks: Mutex<BTreeMap<LocalKey, Arc<dyn HealthCheck>>>,
}

/// What runs a topology, and how that has gone so far.
#[derive(Debug, Clone, Default)]
pub struct TopologyStats {
    /// The strategy's name, or `seeds` if there is none.
    pub strategy: String,
    /// The plugin that contains the strategy.
    pub plugin: Option<String>,
    /// That plugin's version.
    pub plugin_version: Option<String>,
    /// Where the strategy runs.
    pub isolation: Isolation,
    /// The connector's name, or `none`.
    pub connector: String,
    /// Where the connector runs.
    pub connector_isolation: Option<Isolation>,
    /// The strategy's and the connector's own counters.
    pub counters: BTreeMap<String, u64>,
    /// How often the strategy was restarted.
    pub restarts: u32,
    /// When the strategy last reported.
    pub last_report: Option<SystemTime>,
    /// When the membership last accepted a report.
    pub last_success: Option<SystemTime>,
    /// The strategy's errors, by kind.
    pub errors: DiscoveryErrors,
    /// The health that the strategy last reported.
    pub(crate) reported: Option<(Health, Option<Reason>)>,
}

/// What runs a finder, and whether it works.
#[derive(Debug, Clone)]
pub struct FinderStats {
    /// The strategy's name.
    pub strategy: String,
    /// Whether it has answered, and hasn't failed since.
    pub is_up: bool,
}

impl TopologyStats {
    /// Returns a topology's initial statistics, without its connector.
    pub(crate) fn of(topology: &DesiredTopology) -> Self {
        let plugin = topology.strategy.as_ref();
        Self {
            strategy: plugin.map_or("seeds", |it| &it.name).to_owned(),
            plugin: plugin.and_then(|it| it.source.clone()),
            plugin_version: plugin.and_then(|it| it.version.clone()),
            isolation: plugin.map(ResolvedPlugin::isolation).unwrap_or_default(),
            ..Self::default()
        }
    }
}

impl SharedStatus {
    /// Adds a topology.
    pub(crate) fn add(&self, topology: TopologyName, entry: TopologyStats) {
        self.topologies.lock().insert(topology, entry);
    }

    /// Removes a topology.
    pub(crate) fn remove(&self, topology: &TopologyName) {
        self.topologies.lock().remove(topology);
    }

    /// Sets a topology's connector.
    pub(crate) fn set_connector(&self, topology: &TopologyName, plugin: Option<&ResolvedPlugin>) {
        self.with(topology, |entry| {
            plugin.map_or("none", |plugin| &plugin.name).clone_into(&mut entry.connector);
            entry.connector_isolation = plugin.map(ResolvedPlugin::isolation);
        });
    }

    pub(crate) fn set_fitness(&self, proof_of_running: Vec<(TopologyName, ProofOfRunning)>) {
        *self.proof_of_running.lock() = proof_of_running;
    }

    /// Returns the topologies whose strategy or connector hasn't shown that it runs.
    pub(crate) fn without_plugin(&self, now: Instant) -> BTreeSet<TopologyName> {
        let proof_of_running = self.proof_of_running.lock();
        let unfit = proof_of_running.iter().filter(|(_, proof_of_running)| !proof_of_running.runs(now));
        unfit.map(|(topology, _)| topology.clone()).collect()
    }

    pub(crate) fn set_finders(&self, finders: BTreeMap<String, FinderStats>) {
        *self.finders.lock() = finders;
    }

    pub(crate) fn finders(&self) -> BTreeMap<String, FinderStats> {
        self.finders.lock().clone()
    }

    /// Sets the local node's name.
    pub(crate) fn set_node(&self, name: Option<NodeName>) {
        *self.node.lock() = name;
    }

    /// Returns the local node's name, if known.
    pub(crate) fn node(&self) -> Option<NodeName> {
        self.node.lock().clone()
    }

    pub(crate) fn set_check(&self, key: &LocalKey, check: Option<Arc<dyn HealthCheck>>) {
        let mut checks = self.checks.lock();
        match check {
            Some(check) => checks.insert(key.clone(), check),
            None => checks.remove(key),
        };
    }

    pub(crate) fn check(&self, key: &LocalKey) -> Option<Arc<dyn HealthCheck>> {
        self.checks.lock().get(key).cloned()
    }

    /// Records the time of a report.
    pub(crate) fn record_report(&self, topology: &TopologyName, now: SystemTime) {
        self.with(topology, |entry| entry.last_report = Some(now));
    }

    /// Records whether the membership accepted a report.
    pub(crate) fn record_view(&self, topology: &TopologyName, taken: bool, now: SystemTime) {
        self.with(topology, |entry| {
            if taken {
                entry.last_success = Some(now);
            } else {
                entry.errors.rejected = entry.errors.rejected.saturating_add(1);
            }
        });
    }

    /// Records the health that a topology's strategy reports. Repeats count once, because the report is resent whenever
    /// a counter changes.
    pub(crate) fn record_health(&self, topology: &TopologyName, health: Health, reason: Option<&Reason>) {
        self.with(topology, |entry| {
            if entry
                .reported
                .as_ref()
                .is_some_and(|(reported, why)| *reported == health && why.as_ref() == reason)
            {
                return;
            }
            entry.reported = Some((health, reason.cloned()));
            let errors = match health {
                Health::Degraded => &mut entry.errors.degraded,
                Health::Denied => &mut entry.errors.denied,
                Health::Starting | Health::Running | Health::Stopped => return,
            };
            *errors = errors.saturating_add(1);
        });
    }

    /// Records that the strategy exited with an error.
    pub(crate) fn record_failure(&self, topology: &TopologyName) {
        self.with(topology, |entry| entry.errors.exited = entry.errors.exited.saturating_add(1));
    }

    /// Records the strategy's or connector's counters.
    pub(crate) fn record_counters(&self, topology: &TopologyName, counters: &BTreeMap<String, u64>) {
        self.with(topology, |entry| {
            for (name, count) in counters {
                if let Some(known) = entry.counters.get_mut(name) {
                    *known = *count;
                } else if entry.counters.len() < COUNTERS_MAX {
                    entry.counters.insert(name.clone(), *count);
                }
            }
        });
    }

    /// Records how often the strategy was restarted.
    pub(crate) fn record_restarts(&self, topology: &TopologyName, restarts: u32) {
        self.with(topology, |entry| entry.restarts = restarts);
    }

    /// Returns all topologies.
    pub(crate) fn entries(&self) -> BTreeMap<TopologyName, TopologyStats> {
        self.topologies.lock().clone()
    }

    fn with(&self, topology: &TopologyName, change: impl FnOnce(&mut TopologyStats)) {
        if let Some(entry) = self.topologies.lock().get_mut(topology) {
            change(entry);
        }
    }
}
