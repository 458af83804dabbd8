//! `[ready]`: the conditions of readiness.

use cluster_core::TopologyName;
use cluster_sdk::config::{ConfigError, nearest};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

/// `[ready]`: conditions for `/ready` and `cluster-host ready`. In addition, the local node must pass its check
/// and must not be draining.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct ReadyConfig {
    /// Number of members that must be up, including the local node.
    pub min_members: u32,
    /// Topologies that must have answered, even with an empty list. Default: all, but only for ten seconds
    /// after the start of the daemon, unless a source denies access. `[]` waits for none.
    #[schemars(with = "Option<Vec<String>>")]
    pub topologies: Option<Vec<TopologyName>>,
    /// Whether a starting node must join its cluster before it is ready, so that a rollout with a wrong secret or a
    /// blocked port stops. Every topology must then have answered. If one lists serving instances of the node's own
    /// service, the node must also have reached one of them. Otherwise, Kubernetes must at least list the node
    /// itself. Once it has been ready, this no longer applies.
    pub require_peer: bool,
    /// Whether the conditions apply only at the start. Later, the daemon stays ready as long as its local
    /// node is up. With `false`, it is not ready whenever fewer than `min_members` members are up. Then the
    /// loss of one node can take all other nodes out of service.
    pub once: bool,
}

impl Default for ReadyConfig {
    fn default() -> Self {
        Self { min_members: 0, topologies: None, require_peer: false, once: true }
    }
}

impl ReadyConfig {
    /// Returns an error for each topology that does not exist.
    pub(super) fn errors(&self, existing: &Map<String, Value>) -> Vec<ConfigError> {
        let named = self.topologies.iter().flatten().enumerate();
        let unknown = named.filter(|(_, name)| !existing.contains_key(name.as_str()));
        let error = |(index, name): (usize, &TopologyName)| {
            let similar = nearest(name.as_str(), existing.keys().map(String::as_str));
            let hint = similar.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
            ConfigError::new(format!("topologies[{index}]"), format!("there is no topology {name}{hint}"))
        };
        unknown.map(error).collect()
    }
}
