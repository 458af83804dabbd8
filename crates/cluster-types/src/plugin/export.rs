//! What a plugin provides, and the arguments for starting it.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tracing::level_filters::LevelFilter;

use crate::{DiagnosisContext, ExportKind, LocalNode};

/// Describes a strategy or connector that a plugin provides.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "independent properties")]
#[non_exhaustive]
pub struct Export {
    /// Whether it is a strategy or a connector.
    pub kind: ExportKind,
    /// The name that selects it in the configuration: `strategy = NAME`.
    pub name: String,
    /// The description, taken from the doc comment on its config type.
    #[serde(default)]
    pub description: String,
    /// The [JSON Schema](https://json-schema.org/draft/2020-12) for its config.
    #[serde(default)]
    pub schema: Value,
    /// Whether a connector's connections stay open after it exits.
    #[serde(default)]
    pub connections_persist: bool,
    /// Whether a connector connects by address. If so, a node is reconnected when its addresses change.
    #[serde(default)]
    pub uses_addresses: bool,
    /// Whether a connector reports the state of the local node.
    #[serde(default)]
    pub tracks_local_node: bool,
    /// Whether a connector can close the connections to dead machines.
    #[serde(default)]
    pub disconnects_dead_nodes: bool,
    /// Whether a connector's connections stay open when the failure detector can't reach their machines.
    #[serde(default)]
    pub keeps_unreachable: bool,
    /// Whether a connector makes Erlang distribution connections.
    #[serde(default)]
    pub is_erlang: bool,
    /// The attributes that a connector connects by. A node is reconnected when one of them changes.
    #[serde(default)]
    pub uses_attributes: Vec<String>,
    /// Whether a strategy sends the local node's description to the other nodes.
    #[serde(default)]
    pub announces_local_node: bool,
    /// Whether [`InstanceArgs::diagnose`] is supported.
    #[serde(default)]
    pub diagnoses: bool,
}

/// The arguments for starting a strategy or connector.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct InstanceArgs {
    /// Whether to start a strategy or a connector.
    pub kind: ExportKind,
    /// The name of the strategy or connector.
    pub name: String,
    /// The config to start it with.
    pub config: Value,
    /// The topology's name, which is also used as the thread name.
    pub topology: String,
    /// The local node.
    pub local: LocalNode,
    /// The most verbose log level to forward.
    pub log_level: LevelFilter,
    /// The number of nodes beyond which the strategy's lists are refused, whatever is in them.
    pub members_max: Option<usize>,
    /// If set, the instance only runs a diagnosis, and neither connects nor reports. Requires [`Export::diagnoses`].
    ///
    /// The instance exits with [`ExitKind::Finished`](super::ExitKind::Finished), and the exit reason is a JSON
    /// list of the SDK's `Check`s.
    pub diagnose: Option<DiagnosisContext>,
}

impl Export {
    /// Describes a strategy or connector that has no schema and none of the optional capabilities.
    #[must_use]
    pub fn new(kind: ExportKind, name: impl Into<String>) -> Self {
        Self {
            kind,
            name: name.into(),
            description: String::new(),
            schema: Value::Null,
            connections_persist: false,
            uses_addresses: false,
            tracks_local_node: false,
            disconnects_dead_nodes: false,
            keeps_unreachable: false,
            is_erlang: false,
            uses_attributes: Vec::new(),
            announces_local_node: false,
            diagnoses: false,
        }
    }
}

impl InstanceArgs {
    /// Creates arguments with the default local node and the `INFO` log level.
    #[must_use]
    pub fn new(kind: ExportKind, name: &str, config: Value, topology: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            config,
            topology: topology.to_owned(),
            local: LocalNode::default(),
            log_level: LevelFilter::INFO,
            members_max: None,
            diagnose: None,
        }
    }
}
