//! The typed configuration.

use std::{collections::BTreeMap, fmt, net::SocketAddr, path::PathBuf};

use cluster_core::{Reason, SERVICE_ATTRIBUTE, TopologyName};
use cluster_detector::ADVERTISE_ATTRIBUTE;
use cluster_sdk::{
    LocalNode, Secret,
    config::{OneOrMany, key_path, one_or_many},
};
use libcluster_engine::{Surroundings, limits::attribute_error};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::{
    DnsConfig, FailureDetectorConfig, FinderConfig, HookConfig, NodeConfig, PluginRef, PluginsConfig,
    ReadyConfig, StateConfig, TopologyConfig, node, problems::Problems, service_sources::ServiceSources,
};
use crate::net::{AccessConfig, ListenAddress, TlsConfig};

/// The directory that holds the systemd services' config files and secret.
pub(crate) const SYSTEM_DIRECTORY: &str = "/etc/cluster-host";

/// A valid configuration. [`validate`](super::validate) checks the options of its strategies and connectors.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    /// Cluster name, one per environment. Daemons with different names ignore each other. Required with seeds.
    #[serde(default = "node::cluster_default", deserialize_with = "node::cluster")]
    pub(crate) cluster: String,
    /// Secret from `cluster-host keygen`, reread every 5 s. Enables the failure detector, and is the default for it and
    /// `authenticated_gossip`. Of a list, the first sends and all are accepted.
    #[serde(default, deserialize_with = "one_or_many")]
    #[schemars(with = "OneOrMany<Secret>")]
    pub(crate) secret: Vec<Secret>,
    #[serde(skip)]
    pub(crate) written_secret: WrittenSecret,
    /// Daemons to join through. Short for `seeds` in `[topologies.default]`.
    pub(crate) seeds: Option<Vec<String>>,
    /// Attributes for all of this machine's nodes and services, such as its zone. A table's own take precedence, but a source's don't.
    #[serde(default)]
    pub(crate) attributes: BTreeMap<String, String>,
    /// The daemon's own node. Without one, and without services, the daemon is a watcher.
    pub(crate) node: Option<NodeConfig>,
    /// The machine's services. Each `[services.NAME]` has the options of `[node]`, and so has each file `NAME.toml` in the
    /// directory `cluster.services` beside `cluster.toml`. `service` defaults to NAME. A table that [finds
    /// services](../guides/containers.md) has only `service`, `interface`, `attributes`, and these options instead.
    #[serde(default, deserialize_with = "node::services")]
    #[schemars(with = "BTreeMap<String, FinderConfig>")]
    pub(crate) services: BTreeMap<String, NodeConfig>,
    /// The options that the services run with, as they were written.
    #[serde(skip)]
    pub(crate) sources: ServiceSources,
    /// The node that answers for the services if there is no `[node]`.
    #[serde(skip)]
    pub(crate) daemon_node: Option<NodeConfig>,
    /// Whether the parent process of `run --stdio` is an Erlang node, if it says.
    #[serde(skip)]
    pub(crate) is_parent_erlang: Option<bool>,
    /// The topologies by name.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, TopologyConfig>")]
    pub(crate) topologies: BTreeMap<TopologyName, TopologyConfig>,
    /// Failure detection between daemons. Enabled by this table or by `secret`.
    pub(crate) failure_detector: Option<FailureDetectorConfig>,
    /// The HTTP API.
    #[serde(default)]
    pub(crate) api: ApiConfig,
    /// The DNS interface. Enabled by this table.
    pub(crate) dns: Option<DnsConfig>,
    /// Pins the plugin that has the strategy or connector NAME.
    #[serde(default)]
    pub(crate) plugins: PluginsConfig,
    /// Readiness conditions.
    #[serde(default)]
    pub(crate) ready: ReadyConfig,
    /// Automatic reloading.
    #[serde(default)]
    pub(crate) reload: ReloadConfig,
    /// State that survives restarts.
    #[serde(default)]
    pub(crate) state: StateConfig,
    /// Hooks, up to 64.
    #[serde(default)]
    pub(crate) on_event: Vec<HookConfig>,
}

/// `[reload]`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ReloadConfig {
    /// Reload when the config file or a plugin file changes.
    pub(crate) watch: bool,
}

/// `[api]`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApiConfig {
    /// `unix:PATH`, or `ADDR:PORT` alongside the default socket. `--listen` overrides this.
    #[serde(default, deserialize_with = "node::listen")]
    #[schemars(with = "Option<String>")]
    pub(crate) listen: Option<ListenAddress>,
    /// Extra address for just `/healthz`, `/ready` and `/metrics`. `--probe-listen` overrides this.
    #[serde(default, deserialize_with = "node::listen")]
    #[schemars(with = "Option<String>")]
    pub(crate) probe_listen: Option<ListenAddress>,
    /// File of up to 8 tokens, one per line and at least 16 characters each, with `#` for comments. Mode 0440 or
    /// stricter.
    #[schemars(extend("format" = "path"))]
    pub(crate) token_file: Option<PathBuf>,
    /// TLS for a port.
    pub(crate) tls: Option<TlsConfig>,
    /// Let authenticated clients write over a port.
    #[serde(default)]
    pub(crate) allow_writes: bool,
    /// Accept tokens without TLS, as behind a service mesh.
    #[serde(default)]
    pub(crate) allow_plaintext: bool,
}

