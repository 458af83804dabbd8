//! The rules that decide which pods become nodes, and under which names.

use std::net::IpAddr;

use cluster_sdk::{NodeName, Reason};

use crate::{
    config::{Include, IpFamily, KubernetesConfig},
    endpoint::Endpoint,
    environment::PodEnvironment,
    naming::Naming,
};

/// Rules of one topology.
#[derive(Debug, Clone)]
pub(crate) struct Policy {
    pub(crate) naming: Naming,
    pub(crate) include: Include,
    /// Option `prefer`.
    pub(crate) configured_family: Option<IpFamily>,
    /// Family of the slices to use if a Service has both. Slices do not show which one is the primary family.
    pub(crate) prefer: IpFamily,
    pub(crate) own: OwnPod,
}

/// The pod that we are running in.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnPod {
    /// Name of the local node.
    pub(crate) node: Option<NodeName>,
    pub(crate) namespace: Option<String>,
    pub(crate) pod: Option<String>,
    pub(crate) address: Option<IpAddr>,
}

impl Policy {
    pub(crate) fn new(config: &KubernetesConfig, environment: &PodEnvironment, own: OwnPod) -> Self {
        let naming = Naming {
            basename: config.basename().to_owned(),
            mode: config.mode,
            service: config.kubernetes_service_name.clone().unwrap_or_default(),
            domain: config.domain(environment.cluster_domain.as_deref()),
        };
        Self {
            naming,
            include: config.include(),
            configured_family: config.prefer,
            prefer: config.prefer.or_else(|| own.family()).or(environment.family).unwrap_or(IpFamily::Ipv4),
            own,
        }
    }
}

impl OwnPod {
    /// Returns the IP family of the local node. Erlang nodes connect only within one family.
    fn family(&self) -> Option<IpFamily> {
        let named = self.node.as_ref().and_then(|node| IpFamily::of(node.host()));
        named.or_else(|| IpFamily::of(&self.address?.to_string()))
    }

    /// Whether an endpoint belongs to this pod.
    pub(crate) fn is(&self, endpoint: &Endpoint) -> bool {
        let is_here = self.namespace.as_deref().is_none_or(|namespace| *namespace == *endpoint.namespace);
        let by_name =
            is_here && endpoint.pod.as_ref().is_some_and(|pod| self.pod.as_ref() == Some(&pod.name));
        by_name || self.address.is_some_and(|own| endpoint.address.parse() == Ok(own))
    }

    /// Explains that the other nodes expect the local one to have this name.
    ///
    /// The advice has to suit the daemon, the library and the Elixir package, which takes the name from Erlang.
    pub(crate) fn wrong_name(&self, expected: &NodeName) -> Reason {
        let own = self.node.as_ref().map_or("", NodeName::as_str);
        let message = format!("the local node is named {own}, but other nodes connect to {expected}");
        let help = format!(
            "set the node's `name` to {expected}, or with the Elixir package, set RELEASE_NODE to that"
        );
        Reason::new(message).with_help(help)
    }

    /// Whether the local node has a different name.
    pub(crate) fn has_other_name(&self, name: &NodeName) -> bool {
        self.node.as_ref().is_some_and(|own| own != name)
    }
}
