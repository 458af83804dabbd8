//! Identifies a strategy or connector instance, and describes how to start it.

use cluster_core::{Allow, TopologyName, membership::ConnectorId};

use crate::desired::{DesiredConnector, DesiredFinder, DesiredTopology, ResolvedPlugin};

/// Identifies a strategy or connector across its restarts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PluginId {
    Strategy(TopologyName),
    Finder(String),
    Connector(ConnectorId),
}

/// Everything that's needed to start an instance.
#[derive(Debug)]
pub(crate) struct PluginSpec {
    pub(crate) id: PluginId,
    pub(crate) plugin: ResolvedPlugin,
    /// The topologies that use it.
    pub(crate) topologies: Vec<TopologyName>,
    pub(crate) lists: Lists,
}

/// Which of an instance's lists the membership refuses for their length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lists {
    /// None, because they are heartbeats, seeds, services or connections.
    Unlimited,
    /// Those with more nodes than this.
    Limited(usize),
    /// Those that have more after `allow`, which the strategy can't tell.
    LimitedAfterAllow(usize),
}

impl Lists {
    pub(crate) fn of(topology: &DesiredTopology) -> Self {
        let members_max = topology.members_max.get();
        if topology.has_heartbeats() {
            Self::Unlimited
        } else if topology.allow == Allow::default() {
            Self::Limited(members_max)
        } else {
            Self::LimitedAfterAllow(members_max)
        }
    }

    /// Returns the number of nodes at which the strategy can stop reading.
    pub(crate) fn members_max(self) -> Option<usize> {
        if let Self::Limited(members_max) = self { Some(members_max) } else { None }
    }
}

impl PluginSpec {
    /// Returns a topology's strategy, if it has one.
    pub(crate) fn of_strategy(name: &TopologyName, topology: &DesiredTopology) -> Option<Self> {
        Some(Self {
            id: PluginId::Strategy(name.clone()),
            plugin: topology.strategy.clone()?,
            topologies: vec![name.clone()],
            lists: Lists::of(topology),
        })
    }

    pub(crate) fn of_finder(name: &str, finder: &DesiredFinder) -> Self {
        Self {
            id: PluginId::Finder(name.to_owned()),
            plugin: finder.strategy.clone(),
            topologies: Vec::new(),
            lists: Lists::Unlimited,
        }
    }

    pub(crate) fn of_connector(id: ConnectorId, connector: &DesiredConnector) -> Self {
        Self {
            id: PluginId::Connector(id),
            plugin: connector.plugin.clone(),
            topologies: connector.topologies.clone(),
            lists: Lists::Unlimited,
        }
    }

    /// Returns the name for logs and threads.
    pub(crate) fn label(&self) -> String {
        match &self.id {
            PluginId::Strategy(topology) => topology.to_string(),
            PluginId::Finder(name) => format!("service {name}"),
            PluginId::Connector(_) => format!("connector {}", self.plugin.name),
        }
    }
}
