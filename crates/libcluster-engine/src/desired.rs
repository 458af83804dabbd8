//! The desired state: everything that the engine should run. Building it starts nothing and changes nothing.

mod claims;
mod detector;
mod finder;
mod node;
mod plugin;
mod secret;
mod seeds;
mod topology;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use cluster_core::{LocalKey, TopologyName};
use cluster_detector::ADVERTISE_ATTRIBUTE;
use cluster_types::{LocalNode, Secret};

use self::secret::SECRET_OPTION;
pub use self::{
    claims::{Claim, Claims, Clash, endpoints},
    detector::{DetectorOptions, DisconnectAfter, ErlangNode},
    finder::{DesiredFinder, ServiceTemplate},
    node::{DesiredNode, NodeProblem, node_problems},
    plugin::{ResolvedPlugin, Surroundings},
    secret::{UNPROTECTED, secrets_config},
    seeds::{Seeds, split_seeds},
    topology::{DesiredConnector, DesiredTopology},
};
use crate::{
    error::StartError,
    identity::Identity,
    limits::{CLUSTER_BYTES_MAX, SERVICES_MAX, is_cluster_name},
};

/// Everything that the engine runs. No field has a default, and the engine refuses a state that it can't honor.
#[derive(Debug, Clone)]
pub struct DesiredState {
    /// The cluster's name. Nodes with different names ignore each other.
    pub cluster: String,
    /// The nodes that the daemon runs. Services need the failure detector, and an anchor that answers it for them.
    ///
    /// Without any, the engine only watches the members, unless a connector reports a node.
    pub locals: BTreeMap<LocalKey, DesiredNode>,
    /// The strategies that find further services, by name. They need the same as services.
    pub finders: BTreeMap<String, DesiredFinder>,
    /// Whether the local node tells the others that it takes Erlang connections.
    pub takes_erlang: bool,
    /// The failure detector, if there is one.
    pub detector: Option<DetectorOptions>,
    /// The topologies by name.
    pub topologies: BTreeMap<TopologyName, DesiredTopology>,
    /// The connectors. Each topology has at most one.
    pub connectors: Vec<DesiredConnector>,
}

/// The [fingerprint](DesiredTopology::fingerprint) of each topology.
pub type Sources = BTreeMap<TopologyName, String>;

/// What a new state does to one of its topologies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopologyChange {
    /// The topology is new.
    Added,
    /// It has another source, whose first answer replaces the members.
    Changed,
    /// Its strategy restarts with the same options.
    Restarted,
    /// Its strategy keeps running.
    Kept,
}

impl DesiredState {
    /// Returns what replacing `previous` with this state does to one of this state's topologies.
    pub fn change_of(&self, topology: &TopologyName, previous: &Self) -> TopologyChange {
        let Some((old, new)) = previous.topologies.get(topology).zip(self.topologies.get(topology)) else {
            return TopologyChange::Added;
        };
        let has_new_code =
            old.strategy.as_ref().map(|it| &it.code) != new.strategy.as_ref().map(|it| &it.code);

        if old.fingerprint != new.fingerprint {
            TopologyChange::Changed
        } else if has_new_code || previous.interface() != self.interface() {
            TopologyChange::Restarted
        } else {
            TopologyChange::Kept
        }
    }

    /// Whether a connector attaches to the local node, and will report its name and whether it's running.
    pub fn attaches(&self) -> bool {
        self.connectors.iter().any(DesiredConnector::attaches)
    }

    /// Returns each topology's fingerprint, which tells a later start whether its saved members have the same source.
    pub fn sources(&self) -> Sources {
        self.topologies.iter().map(|(name, topology)| (name.clone(), topology.fingerprint.clone())).collect()
    }

    /// Returns this state with other cluster secrets, for the failure detector and for the strategies that use them too.
    pub(crate) fn with_secrets(mut self, secrets: Vec<Secret>) -> Self {
        let Some(detector) = &mut self.detector else { return self };
        let new = secrets_config(&secrets);
        let old = secrets_config(&std::mem::replace(&mut detector.secrets, secrets));

        let of_topologies = self.topologies.values_mut().filter_map(|topology| topology.strategy.as_mut());
        for strategy in of_topologies.chain(self.finders.values_mut().map(|finder| &mut finder.strategy)) {
            if let Some(inherited) = strategy.config.get_mut(SECRET_OPTION).filter(|own| **own == old) {
                inherited.clone_from(&new);
                // It restarts, but its source is the same, so its members stay.
                strategy.code = Identity::new(new.clone());
            }
        }
        self
    }

