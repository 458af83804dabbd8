//! The desired state: everything that the engine should run. Building it starts nothing and changes nothing.

mod detector;
mod plugin;
mod secret;
mod seeds;
mod topology;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use cluster_core::{Address, NodeName, SERVICE_ATTRIBUTE, TopologyName};
use cluster_detector::{ADVERTISE_ATTRIBUTE, DESCRIPTION_BYTES_MAX};
use cluster_types::{LocalNode, Secret};

use self::secret::SECRET_OPTION;
pub use self::{
    detector::{DetectorOptions, DisconnectAfter, ErlangNode},
    plugin::{ResolvedPlugin, Surroundings},
    secret::{UNPROTECTED, secrets_config},
    seeds::{Seeds, split_seeds},
    topology::{DesiredConnector, DesiredTopology},
};
use crate::{
    check::HealthCheck,
    error::StartError,
    holds::HoldName,
    identity::Identity,
    limits::{
        ADDRESSES_MAX, ATTRIBUTES_MAX, CLUSTER_BYTES_MAX, SERVICES_MAX, attribute_error, description_bytes,
        is_cluster_name,
    },
    roles::RoleChecks,
};

/// Everything that the engine runs. No field has a default, and the engine refuses a state that it can't honor.
#[derive(Debug, Clone)]
pub struct DesiredState {
    /// The cluster's name. Nodes with different names ignore each other.
    pub cluster: String,
    /// The local node. Without one, the engine only watches the members, unless a connector reports a node.
    pub node: Option<DesiredNode>,
    /// The further nodes that the daemon runs, each under the name that an operator selects it by. They need the failure
    /// detector and a local node, which answers for them.
    pub services: BTreeMap<Arc<str>, DesiredNode>,
    /// Whether the local node tells the others that it takes Erlang connections.
    pub takes_erlang: bool,
    /// The failure detector, if there is one.
    pub detector: Option<DetectorOptions>,
    /// The topologies by name.
    pub topologies: BTreeMap<TopologyName, DesiredTopology>,
    /// The connectors. Each topology has at most one.
    pub connectors: Vec<DesiredConnector>,
}

/// The local node or a service, before any changes at run time.
#[derive(Debug, Clone)]
pub struct DesiredNode {
    /// The node's name. Only a restart can change that of the local node.
    pub name: NodeName,
    /// The application's addresses, each a host with an optional port.
    pub addresses: Vec<String>,
    /// The attributes to share with the other nodes.
    pub attributes: BTreeMap<String, String>,
    /// The address whose network strategies should use for multicast. They restart when it changes.
    pub interface: Option<IpAddr>,
    /// The application's health check.
    pub check: Option<Arc<dyn HealthCheck>>,
    /// The roles that the node holds while their checks pass.
    pub roles: RoleChecks,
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

        for strategy in self.topologies.values_mut().filter_map(|topology| topology.strategy.as_mut()) {
            if let Some(inherited) = strategy.config.get_mut(SECRET_OPTION).filter(|own| **own == old) {
                inherited.clone_from(&new);
                // It restarts, but its source is the same, so its members stay.
                strategy.code = Identity::new(new.clone());
            }
        }
        self
    }

    /// Returns the local node as strategies and connectors see it.
    pub fn local_node(&self) -> LocalNode {
        let local = self.node.as_ref().map(DesiredNode::local_node).unwrap_or_default();
        let mut local = local.with_cluster(self.cluster.clone());
        if let Some(detector) = &self.detector {
            local.detector_port = Some(detector.port.get());
            if let Some(address) = detector.advertise {
                local.attributes.insert(ADVERTISE_ATTRIBUTE.to_owned(), address.to_string());
            }
        }
        local
    }

    fn interface(&self) -> Option<IpAddr> {
        self.node.as_ref()?.interface
    }

    /// Checks what the types don't rule out.
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        if !is_cluster_name(&self.cluster) {
            let problem = format!("use 1 to {CLUSTER_BYTES_MAX} bytes, without control characters");
            return Err(StartError::invalid("cluster name", problem));
        }
        if let Some(node) = &self.node {
            node.validate()?;
        }
        self.validate_services()?;

        if let Some(detector) = &self.detector {
            detector.validate()?;
            let bytes = description_bytes(&self.local_node());
            if bytes > DESCRIPTION_BYTES_MAX {
                let has_several = self.node.as_ref().is_some_and(|node| node.addresses.len() > 1);
                let problem = format!(
                    "they need {bytes} bytes with the node's name and addresses, but the limit is {DESCRIPTION_BYTES_MAX}; \
                     shorten them{}",
                    if has_several { ", or select fewer addresses with `interface`" } else { "" }
                );
                return Err(StartError::invalid("attributes", problem));
            }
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

    fn validate_services(&self) -> Result<(), StartError> {
        if !self.services.is_empty() && (self.node.is_none() || self.detector.is_none()) {
            return Err(StartError::invalid("services", "they need a local node and the failure detector"));
        }
        if self.services.len() > SERVICES_MAX {
            return Err(StartError::invalid("services", format!("the limit is {SERVICES_MAX}; remove some")));
        }

        let mut names = BTreeSet::from_iter(self.node.iter().map(|node| &node.name));
        for (instance, service) in &self.services {
            service.validate()?;
            let invalid = |problem: &str| Err(StartError::invalid(format!("service {instance}"), problem));
            let is_unique = names.insert(&service.name);
            if !is_unique {
                return invalid("another node has the same name; rename one");
            }
            if description_bytes(&service.local_node()) > DESCRIPTION_BYTES_MAX {
                return invalid("its name, addresses and attributes are too long; shorten them");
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
        let gains_node = self.node.is_none() && !next.services.is_empty();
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

impl DesiredNode {
    /// Returns the name of the node's own hold. `table` is its key in [`DesiredState::services`], if it has one.
    pub fn hold_name(&self, table: Option<&str>) -> HoldName {
        HoldName::of_node(
            &self.name,
            self.attributes.get(SERVICE_ATTRIBUTE).map(String::as_str),
            table,
            &self.addresses,
        )
    }

    pub(crate) fn local_node(&self) -> LocalNode {
        let mut local = LocalNode::default().with_name(Some(self.name.clone()));
        local.addresses.clone_from(&self.addresses);
        local.attributes.clone_from(&self.attributes);
        local.interface = self.interface;
        local
    }

    /// Whether a check keeps track of the application, so that the node can stay up while its daemon restarts.
    pub(crate) fn outlives_daemon(&self) -> bool {
        self.is_checked() || !self.roles.is_empty()
    }

    /// Whether a health check decides if the node is up.
    pub(crate) fn is_checked(&self) -> bool {
        self.check.as_ref().is_some_and(|check| check.decides_health())
    }

    fn validate(&self) -> Result<(), StartError> {
        for (setting, count, limit, fix) in [
            ("attributes", self.attributes.len(), ATTRIBUTES_MAX, "remove some"),
            ("addresses", self.addresses.len(), ADDRESSES_MAX, "select one with `interface`"),
        ] {
            if count > limit {
                return Err(StartError::invalid(
                    setting,
                    format!("there are {count}, but the limit is {limit}; {fix}"),
                ));
            }
        }

        for (key, value) in &self.attributes {
            if let Some(problem) = attribute_error(key, value) {
                return Err(StartError::invalid(format!("attribute {key:.40?}"), problem));
            }
        }
        if let Some(address) = self.addresses.iter().find(|address| Address::try_new(address).is_err()) {
            let problem =
                format!("other nodes can't connect to {address}; use one of this machine's addresses");
            return Err(StartError::invalid("address", problem));
        }
        Ok(())
    }
}