/// `secret` as the file has it. Saved fingerprints cover that form, so strategies get it unchanged.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct WrittenSecret(pub(super) Option<Value>);

impl fmt::Debug for WrittenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Config {
    /// Returns the daemon's own node, unless it's a watcher.
    pub(crate) fn own_node(&self) -> Option<&NodeConfig> {
        self.node.as_ref().or(self.daemon_node.as_ref())
    }

    /// Lets the node that a running daemon has for its services last until it restarts, as its name has to.
    pub(crate) fn keep_daemon_node_of(&mut self, running: &Self) {
        match (&mut self.daemon_node, &running.daemon_node) {
            (Some(node), Some(running)) if node.name == running.name => {}
            (node, Some(running)) => *node = Some(running.clone()),
            (_, None) => {}
        }
        self.share_attributes();
    }

    /// Passes the top-level attributes on to the daemon's own node.
    pub(super) fn share_attributes(&mut self) {
        if let Some(stand_in) = &mut self.daemon_node {
            stand_in.attributes.retain(|key, _| key == SERVICE_ATTRIBUTE);
        }
        for node in self.node.iter_mut().chain(&mut self.daemon_node) {
            node.inherit(&self.attributes);
        }
    }

    /// Returns the services' tables that have a strategy.
    pub(crate) fn finders(&self) -> impl Iterator<Item = (&String, &FinderConfig)> {
        self.services.iter().filter_map(|(name, service)| Some((name, service.finder.as_deref()?)))
    }

    /// Returns the strategies and connectors that the topologies and the services use.
    pub(crate) fn used_plugins(&self) -> impl Iterator<Item = PluginRef<'_>> {
        let of_topologies = self.topologies.values().flat_map(TopologyConfig::plugins);
        of_topologies.chain(self.finders().map(|(_, finder)| finder.plugin()))
    }

    /// Returns the local node as strategies and connectors see it.
    #[must_use]
    pub(crate) fn local_node(&self, incarnation: u64) -> LocalNode {
        let local = self.own_node().map(NodeConfig::local_node).unwrap_or_default();
        let mut local = local.with_cluster(self.cluster.clone()).with_incarnation(incarnation);
        let advertised =
            self.advertised().map(|address| (ADVERTISE_ATTRIBUTE.to_owned(), address.to_string()));
        local.attributes.extend(advertised);
        local.detector_port = self.failure_detector.as_ref().map(|detector| detector.port.get());
        local
    }

    /// Returns the names of the [plugins in use](Self::used_plugins).
    pub(crate) fn plugin_names(&self) -> Vec<&str> {
        self.used_plugins().map(|plugin| plugin.name).collect()
    }

    /// Returns what plugins may learn about the cluster before they start.
    pub(crate) fn surroundings(&self) -> Surroundings {
        Surroundings { local: self.local_node(0), secret: self.written_secret.0.clone() }
    }

    /// Returns `advertise` from `[failure_detector]`.
    pub(crate) fn advertised(&self) -> Option<SocketAddr> {
        self.failure_detector.as_ref()?.advertise
    }

    /// Reads the files of tokens, certificates and secrets that a start needs, and returns the failure detector's secrets.
    pub(crate) fn read_credentials(&self) -> Result<Vec<String>, Reason> {
        let unreadable = |why: String, what| {
            Reason::new(why).with_help(format!("restore the {what}, and let the daemon's user read it"))
        };
        self.api.access().load().map_err(|error| unreadable(error.to_string(), "file"))?;
        let secrets = self.failure_detector.as_ref().map(FailureDetectorConfig::secrets).transpose();
        Ok(secrets.map_err(|reason| unreadable(reason.to_string(), "secret"))?.unwrap_or_default())
    }

    /// Adds the errors in the top-level attributes.
    pub(super) fn validate_attributes(&self, errors: &mut Problems) {
        for (key, value) in &self.attributes {
            let path = key_path("attributes", key);
            if [SERVICE_ATTRIBUTE, ADVERTISE_ATTRIBUTE].contains(&key.as_str()) {
                errors.add_with_help(path, "can't apply to all of the machine's nodes", "remove it");
            } else if let Some(problem) = attribute_error(key, value) {
                errors.add(path, problem);
            }
        }
    }

    /// Adds the errors in `[node]` that the types don't rule out.
    pub(super) fn validate_node(&self, errors: &mut Problems) {
        if let Some(node) = &self.node {
            node.validate(&self.local_node(0), self.failure_detector.is_some(), errors);
        }
    }
}

impl ApiConfig {
    /// Returns the settings that control access to a port.
    #[must_use]
    pub(crate) fn access(&self) -> AccessConfig {
        let Self { token_file, tls, allow_writes, allow_plaintext, .. } = self.clone();
        AccessConfig { token_file, tls, allow_writes, allow_plaintext }
    }

    /// Adds the errors that involve more than one option.
    pub(super) fn validate(&self, errors: &mut Problems) {
        let access = self.access();
        if let Some(listen) = &self.listen
            && listen.is_open()
            && let Some(refusal) = access.open_port_error()
        {
            errors.add("api.listen", format!("cannot listen on {listen}: {refusal}"));
        }
        if self.allow_writes && !access.needs_credentials() {
            let message = "needs `token_file`, or `client_ca` in [api.tls]: otherwise any client could write";
            errors.add("api.allow_writes", message);
        }
    }
}

impl Default for ReloadConfig {
    fn default() -> Self {
        Self { watch: true }
    }
}
