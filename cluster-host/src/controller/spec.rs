//! Identifies a strategy or connector instance, and describes how to start it.

use cluster_core::{TopologyName, membership::ConnectorId};
use cluster_plugin::PluginHandle;
use cluster_sdk::ExportKind;
use serde_json::Value;

/// Identifies a strategy or connector across its restarts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InstanceId {
    Strategy(TopologyName),
    Connector(ConnectorId),
}

/// One particular start of an instance. It lets the controller drop late events from earlier starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventSource {
    pub(crate) instance: InstanceId,
    pub(crate) start: u64,
}

/// Everything that's needed to start an instance.
#[derive(Debug)]
pub(crate) struct InstanceSpec {
    pub(crate) id: InstanceId,
    pub(crate) kind: ExportKind,
    /// Name of the strategy or connector.
    pub(crate) name: String,
    /// The plugin that exports it.
    pub(crate) plugin: PluginHandle,
    pub(crate) config: Value,
    /// The topologies that use it.
    pub(crate) topologies: Vec<TopologyName>,
}

impl InstanceSpec {
    /// Returns the name for logs and threads.
    pub(crate) fn label(&self) -> String {
        match &self.id {
            InstanceId::Strategy(topology) => topology.to_string(),
            InstanceId::Connector(_) => format!("connector {}", self.name),
        }
    }
}
