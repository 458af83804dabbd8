//! The desired state: a configuration whose plugins have been found and checked. Building it starts nothing
//! and changes nothing.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use cluster_client::Isolation;
use cluster_core::{
    Reason, TopologyName,
    membership::{ConnectorId, ConnectorSpec, TopologySpec},
};
use cluster_detector::DiscoveryOptions;
use cluster_plugin::{
    CodeId, LoadError, LookupError, LookupErrorCause, MissingPlugin, PluginHandle, PluginRegistry,
    open_plugin,
};
use cluster_sdk::{
    ConfigError, ExportKind, LocalNode,
    config::key_path,
    host::{Export, PluginError},
};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{
    restart::RestartPolicy,
    spec::{InstanceId, InstanceSpec},
};
use crate::{
    config::{Config, IsolationConfig, Options, PluginConfig, Restart, TopologyConfig},
    state::{Sources, StateError},
    status::TopologyStats,
};

/// Why a host didn't start, or refused a new configuration. A running host keeps its current one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration names a strategy or connector that no plugin provides. (operator)
    #[error("topology {topology}: {error}")]
    Lookup {
        /// Topology that uses the strategy or connector.
        topology: TopologyName,
        /// What went wrong, along with the available names.
        #[source]
        error: LookupError,
    },
    /// A plugin could not be loaded. (operator)
    #[error("topology {topology}: {error}")]
    Load {
        /// Topology that uses the plugin.
        topology: TopologyName,
        /// What went wrong.
        #[source]
        error: LoadError,
    },
    /// A built-in plugin rejected its options. Other plugins only reject theirs when they start. (operator)
    #[error("topology {topology}: {}", errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Options {
        /// Topology with the wrong options.
        topology: TopologyName,
        /// One error for each wrong option.
        errors: Vec<ConfigError>,
    },
    /// The strategy's plugin isn't allowed to receive the cluster secret. (operator)
    #[error("topology {0}: {1}; {help}", help = .1.help().unwrap_or_default())]
    NotShipped(TopologyName, Reason),
    /// The failure detector cannot read its secret, or open its port. (operator)
    #[error("failure detector: {0}; {help}", help = .0.help().unwrap_or_default())]
    FailureDetector(Reason),
    /// The DNS interface cannot open its port. (operator)
    #[error("cannot listen for DNS on {address}: {error}; set another `listen` in [dns]")]
    Dns {
        /// The configured `listen` address.
        address: std::net::SocketAddr,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The state directory cannot be used. (operator)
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

/// A topology with its strategy. `connector` is an index into [`DesiredState::connectors`].
#[derive(Debug, Clone)]
pub(crate) struct DesiredTopology {
    pub(crate) config: TopologyConfig,
    /// `None` if the topology has only seeds.
    pub(crate) plugin: Option<ResolvedPlugin>,
    pub(crate) connector: Option<usize>,
    pub(crate) connector_isolation: Option<Isolation>,
    /// Whether the nodes announce themselves, through the strategy or through seeds.
    pub(crate) has_heartbeats: bool,
    pub(crate) uses_failure_detector: bool,
    /// See [`LocalNode::interface`]. A strategy reads it only when it starts.
    pub(super) interface: Option<IpAddr>,
}

/// A connector, shared by all topologies with the same `connect`.
#[derive(Debug, Clone)]
pub(crate) struct DesiredConnector {
    pub(crate) name: String,
    /// The configuration of the first of these topologies.
    pub(crate) config: TopologyConfig,
    pub(crate) topologies: Vec<TopologyName>,
    pub(crate) plugin: ResolvedPlugin,
    offer: Option<Export>,
}

/// A plugin that is ready to start.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedPlugin {
    pub(crate) plugin: PluginHandle,
    pub(crate) code_id: CodeId,
    /// The plugin's display name. Like the version, it's unknown if the plugin isn't installed.
    source: Option<String>,
    version: Option<String>,
}

/// Finds the plugins that a configuration needs.
struct Resolver<'a> {
    registry: &'a PluginRegistry,
    local: LocalNode,
}

/// A strategy or connector that a topology names.
struct PluginRef<'a> {
    kind: ExportKind,
    name: &'a str,
    isolation: &'a IsolationConfig,
    config: &'a PluginConfig,
    /// Where its options are within the topology's table, for error messages.
    path: String,
}

