//! What a daemon runs, or last ran, when its configuration is read. A start is a reload from the saved state.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::{Member, NodeName, Snapshot};

use crate::config::{
    Config, NodeConfig,
    service_sources::{ServiceSource, ServiceSources},
};

/// Tells which services came before a configuration. The methods get its general settings, which say where the state is.
pub(crate) trait Running {
    /// Returns the services by name.
    fn services(&self, config: &Config) -> BTreeMap<String, RunningService>;

    /// Returns a service's member, which has its runtime attributes.
    fn member(&self, config: &Config, name: &NodeName) -> Option<Arc<Member>>;
}

/// A service that has a place among the daemon's.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunningService {
    /// Its last good options as they were written, unless a release before 0.4 ran it.
    pub(crate) source: Option<ServiceSource>,
    /// The same as a node, if the service is running now.
    pub(crate) node: Option<NodeConfig>,
}

/// Reads a configuration by itself.
#[derive(Debug)]
pub(crate) struct NothingRuns;

/// A daemon that is running.
#[derive(Debug)]
pub(crate) struct RunningDaemon {
    pub(crate) config: Config,
    pub(crate) members: Snapshot,
}

impl Running for NothingRuns {
    fn services(&self, _: &Config) -> BTreeMap<String, RunningService> {
        BTreeMap::new()
    }

    fn member(&self, _: &Config, _: &NodeName) -> Option<Arc<Member>> {
        None
    }
}

impl Running for RunningDaemon {
    fn services(&self, _: &Config) -> BTreeMap<String, RunningService> {
        let mut services = RunningService::all(&self.config.sources);
        for (name, node) in &self.config.services {
            services.entry(name.clone()).or_default().node = Some(node.clone());
        }
        services
    }

    fn member(&self, _: &Config, name: &NodeName) -> Option<Arc<Member>> {
        self.members.members.get(name).filter(|member| member.is_local()).cloned()
    }
}

impl RunningService {
    /// Returns the services that have these options, as ones that have yet to start.
    pub(crate) fn all(sources: &ServiceSources) -> BTreeMap<String, Self> {
        let service = |source: &ServiceSource| Self { source: Some(source.clone()), node: None };
        sources.services.iter().map(|(name, source)| (name.clone(), service(source))).collect()
    }
}
