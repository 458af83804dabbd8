//! Compares a new configuration with the active one.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    num::NonZeroU16,
    time::{Duration, Instant},
};

use cluster_core::{NodeName, Snapshot, TopologyName, membership::ConnectorId};

use super::desired::{DesiredConnector, DesiredState, DesiredTopology};
use crate::{
    config::{Config, NodeConfig},
    hooks::HookChanges,
};

/// How two configurations differ, by the names of their topologies, hooks and tables.
///
/// # Examples
///
/// ```
/// use cluster_host::ConfigDiff;
///
/// let mut diff = ConfigDiff::default();
/// diff.unchanged.push("office".parse()?);
/// assert!(diff.is_empty());
/// diff.hooks.added.push("pager".to_owned());
/// assert!(!diff.is_empty());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigDiff {
    /// New topologies.
    pub added: Vec<TopologyName>,
    /// Topologies whose source has changed: the strategy, its config, `seeds = true` or `allow`.
    pub changed: Vec<TopologyName>,
    /// Topologies whose strategy restarts with the same config, because its plugin file, its isolation or the
    /// node's interface changed.
    pub restarted: Vec<TopologyName>,
    /// Topologies whose options, list of seeds or connector changed. Their strategy keeps running.
    pub adjusted: Vec<TopologyName>,
    /// Removed topologies.
    pub removed: Vec<TopologyName>,
    /// Unchanged topologies.
    pub unchanged: Vec<TopologyName>,
    /// Added, changed and removed hooks.
    pub hooks: HookChanges,
    /// Other tables that differ: `node`, `failure_detector`, `plugins` or `ready`.
    pub tables: Vec<&'static str>,
}

/// The label for unchanged topologies.
pub(crate) const UNCHANGED: &str = "unchanged";

/// Keys that changed, but that a reload can't apply.
pub(crate) type RestartRequired = Vec<&'static str>;

/// The keys that need a daemon restart, each with a test for whether it changed.
pub(crate) const RESTART_KEYS: &[(&str, Differs)] = &[
    ("cluster", |one, other| one.cluster != other.cluster),
    ("node.name", |one, other| node_name(one) != node_name(other)),
    ("node.service", |one, other| renames(one, other, |node| &node.service)),
    ("node.interface", |one, other| renames(one, other, |node| &node.interface)),
    ("failure_detector.port", |one, other| detector_address(one).0 != detector_address(other).0),
    ("failure_detector.bind", |one, other| detector_address(one).1 != detector_address(other).1),
    ("failure_detector.advertise", |one, other| one.advertised() != other.advertised()),
    ("failure_detector.disconnect_after", |one, other| disconnect_after(one) != disconnect_after(other)),
    ("api", |one, other| one.api != other.api),
    ("dns", |one, other| one.dns != other.dns),
    ("reload", |one, other| one.reload != other.reload),
    ("state", |one, other| one.state != other.state),
];

/// The remaining tables that a reload can change, each with a test for whether it changed.
const TABLES: &[(&str, Differs)] = &[
    ("node", |one, other| one.node != other.node),
    ("failure_detector", |one, other| one.failure_detector != other.failure_detector),
    ("plugins", |one, other| one.plugins != other.plugins),
    ("ready", |one, other| one.ready != other.ready),
];

type Differs = fn(&Config, &Config) -> bool;

/// Returns the failure detector's port and bind address, if there is a detector.
fn detector_address(config: &Config) -> (Option<NonZeroU16>, Option<IpAddr>) {
    config.failure_detector.as_ref().map_or((None, None), |detector| (Some(detector.port), detector.bind))
}

fn disconnect_after(config: &Config) -> Option<Duration> {
    Some(config.failure_detector.as_ref()?.disconnect_after?.get())
}

/// Whether the node's name changed along with a key that it can be derived from.
fn renames(one: &Config, other: &Config, key: fn(&NodeConfig) -> &Option<String>) -> bool {
    one.node
        .as_ref()
        .zip(other.node.as_ref())
        .is_some_and(|(one, other)| one.name != other.name && key(one) != key(other))
}

fn node_name(config: &Config) -> Option<&NodeName> {
    config.node.as_ref().map(|node| &node.name)
}

/// The active configuration, with its running connectors and the topologies that are being removed.
#[derive(Debug, Default)]
pub(super) struct ActiveState {
    config: Config,
    pub(super) topologies: BTreeMap<TopologyName, DesiredTopology>,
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
    pub(super) awaited: BTreeSet<TopologyName>,
    pub(super) deadline: Instant,
}

/// How one topology differs. Each variant corresponds to a field of [`ConfigDiff`]: `Source` to `changed`,
/// `None` to `unchanged`, and the others to the field of the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopologyChange {
    Added,
    Source,
    Restarted,
    Adjusted,
    None,
}

impl ConfigDiff {
    /// Whether the configurations are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lists().iter().all(|(label, names)| *label == UNCHANGED || names.is_empty())
            && self.hooks.is_empty()
            && self.tables.is_empty()
    }

    /// Returns all topologies, grouped by how they changed.
    pub(crate) fn lists(&self) -> [(&'static str, &[TopologyName]); 6] {
        let Self { added, changed, restarted, adjusted, removed, unchanged, hooks: _, tables: _ } = self;
        [
            ("added", added),
            ("changed", changed),
            ("restarted", restarted),
            ("adjusted", adjusted),
            ("removed", removed),
            (UNCHANGED, unchanged),
        ]
    }

    fn add(&mut self, change: TopologyChange, name: &TopologyName) {
        let names = match change {
            TopologyChange::Added => &mut self.added,
            TopologyChange::Source => &mut self.changed,
            TopologyChange::Restarted => &mut self.restarted,
            TopologyChange::Adjusted => &mut self.adjusted,
            TopologyChange::None => &mut self.unchanged,
        };
        names.push(name.clone());
    }
}

