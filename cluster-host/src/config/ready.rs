//! `[ready]`: the readiness conditions.

use cluster_core::TopologyName;
use cluster_sdk::config::nearest;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::problems::Problems;

/// `[ready]`: conditions for `/ready` and `cluster-host ready`. In addition, the local node must pass its check
/// and must not be draining.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ReadyConfig {
    /// Members that must be up, including the local node.
    pub(crate) min_members: u32,
    /// Topologies that must have answered. Default: all, but a failing source only counts for 10 s, unless it denies
    /// access.
    #[schemars(with = "Option<Vec<String>>")]
    pub(crate) topologies: Option<Vec<TopologyName>>,
    /// Stay unready at startup until the node has reached a serving peer, so a wrong secret or blocked port stops a
    /// rollout.
    pub(crate) require_peer: bool,
    /// Once ready, stay ready while the local node is up. Otherwise, losing one node can take all others out of
    /// service.
    pub(crate) once: bool,
}

impl Default for ReadyConfig {
    fn default() -> Self {
        Self { min_members: 0, topologies: None, require_peer: false, once: true }
    }
}

impl ReadyConfig {
    /// Adds an error for each topology that does not exist.
    pub(super) fn validate(&self, existing: &Map<String, Value>, errors: &mut Problems) {
        for (index, name) in self.topologies.iter().flatten().enumerate() {
            if !existing.contains_key(name.as_str()) {
                let similar = nearest(name.as_str(), existing.keys().map(String::as_str));
                let hint = similar.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
                errors
                    .add(format!("ready.topologies[{index}]"), format!("there is no topology {name}{hint}"));
            }
        }
    }
}
