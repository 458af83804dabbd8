//! The desired state: a configuration whose plugins have been found and checked. Building it starts nothing
//! and changes nothing.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use cluster_core::{
    Reason, TopologyName,
    membership::{ConnectorId, ConnectorSpec, TopologySpec},
};
use cluster_detector::DiscoveryOptions;
use cluster_plugin::{
    CodeId, LoadError, LookupError, LookupErrorCause, MissingPlugin, PluginHandle, PluginRegistry, Source,
    connectors, open_plugin,
};
use cluster_sdk::{ConfigError, LocalNode, host::PluginError};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{
    restart::RestartPolicy,
    spec::{InstanceId, InstanceSpec, ResolvedPlugin},
};
use crate::{
    config::{Config, Options, PluginRef, Restart, TopologyConfig},
    state::{Sources, StateError},
    status::TopologyStats,
};

/// Why a host didn't start, or refused a new configuration. A running host keeps its current one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration names a strategy or connector that no plugin provides.
    #[error("topology {topology}: {error}")]
    Lookup {
        /// Topology that uses the strategy or connector.
        topology: TopologyName,
        /// What went wrong, along with the available names.
        #[source]
        error: LookupError,
    },
    /// A plugin could not be loaded.
    #[error("topology {topology}: {error}")]
    Load {
        /// Topology that uses the plugin.
        topology: TopologyName,
        /// What went wrong.
        #[source]
        error: LoadError,
    },
    /// A built-in plugin rejected its options. Other plugins only reject theirs when they start.
    #[error("topology {topology}: {}", errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Options {
        /// Topology with the wrong options.
        topology: TopologyName,
        /// One error for each wrong option.
        errors: Vec<ConfigError>,
    },
    /// The failure detector cannot read its secret, or open its port.
    #[error("failure detector: {0}; {help}", help = .0.help().unwrap_or_default())]
    FailureDetector(Reason),
    /// The DNS interface cannot open its port.
    #[error("cannot listen for DNS on {address}: {error}; set another `listen` in [dns]")]
    Dns {
        /// The configured `listen` address.
        address: std::net::SocketAddr,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The state directory cannot be used.
    #[error(transparent)]
    State(#[from] StateError),
    /// The system has run out of threads or open files.
    #[error("cannot start a thread: {0}; raise the limits on tasks and open files")]
    Thread(#[source] std::io::Error),
}

/// A configuration with the plugins that it needs.
#[derive(Debug, Clone)]
pub(crate) struct DesiredState {
    pub(crate) config: Config,
    pub(crate) topologies: BTreeMap<TopologyName, DesiredTopology>,
    pub(crate) connectors: Vec<DesiredConnector>,
}

/// A topology with its strategy.
#[derive(Debug, Clone)]
pub(crate) struct DesiredTopology {
    pub(crate) config: TopologyConfig,
    /// `None` if the topology has only seeds.
    pub(crate) plugin: Option<ResolvedPlugin>,
    /// Whether the nodes announce themselves, through the strategy or through seeds.
    pub(crate) has_heartbeats: bool,
    pub(crate) uses_failure_detector: bool,
    /// See [`LocalNode::interface`]. A strategy reads it only when it starts.
    pub(super) interface: Option<IpAddr>,
}

/// A connector, shared by all topologies with the same `connect`.
#[derive(Debug, Clone)]
pub(crate) struct DesiredConnector {
    /// The configuration of the first of these topologies.
    pub(crate) config: TopologyConfig,
    pub(crate) topologies: Vec<TopologyName>,
    pub(crate) plugin: ResolvedPlugin,
}

/// Finds the plugins that a configuration needs.
struct Resolver<'a> {
    registry: &'a PluginRegistry,
    local: LocalNode,
}

impl DesiredState {
    /// Finds and checks a configuration's plugins.
    pub(crate) fn new(mut config: Config, registry: &mut PluginRegistry) -> Result<Self, StartError> {
        config.apply_to(registry, None);
        let resolver = Resolver { registry, local: config.local_node(0) };
        let mut topologies = BTreeMap::new();
        let mut connectors = Vec::<DesiredConnector>::new();

        for (name, topology) in &mut config.topologies {
            let plugin =
                topology.strategy_plugin().map(|wanted| resolver.resolve(name, &wanted)).transpose()?;
            let mut has_heartbeats = topology.has_seeds();
            if let Some(strategy) = &plugin {
                let announces = strategy.offer.as_ref().map(|offer| offer.announces_local_node);
                if let (Some(false), Some(error)) = (announces, topology.seed_list_error()) {
                    return Err(StartError::Options { topology: name.clone(), errors: vec![error] });
                }
                has_heartbeats |= announces == Some(true);
                topology.properties =
                    strategy.handle.properties(&strategy.name, &strategy.config.to_value(), &resolver.local);
            }

            if let Some(shared) = connectors.iter_mut().find(|it| it.config.shares_connector(topology)) {
                shared.topologies.push(name.clone());
            } else if let Some(wanted) = topology.connector_plugin() {
                connectors.push(DesiredConnector {
                    config: topology.clone(),
                    topologies: vec![name.clone()],
                    plugin: resolver.resolve(name, &wanted)?,
                });
            }

            let desired = DesiredTopology {
                config: topology.clone(),
                plugin,
                has_heartbeats,
                uses_failure_detector: topology.is_watched() && config.failure_detector.is_some(),
                interface: resolver.local.interface,
            };
            topologies.insert(name.clone(), desired);
        }
        Ok(Self { config, topologies, connectors })
    }

    /// Returns this state with the running strategy, and its old options, wherever a pin has arrived before its plugin.
    /// Stopping it would take this node out of its cluster.
    pub(super) fn keeping(&self, running: &BTreeMap<TopologyName, DesiredTopology>) -> Self {
        let mut kept = self.clone();
        for (name, topology) in &mut kept.topologies {
            if let Some(old) = running.get(name)
                && topology.code_id() == Some(CodeId::Missing)
                && old.code_id() != Some(CodeId::Missing)
            {
                let connect = topology.config.connect.clone();
                topology.clone_from(old);
                topology.config.connect = connect;
                kept.config.topologies.insert(name.clone(), topology.config.clone());
            }
        }
        kept
    }

    /// Whether any connector [attaches](DesiredConnector::attaches) to the local node.
    pub(crate) fn attaches(&self) -> bool {
        self.connectors.iter().any(DesiredConnector::attaches)
    }

    /// Returns a fingerprint of each topology's strategy and config, so that the next daemon can tell whether
    /// the saved members came from the same source.
    pub(crate) fn sources(&self) -> Sources {
        self.topologies.iter().map(|(name, topology)| (name.clone(), topology.fingerprint())).collect()
    }
}

impl Resolver<'_> {
    /// Finds and opens a plugin.
    fn resolve(&self, topology: &TopologyName, wanted: &PluginRef<'_>) -> Result<ResolvedPlugin, StartError> {
        let found = self.registry.find(wanted.kind, wanted.name);
        let source = found.as_ref().ok().copied();
        let handle: PluginHandle = match found {
            Ok(source) => self.open(topology, wanted, source)?,
            // A pinned version that isn't installed only degrades its topology. The daemon still starts.
            Err(error) if error.cause == LookupErrorCause::NotInstalled => Arc::new(MissingPlugin(error)),
            Err(error) => return Err(StartError::Lookup { topology: topology.clone(), error }),
        };

        let offers = handle.describe().unwrap_or_default();
        Ok(ResolvedPlugin {
            kind: wanted.kind,
            name: wanted.name.to_owned(),
            config: wanted.config.clone(),
            handle,
            code_id: source.map_or(CodeId::Missing, |it| it.code_id()),
            offer: offers.into_iter().find(|offer| offer.kind == wanted.kind && offer.name == wanted.name),
            source: source.map(|it| it.to_string()),
            version: source.map(|it| it.manifest().version.clone()),
        })
    }

    /// Opens a plugin. A built-in plugin also validates its options here, since that costs nothing.
    fn open(
        &self,
        topology: &TopologyName,
        wanted: &PluginRef<'_>,
        source: Source<'_>,
    ) -> Result<PluginHandle, StartError> {
        let config = wanted.config.to_value();
        let plugin = open_plugin(self.registry, source, wanted.isolation, &config);
        let plugin = plugin.map_err(|error| StartError::Load { topology: topology.clone(), error })?;

        // Any other error resurfaces when the plugin starts.
        if source.code_id() == CodeId::BuiltIn
            && let Ok(errors) | Err(PluginError::Config(errors)) =
                plugin.validate(wanted.kind, wanted.name, &config, &self.local)
            && !errors.is_empty()
        {
            let errors = errors.into_iter().map(|error| error.within(&wanted.config_key)).collect();
            return Err(StartError::Options { topology: topology.clone(), errors });
        }
        Ok(plugin)
    }
}