impl DesiredState {
    /// Finds and checks a configuration's plugins.
    pub(crate) fn new(mut config: Config, registry: &mut PluginRegistry) -> Result<Self, StartError> {
        config.apply_to(registry, None);
        let resolver = Resolver { registry, local: config.local_node(0) };
        let mut desired =
            Self { config: Config::default(), topologies: BTreeMap::new(), connectors: Vec::new() };

        for (name, topology) in &mut config.topologies {
            topology
                .check_recipient(registry)
                .map_err(|reason| StartError::NotShipped(name.clone(), reason))?;

            let strategy = PluginRef {
                kind: ExportKind::Strategy,
                name: topology.strategy_name(),
                isolation: &topology.opts.isolation,
                config: &topology.config,
                path: "config".to_owned(),
            };
            let plugin = topology.strategy.as_ref().map(|_| resolver.resolve(name, &strategy)).transpose()?;
            let offer = plugin.as_ref().and_then(|plugin| plugin.offer(&strategy));
            let announces = offer.map(|offer| offer.announces_local_node);
            if let (Some(false), Some(error)) = (announces, topology.seed_list_error()) {
                return Err(StartError::Options { topology: name.clone(), errors: vec![error] });
            }

            if let Some(ResolvedPlugin { plugin, .. }) = &plugin {
                topology.properties =
                    plugin.properties(strategy.name, &strategy.config.to_value(), &resolver.local);
            }

            let connector = desired.connector(&resolver, name, topology)?;
            let uses_failure_detector = topology.is_watched() && config.failure_detector.is_some();
            let connector_isolation =
                connector.and_then(|it| Some(desired.connectors.get(it)?.plugin.isolation()));
            let part = DesiredTopology {
                config: topology.clone(),
                plugin,
                connector,
                connector_isolation,
                has_heartbeats: announces == Some(true) || topology.has_seeds(),
                uses_failure_detector,
                interface: resolver.local.interface,
            };
            desired.topologies.insert(name.clone(), part);
        }

        desired.config = config;
        Ok(desired)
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
                let DesiredTopology { connector, connector_isolation, .. } = *topology;
                let connect = topology.config.connect.clone();
                *topology = DesiredTopology { connector, connector_isolation, ..old.clone() };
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

    /// Returns the index of a topology's connector, adding it unless an earlier topology has the same
    /// `connect`.
    fn connector(
        &mut self,
        resolver: &Resolver<'_>,
        name: &TopologyName,
        topology: &TopologyConfig,
    ) -> Result<Option<usize>, StartError> {
        let Some(connector) = topology.connect.connector() else {
            return Ok(None);
        };

        for (index, existing) in self.connectors.iter_mut().enumerate() {
            if existing.config.shares_connector(topology) {
                existing.topologies.push(name.clone());
                return Ok(Some(index));
            }
        }

        let wanted = PluginRef {
            kind: ExportKind::Connector,
            name: &connector.name,
            isolation: &connector.isolation,
            config: &connector.config,
            path: key_path("connect", &connector.name),
        };
        let plugin = resolver.resolve(name, &wanted)?;
        self.connectors.push(DesiredConnector {
            name: connector.name.clone(),
            config: topology.clone(),
            topologies: vec![name.clone()],
            offer: plugin.offer(&wanted),
            plugin,
        });
        Ok(Some(self.connectors.len().saturating_sub(1)))
    }
}

impl Resolver<'_> {
    /// Finds and opens a plugin. A built-in plugin also validates its options here, since that costs nothing.
    fn resolve(&self, topology: &TopologyName, wanted: &PluginRef<'_>) -> Result<ResolvedPlugin, StartError> {
        let source = match self.registry.find(wanted.kind, wanted.name) {
            Ok(source) => source,
            // A pinned version that isn't installed only degrades its topology. The daemon still starts.
            Err(error) if error.cause == LookupErrorCause::NotInstalled => {
                return Ok(ResolvedPlugin {
                    plugin: Arc::new(MissingPlugin(error)),
                    code_id: CodeId::Missing,
                    source: None,
                    version: None,
                });
            }
            Err(error) => return Err(StartError::Lookup { topology: topology.clone(), error }),
        };

        let config = wanted.config.to_value();
        let plugin = open_plugin(self.registry, source, wanted.isolation, &config);
        let plugin = plugin.map_err(|error| StartError::Load { topology: topology.clone(), error })?;

        if source.code_id() == CodeId::BuiltIn {
            let errors = match plugin.validate(wanted.kind, wanted.name, &config, &self.local) {
                Ok(errors) | Err(PluginError::Config(errors)) => errors,
                // Any other error resurfaces when the plugin starts.
                Err(_) => Vec::new(),
            };
            if !errors.is_empty() {
                let errors = errors.into_iter().map(|error| error.within(&wanted.path)).collect();
                return Err(StartError::Options { topology: topology.clone(), errors });
            }
        }

        Ok(ResolvedPlugin {
            plugin,
            code_id: source.code_id(),
            source: Some(source.to_string()),
            version: Some(source.manifest().version.clone()),
        })
    }
}

impl ResolvedPlugin {
    fn isolation(&self) -> Isolation {
        if self.plugin.is_isolated() { Isolation::Process } else { Isolation::InProcess }
    }

    /// Returns the plugin's description of a strategy or connector. Errors are left for the start to report.
    fn offer(&self, wanted: &PluginRef<'_>) -> Option<Export> {
        let offers = self.plugin.describe().ok()?;
        offers.into_iter().find(|offer| offer.kind == wanted.kind && offer.name == wanted.name)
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
            connector_isolation: self.connector_isolation,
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
            kind: ExportKind::Strategy,
            name: self.config.strategy.clone()?,
            plugin: self.plugin.as_ref()?.plugin.clone(),
            config: self.config.config.to_value(),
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
        ConnectorSpec {
            id,
            name: self.name.as_str().into(),
            uses_addresses: self.offer.as_ref().is_some_and(|offer| offer.uses_addresses),
            uses_attributes: self
                .offer
                .as_ref()
                .map(|offer| offer.uses_attributes.clone())
                .unwrap_or_default(),
            connections_persist: self.offer.as_ref().is_some_and(|offer| offer.connections_persist),
            disconnects_dead_nodes: self.offer.as_ref().is_some_and(|offer| offer.disconnects_dead_nodes),
            dials_max: opts.dials_max.get(),
            deadline: opts.deadline.get(),
            retry: opts.retry.into(),
            list_interval: Some(opts.list_interval.get()),
        }
    }

    /// Whether the connector attaches to the local node: it stays connected to that node and reports whether
    /// it's running, as `erlang` does.
    pub(crate) fn attaches(&self) -> bool {
        self.offer.as_ref().is_some_and(|offer| offer.tracks_local_node)
    }

    /// Returns what's needed to start the connector.
    pub(crate) fn instance(&self, id: ConnectorId) -> InstanceSpec {
        let config = self.config.connect.connector().map(|connector| connector.config.to_value());
        InstanceSpec {
            id: InstanceId::Connector(id),
            kind: ExportKind::Connector,
            name: self.name.clone(),
            plugin: self.plugin.plugin.clone(),
            config: config.unwrap_or_default(),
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
