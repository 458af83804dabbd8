//! Compares a new configuration with the active one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use cluster_core::{NodeName, Snapshot, TopologyName, membership::ConnectorId};

use super::desired::{DesiredConnector, DesiredState, DesiredTopology};
use crate::{
    config::{Config, FailureDetectorConfig, NodeConfig},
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
    ("failure_detector.port", |one, other| detector_differs(one, other, |it| it.port)),
    ("failure_detector.bind", |one, other| detector_differs(one, other, |it| it.bind)),
    ("failure_detector.advertise", |one, other| one.advertised() != other.advertised()),
    ("failure_detector.disconnect_after", |one, other| {
        detector_differs(one, other, |it| it.disconnect_after)
    }),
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

fn detector_differs<T: PartialEq>(
    one: &Config,
    other: &Config,
    key: fn(&FailureDetectorConfig) -> T,
) -> bool {
    one.failure_detector.as_ref().map(key) != other.failure_detector.as_ref().map(key)
}

/// Whether the node's name changed along with a key that it can be derived from.
fn renames(one: &Config, other: &Config, key: fn(&NodeConfig) -> &Option<String>) -> bool {
    let (Some(one), Some(other)) = (&one.node, &other.node) else { return false };
    one.name != other.name && key(one) != key(other)
}

fn node_name(config: &Config) -> Option<&NodeName> {
    config.node.as_ref().map(|node| &node.name)
}

/// Whether a strategy has to restart, although its source is the same.
fn needs_restart(old: &DesiredTopology, new: &DesiredTopology) -> bool {
    old.code_id() != new.code_id()
        || old.config.opts.isolation != new.config.opts.isolation
        || old.interface != new.interface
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
    pub(super) awaited: Vec<TopologyName>,
    pub(super) deadline: Instant,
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
}

impl ActiveState {
    /// Returns what a configuration would change.
    pub(super) fn diff(&self, desired: &DesiredState) -> ConfigDiff {
        let mut diff = ConfigDiff::default();
        for (name, topology) in &desired.topologies {
            let names = match self.topologies.get(name) {
                None => &mut diff.added,
                Some(old) if old.fingerprint() != topology.fingerprint() => &mut diff.changed,
                Some(old) if needs_restart(old, topology) => &mut diff.restarted,
                Some(old) if old.config != topology.config => &mut diff.adjusted,
                Some(_) => &mut diff.unchanged,
            };
            names.push(name.clone());
        }
        let is_removed = |name: &&TopologyName| !desired.topologies.contains_key(*name);
        diff.removed = self.config.topologies.keys().filter(is_removed).cloned().collect();

        diff.hooks = HookChanges::between(&self.config.on_event, &desired.config.on_event);
        diff.tables = self.differing(TABLES, &desired.config);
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

        let keys = self.differing(RESTART_KEYS, config);
        if keys.is_empty() { Ok(()) } else { Err(keys) }
    }

    fn differing(&self, keys: &[(&'static str, Differs)], config: &Config) -> Vec<&'static str> {
        keys.iter().filter(|(_, differs)| differs(&self.config, config)).map(|(key, _)| *key).collect()
    }

    /// Records that a configuration has been applied.
    pub(super) fn set(&mut self, desired: &DesiredState) {
        self.topologies.clone_from(&desired.topologies);
        self.config = desired.config.clone();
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
            |old, new| old.config.shares_connector(&new.config),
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
