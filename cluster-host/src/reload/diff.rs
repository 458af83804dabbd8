//! Compares a new configuration with the active one.

use std::collections::BTreeMap;

use cluster_core::{NodeName, TopologyName};
use libcluster_engine::TopologyChange;

use crate::{
    config::{Config, FailureDetectorConfig, HookConfig, NodeConfig},
    resolved::ResolvedConfig,
};

/// How two configurations differ, by the names of their topologies, hooks and tables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ConfigDiff {
    /// New topologies.
    pub(crate) added: Vec<TopologyName>,
    /// Topologies whose source has changed: the strategy, its config, `seeds = true` or `allow`.
    pub(crate) changed: Vec<TopologyName>,
    /// Topologies whose strategy restarts with the same config, because its plugin file, its isolation or the
    /// node's interface changed.
    pub(crate) restarted: Vec<TopologyName>,
    /// Topologies whose options, list of seeds or connector changed. Their strategy keeps running.
    pub(crate) adjusted: Vec<TopologyName>,
    /// Removed topologies.
    pub(crate) removed: Vec<TopologyName>,
    /// Unchanged topologies.
    pub(crate) unchanged: Vec<TopologyName>,
    /// Added, changed and removed hooks.
    pub(crate) hooks: NamedChanges,
    /// The same for services.
    pub(crate) services: NamedChanges,
    /// Other tables that differ: `attributes`, `node`, `failure_detector`, `plugins` or `ready`.
    pub(crate) tables: Vec<&'static str>,
}

/// The names of the hooks or the services that a new configuration changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NamedChanges {
    pub(crate) added: Vec<String>,
    /// Those whose options have changed. A hook keeps its position, and a service its drain.
    pub(crate) changed: Vec<String>,
    pub(crate) removed: Vec<String>,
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
    ("attributes", |one, other| one.attributes != other.attributes),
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

/// Returns the keys that differ between two configurations.
fn differing(keys: &[(&'static str, Differs)], one: &Config, other: &Config) -> Vec<&'static str> {
    keys.iter().filter(|(_, differs)| differs(one, other)).map(|(key, _)| *key).collect()
}

impl ConfigDiff {
    /// Returns what a reload would change, or the keys that need a restart instead.
    pub(super) fn between(old: &ResolvedConfig, new: &ResolvedConfig) -> Result<Self, RestartRequired> {
        // Adding or removing the detector changes several keys at once, so name the actual cause.
        if old.config.failure_detector.is_some() != new.config.failure_detector.is_some() {
            return Err(vec!["the presence of [failure_detector] or `secret`"]);
        }
        let keys = differing(RESTART_KEYS, &old.config, &new.config);
        if !keys.is_empty() {
            return Err(keys);
        }

        let mut diff = Self::default();
        for (name, topology) in &new.config.topologies {
            let names = match new.desired.change_of(name, &old.desired) {
                TopologyChange::Added => &mut diff.added,
                TopologyChange::Changed => &mut diff.changed,
                TopologyChange::Restarted => &mut diff.restarted,
                TopologyChange::Kept if old.config.topologies.get(name) != Some(topology) => {
                    &mut diff.adjusted
                }
                TopologyChange::Kept => &mut diff.unchanged,
            };
            names.push(name.clone());
        }
        let is_removed = |name: &&TopologyName| !new.config.topologies.contains_key(*name);
        diff.removed = old.config.topologies.keys().filter(is_removed).cloned().collect();

        diff.hooks = NamedChanges::of_hooks(&old.config.on_event, &new.config.on_event);
        diff.services = NamedChanges::between(&old.config.services, &new.config.services);
        diff.tables = differing(TABLES, &old.config, &new.config);
        Ok(diff)
    }

    /// Returns all topologies, grouped by how they changed.
    pub(crate) fn lists(&self) -> [(&'static str, &[TopologyName]); 6] {
        let Self {
            added,
            changed,
            restarted,
            adjusted,
            removed,
            unchanged,
            hooks: _,
            services: _,
            tables: _,
        } = self;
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

impl NamedChanges {
    /// Compares two lists of hooks.
    pub(crate) fn of_hooks(old: &[HookConfig], new: &[HookConfig]) -> Self {
        let [old, new] = [old, new].map(|hooks| hooks.iter().map(|hook| (hook.name.clone(), hook)).collect());
        Self::between(&old, &new)
    }

    fn between<T: PartialEq>(old: &BTreeMap<String, T>, new: &BTreeMap<String, T>) -> Self {
        let mut changes = Self::default();
        for (name, options) in new {
            match old.get(name) {
                None => changes.added.push(name.clone()),
                Some(previous) if previous != options => changes.changed.push(name.clone()),
                Some(_) => {}
            }
        }
        changes.removed = old.keys().filter(|name| !new.contains_key(*name)).cloned().collect();
        changes
    }

    /// Returns each list of names with its key in the API.
    pub(crate) fn lists(&self) -> [(&'static str, &[String]); 3] {
        let Self { added, changed, removed } = self;
        [("added", added), ("changed", changed), ("removed", removed)]
    }
}