impl ActiveState {
    /// Returns what a configuration would change.
    pub(super) fn diff(&self, desired: &DesiredState) -> ConfigDiff {
        let mut diff = ConfigDiff::default();
        for (name, topology) in &desired.topologies {
            diff.add(self.diff_topology(name, topology), name);
        }
        let is_removed = |name: &&TopologyName| !desired.topologies.contains_key(*name);
        diff.removed = self.config.topologies.keys().filter(is_removed).cloned().collect();

        diff.hooks = HookChanges::between(&self.config.on_event, &desired.config.on_event);
        let differing = TABLES.iter().filter(|(_, differs)| differs(&self.config, &desired.config));
        diff.tables = differing.map(|(table, _)| *table).collect();
        diff
    }

    /// Whether a topology can do without its strategy. That's the case for a watcher with a list of seeds: it has no
    /// node to announce, and the seeds tell it about the members.
    pub(super) fn is_strategy_optional(&self, name: &TopologyName) -> bool {
        self.config.node.is_none()
            && self.config.topologies.get(name).is_some_and(|it| !it.seed_list().is_empty())
    }

    /// Checks that a reload can apply `config`. If not, returns the keys that need a restart.
    pub(super) fn can_become(&self, config: &Config) -> Result<(), RestartRequired> {
        // Adding or removing the detector changes several keys at once, so name the actual cause.
        if self.config.failure_detector.is_some() != config.failure_detector.is_some() {
            return Err(vec!["the presence of [failure_detector] or `secret`"]);
        }

        let differing = RESTART_KEYS.iter().filter(|(_, differs)| differs(&self.config, config));
        let keys: RestartRequired = differing.map(|(key, _)| *key).collect();
        if keys.is_empty() { Ok(()) } else { Err(keys) }
    }

    /// Returns how a topology differs from the active one.
    pub(super) fn diff_topology(&self, name: &TopologyName, desired: &DesiredTopology) -> TopologyChange {
        let Some(old) = self.topologies.get(name) else { return TopologyChange::Added };
        if old.fingerprint() != desired.fingerprint() {
            TopologyChange::Source
        } else if old.code_id() != desired.code_id()
            || old.config.opts.isolation != desired.config.opts.isolation
            || old.interface != desired.interface
        {
            TopologyChange::Restarted
        } else if old.config != desired.config {
            TopologyChange::Adjusted
        } else {
            TopologyChange::None
        }
    }

    /// Records that a configuration has been applied, along with the IDs of its connectors.
    pub(super) fn set(&mut self, desired: &DesiredState, connectors: Vec<ConnectorId>) {
        self.topologies.clone_from(&desired.topologies);
        self.config = desired.config.clone();
        self.wanted = connectors.into_iter().collect();
    }

    /// Returns an ID for each desired connector.
    ///
    /// A running connector with the same configuration is reused. Failing that, one with the same name and a
    /// topology in common is changed in place. Anything else gets a new ID.
    pub(super) fn match_connectors(&mut self, desired: &[DesiredConnector]) -> Vec<ConnectorId> {
        let mut ids: Vec<Option<ConnectorId>> = vec![None; desired.len()];
        self.reuse(&mut ids, desired, |new, old| old.config.shares_connector(&new.config));
        self.reuse(&mut ids, desired, |new, old| {
            old.name == new.name && old.topologies.iter().any(|name| new.topologies.contains(name))
        });

        let mut new_id = || {
            let id = ConnectorId(self.connectors_count);
            self.connectors_count = self.connectors_count.saturating_add(1);
            id
        };
        ids.into_iter().map(|id| id.unwrap_or_else(&mut new_id)).collect()
    }

    /// Assigns matching running connectors to the desired ones that don't have an ID yet.
    fn reuse(
        &self,
        ids: &mut [Option<ConnectorId>],
        desired: &[DesiredConnector],
        matches: impl Fn(&DesiredConnector, &DesiredConnector) -> bool,
    ) {
        for (index, new) in desired.iter().enumerate() {
            let is_free = |id: &ConnectorId| !ids.contains(&Some(*id));
            let found = self.connectors.iter().find(|(id, old)| is_free(id) && matches(new, old));
            let found = found.map(|(id, _)| *id);
            if let Some(id) = ids.get_mut(index) {
                *id = id.or(found);
            }
        }
    }

    /// Returns the connectors that no topology uses any more.
    pub(super) fn unused_connectors(&self) -> Vec<ConnectorId> {
        let is_used = |id: &ConnectorId, connector: &DesiredConnector| {
            self.wanted.contains(id)
                || connector.topologies.iter().any(|name| self.removals.contains_key(name))
        };
        let unused = self.connectors.iter().filter(|(id, connector)| !is_used(id, connector));
        unused.map(|(id, _)| *id).collect()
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
        let is_due =
            |removal: &PendingRemoval| removal.awaited.iter().all(has_answered) || removal.deadline <= now;
        let due = self.removals.extract_if(.., |_, removal| is_due(removal));
        due.map(|(name, _)| name).collect()
    }
}
