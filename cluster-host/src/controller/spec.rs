//! Identifies a strategy or connector instance, and describes how to start it.

use cluster_client::Isolation;
use cluster_core::{TopologyName, membership::ConnectorId};
use cluster_plugin::{CodeId, PluginHandle};
use cluster_sdk::{ExportKind, host::Export};

use crate::config::PluginConfig;

/// Identifies a strategy or connector across its restarts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InstanceId {
    Strategy(TopologyName),
    Connector(ConnectorId),
}

/// Everything that's needed to start an instance.
#[derive(Debug)]
pub(crate) struct InstanceSpec {
    pub(crate) id: InstanceId,
    pub(crate) plugin: ResolvedPlugin,
    /// The topologies that use it.
    pub(crate) topologies: Vec<TopologyName>,
}

/// A strategy or connector whose plugin has been found, and is ready to start.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedPlugin {
    pub(crate) kind: ExportKind,
    /// Name of the strategy or connector.
    pub(crate) name: String,
    pub(crate) config: PluginConfig,
    /// The plugin that exports it.
    pub(crate) handle: PluginHandle,
    pub(crate) code_id: CodeId,
    /// How the plugin describes it. If asking fails, the error is left for the start to report.
    pub(crate) offer: Option<Export>,
    /// The plugin's display name. Like the version, it's unknown if the plugin isn't installed.
    pub(crate) source: Option<String>,
    pub(crate) version: Option<String>,
}

impl ResolvedPlugin {
    pub(crate) fn isolation(&self) -> Isolation {
        if self.handle.is_isolated() { Isolation::Process } else { Isolation::InProcess }
    }
}

impl InstanceSpec {
    /// Returns the name for logs and threads.
    pub(crate) fn label(&self) -> String {
        match &self.id {
            InstanceId::Strategy(topology) => topology.to_string(),
            InstanceId::Connector(_) => format!("connector {}", self.plugin.name),
        }
    }
}
