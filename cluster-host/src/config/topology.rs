//! `[topologies.NAME]`: a topology's strategy and connector, and their options.

use std::num::NonZeroUsize;

use cluster_core::{Allow, Reason, TopologyName};
use cluster_plugin::PluginRegistry;
use cluster_sdk::{ConfigError, ExportKind, config::key_path};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::{
    connect::{ConnectConfig, PluginConfig},
    node::address_error,
    options::{Options, Prune},
};
use crate::net::{host_and_port, is_loopback_host};

/// Gossip's default port, where no failure detector listens.
const GOSSIP_PORT: u16 = 45_892;

/// `[topologies.NAME]`.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TopologyConfig {
    /// Name of the strategy.
    #[schemars(description = "name of a strategy in any plugin")]
    pub strategy: String,
    /// The strategy's options.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, Value>")]
    pub config: PluginConfig,
    /// The connector, with its options. Default: `"erlang"`, as in libcluster.
    #[serde(default)]
    #[schemars(
        description = "Connector. Default: \"erlang\" from libstrategy_epmd.so, or \"none\" (no connections) if [node] has \
                       a `service`."
    )]
    pub connect: ConnectConfig,
    /// Let the failure detector, if any, watch these nodes. A listed node without a connector is then `up`
    /// only while it answers. Set `false` for machines without a daemon.
    #[serde(default = "failure_detector_default")]
    pub failure_detector: bool,
    /// Treat the strategy's nodes as seeds: join through any of them and learn the members from it. The
    /// source may then list just some nodes, under any names. Needs the failure detector, and the same
    /// topology name on all daemons.
    #[serde(default)]
    pub seeds: bool,
    /// Restart, connection and isolation options.
    #[serde(default)]
    pub opts: Options,
    /// When to remove nodes that the strategy no longer reports.
    #[serde(default)]
    pub prune: Prune,
    /// Most nodes that the strategy may report. Further ones are ignored.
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

const fn failure_detector_default() -> bool {
    true
}

fn members_max_default() -> NonZeroUsize {
    NonZeroUsize::MIN.saturating_add(99_999)
}

impl TopologyConfig {
    pub(crate) fn is_gossip(&self) -> bool {
        matches!(self.strategy.as_str(), "gossip" | "authenticated_gossip")
    }

    /// Whether the members are learned from seeds, which are the strategy's nodes or gossip's `unicast`.
    pub(crate) fn has_seeds(&self) -> bool {
        self.seeds || !self.unicast().is_empty()
    }

    /// Whether a failure detector watches the members. Learned members have no other sign of life.
    pub(crate) fn is_watched(&self) -> bool {
        self.failure_detector || self.has_seeds()
    }

    /// Returns the seeds in gossip's options. It's the daemon that contacts them, not the plugin.
    pub(crate) fn unicast(&self) -> Vec<String> {
        self.gossip_list("unicast").unwrap_or_default()
    }

    /// Returns gossip's `allow`, which also limits the learned members.
    pub(crate) fn allow(&self) -> Allow {
        // The plugin reports an invalid network. Until that is fixed, no node is accepted.
        let networks = self.gossip_list("allow");
        Allow::try_new(networks.as_deref()).or_else(|_invalid| Allow::try_new(Some(&[]))).unwrap_or_default()
    }

    /// Whether gossip stays on this machine.
    pub(crate) fn is_loopback_only(&self) -> bool {
        let is_local = |address: &str| is_loopback_host(host_and_port(address).0);
        self.config.get("multicast_if").and_then(Value::as_str).is_some_and(is_local)
            && self.unicast().iter().all(|seed| is_local(seed))
    }

    fn gossip_list(&self, key: &str) -> Option<Vec<String>> {
        if self.is_gossip() { Vec::deserialize(self.config.get(key)?).ok() } else { None }
    }

    /// Returns the errors in the seeds, with paths relative to the topology.
    pub(super) fn seed_errors(&self, has_detector: bool) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        if self.has_seeds() && !has_detector {
            let key = if self.seeds { "seeds" } else { "config.unicast" };
            let help = "set `secret` at the top of the file, or add [failure_detector]; in Elixir, set `failure_detector: true`";
            errors.push(ConfigError::new(key, "seeds need the failure detector").with_help(help));
        }
        for (index, seed) in self.unicast().iter().enumerate() {
            if address_error(seed).is_some() || host_and_port(seed).1 == Some(GOSSIP_PORT) {
                let message = format!("{seed:?} is not the address of a failure detector");
                let help = "write 10.0.0.5 or seed.example; add a port only if the seed's [failure_detector] has another one";
                errors.push(ConfigError::new(format!("config.unicast[{index}]"), message).with_help(help));
            }
        }
        errors
    }

    /// Adds the cluster secret to `authenticated_gossip`'s options, unless they name their own.
    pub(super) fn inherit_secret(&mut self, secret: &Value) {
        let has_own =
            ["secret", "cookie_file", "cookie_env"].iter().any(|key| self.config.get(key).is_some());
        if self.strategy == "authenticated_gossip" && !has_own {
            self.config.insert("secret", secret.clone());
            self.has_cluster_secret = true;
        }
    }

    /// Returns the strategy, and the connector if there is one.
    pub(crate) fn components(&self) -> impl Iterator<Item = (ExportKind, &str)> {
        let connector = self.connect.connector().map(|it| (ExportKind::Connector, it.name.as_str()));
        [(ExportKind::Strategy, self.strategy.as_str())].into_iter().chain(connector)
    }

    /// Checks that the strategy's plugin is allowed to receive its options.
    pub(crate) fn check_recipient(&self, registry: &PluginRegistry) -> Result<(), Reason> {
        match registry.find(ExportKind::Strategy, &self.strategy) {
            Ok(source) if self.has_cluster_secret => registry.check_shipped(source),
            _ => Ok(()),
        }
    }

    /// Returns whether two topologies share a connector, which takes the same `connect` and connection options.
    pub(crate) fn shares_connector(&self, other: &Self) -> bool {
        self.connect == other.connect && self.opts.connection_options() == other.opts.connection_options()
    }
}
