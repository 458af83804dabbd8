//! `[topologies.NAME]`: the strategy and the connector of a topology, and their options.

use std::{collections::BTreeMap, num::NonZeroUsize};

use cluster_core::{Reason, TopologyName};
use cluster_plugin::PluginRegistry;
use cluster_sdk::{ExportKind, config::key_path};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::Value;

use super::{
    connect::{ConnectConfig, PluginConfig},
    options::{Options, Prune},
};

/// `[topologies.NAME]`.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TopologyConfig {
    /// Name of the strategy.
    #[schemars(description = "name of a strategy in any plugin")]
    pub strategy: String,
    /// Options of the strategy.
    #[serde(default)]
    pub config: PluginConfig,
    /// The connector, with its options. Default: `"erlang"`, as in libcluster.
    #[serde(default)]
    #[schemars(
        description = "Connector, by default \"erlang\" of the plugin libstrategy_epmd.so. \"none\" connects no nodes, \
                       and is the default with `service` in [node]."
    )]
    pub connect: ConnectConfig,
    /// Whether the failure detector watches the nodes, if the daemon has one. Then a listed node without a
    /// connector is `up` only while it answers. Set `false` for machines without a daemon.
    #[serde(default = "failure_detector_default")]
    pub failure_detector: bool,
    /// Options for restarts, connections and isolation.
    #[serde(default)]
    pub opts: Options,
    /// When to remove nodes that the strategy no longer reports.
    #[serde(default)]
    pub prune: Prune,
    /// Number of nodes that the strategy may report. Further new nodes are ignored.
    #[serde(default = "members_max_default")]
    pub members_max: NonZeroUsize,
    /// Whether `config` contains the secret of the cluster, which only a shipped plugin may receive.
    #[serde(skip)]
    has_cluster_secret: bool,
}

/// Returns the key of a topology's table: `topologies.NAME`.
pub(super) fn path(name: &TopologyName) -> String {
    key_path("topologies", name.as_str())
}

pub(super) fn by_name<'de, D>(deserializer: D) -> Result<BTreeMap<TopologyName, TopologyConfig>, D::Error>
where
    D: Deserializer<'de>,
{
    let topologies = BTreeMap::<Name, TopologyConfig>::deserialize(deserializer)?;
    Ok(topologies.into_iter().map(|(name, topology)| (name.0, topology)).collect())
}

const fn failure_detector_default() -> bool {
    true
}

fn members_max_default() -> NonZeroUsize {
    NonZeroUsize::MIN.saturating_add(99_999)
}

impl TopologyConfig {
    /// Adds the secret of the cluster to the options of `authenticated_gossip`, unless they name their own.
    pub(super) fn inherit_secret(&mut self, secret: &Value) {
        let has_own =
            ["secret", "cookie_file", "cookie_env"].iter().any(|key| self.config.get(key).is_some());
        if self.strategy == "authenticated_gossip" && !has_own {
            self.config.insert("secret", secret.clone());
            self.has_cluster_secret = true;
        }
    }

    /// Checks that the plugin of the strategy may receive its options.
    pub(crate) fn check_recipient(&self, registry: &PluginRegistry) -> Result<(), Reason> {
        match registry.find(ExportKind::Strategy, &self.strategy) {
            Ok(source) if self.has_cluster_secret => registry.check_shipped(source),
            _ => Ok(()),
        }
    }

    /// Returns whether two topologies share a connector: `connect` and the options of connections must be
    /// equal.
    pub(crate) fn shares_connector(&self, other: &Self) -> bool {
        self.connect == other.connect && self.opts.connection_options() == other.opts.connection_options()
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Name(TopologyName);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        TopologyName::try_new(&String::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}
