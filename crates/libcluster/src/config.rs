//! A topology in the application's own config file, which picks a strategy by name.

use std::fmt;

use cluster_types::{
    ExportKind,
    plugin::{Configured, Strategies},
};
use libcluster_engine::{Seeds, StartError};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::topology::Topology;

/// A topology as it's written in a config file, with the same keys as in the daemon's. Any other key is an error.
///
/// ```toml
/// [cluster]
/// strategy = "kubernetes"
/// config = { kubernetes_service_name = "cache" }
/// ```
///
/// | Key | Meaning |
/// |---|---|
/// | `strategy` | The strategy's name. You can leave it out if `seeds` is a list. |
/// | `config` | Its options, which it checks when the node starts. |
/// | `seeds` | A list of [seeds](Topology::seeds), or `false` to make the strategy a [complete list](Topology::complete_list). |
/// | `failure_detector` | `false` for [machines that don't answer it](Topology::failure_detector). |
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopologyConfig {
    strategy: Option<String>,
    #[serde(default)]
    config: Map<String, Value>,
    seeds: Option<Seeds>,
    failure_detector: Option<bool>,
}

impl TopologyConfig {
    /// Looks up the strategy, and returns a topology for [`ClusterBuilder::topology`](crate::ClusterBuilder::topology).
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] if the strategy is missing, unknown, or in a plugin that can't be loaded.
    pub fn resolve(self, strategies: &impl Strategies) -> Result<Topology, StartError> {
        let mut topology = match self.seeds {
            None => Topology::new(),
            Some(Seeds::FromStrategy(are_seeds)) => Topology::new().complete_list(!are_seeds),
            Some(Seeds::List(seeds)) => Topology::new().seeds(seeds),
        };
        if let Some(is_watched) = self.failure_detector {
            topology = topology.failure_detector(is_watched);
        }

        let Some(name) = self.strategy else {
            if topology.is_sourceless() || !self.config.is_empty() {
                let help = "name a strategy, or write just a list of seeds, such as seeds = [\"10.0.0.5\"]";
                return Err(StartError::invalid("strategy", format!("missing; {help}")));
            }
            return Ok(topology);
        };

        let plugin = strategies.open(&name).map_err(|reason| {
            let help = reason.help().map(|help| format!("; {help}")).unwrap_or_default();
            StartError::invalid("strategy", format!("{reason}{help}"))
        })?;
        Ok(topology.strategy(Configured::loaded(plugin, ExportKind::Strategy, name, self.config.into())))
    }
}

impl fmt::Debug for TopologyConfig {
    /// Omits the options, which may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopologyConfig")
            .field("strategy", &self.strategy)
            .field("seeds", &self.seeds)
            .finish_non_exhaustive()
    }
}
