//! `[topologies.NAME]`: a topology's strategy, seeds and connector, and their options.

use std::{iter, num::NonZeroUsize, path::Path};

use cluster_core::{Address, Allow, HostError, TopologyName};
use cluster_sdk::{ConfigError, ExportKind, Secret, StrategyProperties, config::key_path};
use libcluster_engine::{DesiredTopology, Identity, ResolvedPlugin, Seeds, split_seeds};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::{
    PluginRef,
    connect::{ConnectConfig, ConnectorConfig, PluginConfig},
    options::{Options, Prune},
    problems::Problems,
};

/// Gossip's default port, where no failure detector listens.
const GOSSIP_PORT: u16 = 45_892;

/// `[topologies.NAME]`.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TopologyConfig {
    /// The strategy's name. Optional if `seeds` is a list.
    pub(crate) strategy: Option<String>,
    /// The strategy's options.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, Value>")]
    pub(crate) config: PluginConfig,
    /// The connector, with its options. Default: `"erlang"`, as in libcluster.
    #[serde(default)]
    #[schemars(
        description = "Connector. Default: \"erlang\" from libstrategy_epmd.so, or \"none\" (no connections) if [node] has \
                       a `service`, or if there is no [node]."
    )]
    pub(crate) connect: ConnectConfig,
    /// Let the failure detector watch these nodes. Set `false` for machines without a daemon.
    #[serde(default = "failure_detector_default")]
    pub(crate) failure_detector: bool,
    /// Daemons to join through; an entry can hold several, separated by commas or spaces. `true` uses the strategy's
    /// nodes. Needs `cluster` and the failure detector.
    #[serde(default)]
    pub(crate) seeds: Seeds,
    /// Accept only nodes whose host is an IP address in these networks, and drop their other addresses. Default: all.
    pub(crate) allow: Option<Vec<String>>,
    /// Restart, connection and isolation options.
    #[serde(default)]
    pub(crate) opts: Options,
    /// When to remove nodes that the strategy no longer reports.
    #[serde(default)]
    pub(crate) prune: Prune,
    /// Most nodes that the strategy may report, counted after `allow`.
    #[serde(default = "members_max_default")]
    pub(crate) members_max: NonZeroUsize,
    /// What the strategy says about its source. Until its plugin is asked, these are the defaults.
    #[serde(skip)]
    pub(crate) properties: StrategyProperties,
    /// Whether the strategy has said that it only lists nodes, and doesn't announce the local one.
    #[serde(skip)]
    pub(crate) only_lists: bool,
}

/// Returns the key of a topology's table: `topologies.NAME`.
pub(super) fn path(name: &TopologyName) -> String {
    key_path("topologies", name.as_str())
}

const fn failure_detector_default() -> bool {
    true
}

fn members_max_default() -> NonZeroUsize {
    DesiredTopology::MEMBERS_MAX_DEFAULT
}

impl TopologyConfig {
    /// Returns the strategy's name for display. A topology without one shows `seeds`.
    pub(crate) fn strategy_name(&self) -> &str {
        self.strategy.as_deref().unwrap_or("seeds")
    }

    /// Whether a node counts as `leaving` once the strategy stops listing it.
    pub(crate) fn missing_is_leaving(&self) -> bool {
        self.prune
            .is_leaving
            .unwrap_or_else(|| self.properties.missing_is_leaving && !self.prune.policy().never)
    }

    /// Returns the Erlang cookie that serves as the strategy's secret, if one does.
    pub(super) fn cookie(&self) -> Option<Secret> {
        let file = self.properties.cookie_file.as_ref().map(Secret::file);
        file.or_else(|| self.properties.cookie_env.as_ref().map(Secret::env)).map(Secret::exact)
    }

    /// Whether a failure detector watches the members. Learned members have no other sign of life.
    pub(crate) fn is_watched(&self) -> bool {
        self.failure_detector || self.seeds.are_used()
    }

    /// Returns the accepted networks. [`TopologyConfig::validate`] has already refused invalid ones.
    pub(crate) fn allow(&self) -> Allow {
        Allow::try_new(self.allow.as_deref()).unwrap_or_default()
    }