    /// Returns the node that answers the failure detector.
    pub fn anchor(&self) -> Option<&DesiredNode> {
        self.locals.get(&LocalKey::ANCHOR)
    }

    /// Whether there are local nodes besides the anchor, or may be once they're found.
    pub fn has_services(&self) -> bool {
        !self.finders.is_empty() || self.locals.keys().any(|key| !key.is_anchor())
    }

    /// Returns the anchor as strategies and connectors see it.
    pub fn local_node(&self) -> LocalNode {
        self.described(&LocalKey::ANCHOR)
    }

    /// Returns a local node as it's announced. The anchor also says how to reach the failure detector.
    pub(crate) fn described(&self, key: &LocalKey) -> LocalNode {
        let local = self.locals.get(key).map(DesiredNode::local_node).unwrap_or_default();
        let mut local = local.with_cluster(self.cluster.clone());
        if key.is_anchor()
            && let Some(detector) = &self.detector
        {
            local.detector_port = Some(detector.port.get());
            if let Some(address) = detector.advertise {
                local.attributes.insert(ADVERTISE_ATTRIBUTE.to_owned(), address.to_string());
            }
        }
        local
    }

    fn interface(&self) -> Option<IpAddr> {
        self.anchor()?.interface
    }

    /// Checks what the types don't rule out.
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        if !is_cluster_name(&self.cluster) {
            let problem = format!("use 1 to {CLUSTER_BYTES_MAX} bytes, without control characters");
            return Err(StartError::invalid("cluster name", problem));
        }
        self.validate_locals()?;
        if let Some(detector) = &self.detector {
            detector.validate()?;
        }

        for (name, topology) in &self.topologies {
            if let Some(problem) = topology.problem(self.detector.is_some()) {
                return Err(StartError::invalid(format!("topology {name}"), problem));
            }
        }

        let mut unconnected = BTreeSet::from_iter(self.topologies.keys());
        for name in self.connectors.iter().flat_map(|connector| &connector.topologies) {
            let was_unconnected = unconnected.remove(name);
            if !was_unconnected {
                return Err(StartError::invalid(
                    "connectors",
                    format!("topology {name} doesn't exist, or has two of them"),
                ));
            }
        }
        Ok(())
    }

    fn validate_locals(&self) -> Result<(), StartError> {
        if self.has_services() && (self.anchor().is_none() || self.detector.is_none()) {
            return Err(StartError::invalid("services", "they need a local node and the failure detector"));
        }
        if self.locals.len() > SERVICES_MAX + 1 {
            return Err(StartError::invalid("services", format!("the limit is {SERVICES_MAX}; remove some")));
        }

        let mut names = BTreeSet::new();
        for (key, node) in &self.locals {
            let problems = node_problems(&self.described(key), node.roles.keys(), self.detector.is_some());
            if let Some(problem) = problems.into_iter().next() {
                return Err(node.explain(problem));
            }
            let is_unique = names.insert(&node.name);
            if !is_unique {
                return Err(StartError::invalid(
                    key.to_string(),
                    "another node has the same name; rename one",
                ));
            }
        }
        Ok(())
    }

    /// Checks that a running engine can switch to `next`.
    pub(crate) fn can_become(&self, next: &Self) -> Result<(), StartError> {
        next.validate()?;

        let [detector, next_detector] =
            [self, next].map(|it| it.detector.as_ref().map(DetectorOptions::fixed_options));
        // A watcher gets a node along with its first service.
        let gains_node = self.locals.is_empty() && next.has_services();
        let setting = if self.cluster != next.cluster {
            "cluster name"
        } else if self.local_node().name != next.local_node().name && !gains_node {
            "node name"
        } else if detector != next_detector {
            "failure detector"
        } else {
            return Ok(());
        };
        Err(StartError::invalid(setting, "this change needs a restart"))
    }
}