impl DesiredTopology {
    /// Returns a fingerprint of the source. Hashing keeps any secrets in its config out of the state
    /// directory.
    pub(super) fn fingerprint(&self) -> String {
        let TopologyConfig { strategy, config, allow, .. } = &self.config;
        let source = json!([strategy, config.to_value(), self.config.reports_seeds(), allow]);
        let digest = Sha256::new().chain_update(source.to_string());
        digest.finalize().iter().take(16).map(|byte| format!("{byte:02x}")).collect()
    }

    /// Returns the topology as the failure detector's discovery needs it.
    pub(super) fn discovery(&self) -> DiscoveryOptions {
        let config = &self.config;
        DiscoveryOptions {
            has_seeds: config.has_seeds(),
            learns: config.has_seeds() || (config.properties.is_peer_to_peer && config.failure_detector),
            is_loopback_only: config.is_loopback_only(),
            allow: config.allow(),
        }
    }

    /// Returns the topology as the membership needs it.
    pub(crate) fn spec(&self, name: &TopologyName, connector: Option<ConnectorId>) -> TopologySpec {
        TopologySpec {
            name: name.clone(),
            connector,
            has_heartbeats: self.has_heartbeats,
            has_seeds: self.config.has_seeds(),
            allow: self.config.allow(),
            uses_failure_detector: self.uses_failure_detector,
            prune: self.config.prune.policy(),
            members_max: self.config.members_max.get(),
        }
    }