    /// Whether the topology stays on this machine.
    pub(crate) fn is_loopback_only(&self) -> bool {
        self.properties.is_loopback_only && !self.seeds.has_remote()
    }

    /// Adds the errors that the types don't rule out, with keys relative to the topology.
    pub(super) fn validate(&self, has_detector: bool, errors: &mut Problems) {
        if self.strategy.is_none()
            && (self.seeds.entries().is_empty() || self.config != PluginConfig::default())
        {
            let help = "name a strategy, or write just a list of seeds, such as seeds = [\"10.0.0.5\"]";
            errors.add_with_help("strategy", "missing", help);
        }
        if self.seeds.are_used() && !has_detector {
            let help = "set `secret` at the top of the file, or add [failure_detector]; in Elixir, set `failure_detector: true`";
            errors.add_with_help("seeds", "seeds need the failure detector", help);
        }
        let entries = self.seeds.entries().iter().enumerate();
        for (index, seed) in entries.flat_map(|(index, entry)| iter::repeat(index).zip(split_seeds(entry))) {
            let help = match Address::try_new(&seed) {
                Ok(address) if address.port != Some(GOSSIP_PORT) => continue,
                Err(error @ (HostError::Variable | HostError::Missing)) => error.help(),
                _ => {
                    "write 10.0.0.5 or seed.example; add a port only if the seed's [failure_detector] has another one"
                }
            };
            let message = format!("{seed:?} is not the address of a failure detector");
            errors.add_with_help(format!("seeds[{index}]"), message, help);
        }
        if let Err(invalid) = Allow::try_new(self.allow.as_deref()) {
            errors.add("allow", invalid.to_string());
        }
    }

    /// Returns the error for a strategy that only lists nodes, if there is a list of seeds next to it. One would remove
    /// the members that the other adds.
    pub(crate) fn seed_list_error(&self) -> Option<ConfigError> {
        let message =
            format!("a list can't be combined with {}, which only lists nodes", self.strategy_name());
        let help = "write `seeds = true` in the topology to use its nodes as seeds, or remove `strategy` and `config`";
        (self.only_lists && !self.seeds.entries().is_empty())
            .then(|| ConfigError::new("seeds", message).with_help(help))
    }

    /// Records that the options of the strategy and the connector come from a file in `directory`.
    pub(super) fn set_directory(&mut self, directory: &Path) {
        self.config.directory = Some(directory.to_owned());
        if let ConnectConfig::Connector(connector) = &mut self.connect {
            connector.config.directory = Some(directory.to_owned());
        }
    }

    /// Records what the strategy has said about itself.
    pub(crate) fn describe(&mut self, strategy: &ResolvedPlugin) {
        self.properties.clone_from(&strategy.properties);
        self.only_lists = strategy.offer.as_ref().is_some_and(|offer| !offer.announces_local_node);
    }

    /// Returns the strategy, unless the topology has only seeds.
    pub(crate) fn strategy_plugin(&self) -> Option<PluginRef<'_>> {
        Some(PluginRef {
            kind: ExportKind::Strategy,
            name: self.strategy.as_deref()?,
            config: &self.config,
            isolation: &self.opts.isolation,
            config_key: "config".to_owned(),
        })
    }

    /// Returns the connector, unless it's `"none"`.
    pub(crate) fn connector_plugin(&self) -> Option<PluginRef<'_>> {
        let ConnectorConfig { name, config, isolation } = self.connect.connector()?;
        let config_key = key_path("connect", name);
        Some(PluginRef { kind: ExportKind::Connector, name, config, isolation, config_key })
    }

    /// Returns the strategy and the connector, as far as the topology has them.
    pub(crate) fn plugins(&self) -> impl Iterator<Item = PluginRef<'_>> {
        self.strategy_plugin().into_iter().chain(self.connector_plugin())
    }

    /// Returns what two topologies must have in common to share a connector: `connect` and the connection options.
    pub(crate) fn connector_identity(&self) -> Identity {
        Identity::new((self.connect.clone(), self.opts.connection_options()))
    }
}
