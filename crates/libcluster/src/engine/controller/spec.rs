//! Identifies a strategy or connector instance, and describes how to start it.

use cluster_core::{TopologyName, membership::ConnectorId};

use crate::engine::desired::{DesiredConnector, DesiredTopology, ResolvedPlugin};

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

impl InstanceSpec {
    /// Returns a topology's strategy, if it has one.
    pub(crate) fn of_strategy(name: &TopologyName, topology: &DesiredTopology) -> Option<Self> {
        Some(Self {
            id: InstanceId::Strategy(name.clone()),
            plugin: topology.strategy.clone()?,
            topologies: vec![name.clone()],
        })
    }

    pub(crate) fn of_connector(id: ConnectorId, connector: &DesiredConnector) -> Self {
        Self {
            id: InstanceId::Connector(id),
            plugin: connector.plugin.clone(),
            topologies: connector.topologies.clone(),
        }
    }

    /// Returns the name for logs and threads.
    pub(crate) fn label(&self) -> String {
        match &self.id {
            InstanceId::Strategy(topology) => topology.to_string(),
            InstanceId::Connector(_) => format!("connector {}", self.plugin.name),
        }
    }
}