    /// Returns the initial statistics.
    pub(crate) fn stats(&self) -> TopologyStats {
        let plugin = self.plugin.as_ref();
        TopologyStats {
            strategy: self.config.strategy_name().to_owned(),
            plugin: plugin.and_then(|it| it.source.clone()),
            plugin_version: plugin.and_then(|it| it.version.clone()),
            isolation: plugin.map(ResolvedPlugin::isolation).unwrap_or_default(),
            connector: self.config.connect.name().to_owned(),
            ..TopologyStats::default()
        }
    }

    /// Returns the code that the strategy runs, if there is one.
    pub(super) fn code_id(&self) -> Option<CodeId> {
        Some(self.plugin.as_ref()?.code_id)
    }

    /// Returns what's needed to start the strategy, if there is one.
    pub(crate) fn instance(&self, name: &TopologyName) -> Option<InstanceSpec> {
        Some(InstanceSpec {
            id: InstanceId::Strategy(name.clone()),
            plugin: self.plugin.clone()?,
            topologies: vec![name.clone()],
        })
    }

    pub(crate) fn policy(&self) -> RestartPolicy {
        // Giving up would stop the topology, although it's only waiting for its plugin.
        if self.code_id() == Some(CodeId::Missing) {
            return DesiredConnector::policy();
        }

        let opts = &self.config.opts;
        RestartPolicy {
            restart: opts.restart,
            max_restarts: opts.max_restarts,
            max_seconds: Duration::from_secs(opts.max_seconds.get().into()),
            backoff: opts.restart_backoff(),
        }
    }
}

impl DesiredConnector {
    /// Returns the connector as the membership needs it.
    pub(crate) fn spec(&self, id: ConnectorId) -> ConnectorSpec {
        let opts = &self.config.opts;
        let offer = self.plugin.offer.as_ref();
        ConnectorSpec {
            id,
            name: self.plugin.name.as_str().into(),
            uses_addresses: offer.is_some_and(|it| it.uses_addresses),
            uses_attributes: offer.map(|it| it.uses_attributes.clone()).unwrap_or_default(),
            connections_persist: offer.is_some_and(|it| it.connections_persist),
            disconnects_dead_nodes: offer.is_some_and(|it| it.disconnects_dead_nodes),
            // A plugin that hasn't described itself may be one for which closing a connection does harm.
            keeps_unreachable: offer.is_none_or(|it| it.keeps_unreachable)
                || connectors::keeps_unreachable(&self.plugin.name, self.plugin.config.to_value()),
            ends_with_node: false,
            dials_max: opts.dials_max.get(),
            deadline: opts.deadline.get(),
            retry: opts.retry.into(),
            list_interval: Some(opts.list_interval.get()),
        }
    }

    /// Whether the connector attaches to the local node: it stays connected to that node and reports whether
    /// it's running, as `erlang` does.
    pub(crate) fn attaches(&self) -> bool {
        self.plugin.offer.as_ref().is_some_and(|offer| offer.tracks_local_node)
    }

    /// Returns what's needed to start the connector.
    pub(crate) fn instance(&self, id: ConnectorId) -> InstanceSpec {
        InstanceSpec {
            id: InstanceId::Connector(id),
            plugin: self.plugin.clone(),
            topologies: self.topologies.clone(),
        }
    }

    /// Returns the restart policy. A connector is always restarted.
    pub(crate) fn policy() -> RestartPolicy {
        RestartPolicy {
            restart: Restart::Permanent,
            max_restarts: u32::MAX,
            max_seconds: Duration::from_secs(1),
            backoff: Options::default().restart_backoff(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_connectors_that_opt_out_keep_unreachable_members_connected() {
        for (connect, expected) in [
            (json!("erlang"), true),
            (json!({ "tcp": { "port": 9000 } }), false),
            (json!({ "exec": { "connect": ["true"] } }), false),
            (json!({ "exec": { "connect": ["true"], "keep_unreachable": true } }), true),
        ] {
            let topology = json!({ "strategy": "local_epmd", "connect": connect });
            let config = json!({ "node": { "name": "a@127.0.0.1" }, "topologies": { "t": topology } });
            let registry = PluginRegistry::new().with_builtin(connectors::plugin()).unwrap();
            let mut registry = registry.with_builtin(strategy_epmd::plugin()).unwrap();

            let desired = DesiredState::new(Config::from_json(config).unwrap(), &mut registry).unwrap();
            assert_eq!(desired.connectors[0].spec(ConnectorId(1)).keeps_unreachable, expected, "{connect}");
        }
    }
}
