//! Builds node names the same way as libcluster, so that both can share a cluster.

use std::sync::Arc;

use cluster_sdk::{NameError, NodeName};

use crate::{config::Mode, endpoint::Endpoint};

/// Rules for the names of nodes.
#[derive(Debug, Clone)]
pub(crate) struct Naming {
    pub(crate) basename: Arc<str>,
    pub(crate) mode: Mode,
    /// Headless Service, for host names.
    pub(crate) service: Arc<str>,
    /// Cluster domain.
    pub(crate) domain: Arc<str>,
}

/// Why a pod has no valid node name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NamingError {
    /// The pod has no host name: it has no `subdomain`, or the slice belongs to another Service.
    #[error("no host name")]
    NoHostname,
    /// The name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
}

impl Naming {
    pub(crate) fn name(&self, endpoint: &Endpoint) -> Result<NodeName, NamingError> {
        let Self { basename, service, domain, .. } = self;
        let address = endpoint.address.as_str();
        let namespace = &endpoint.namespace;
        let name = match (self.mode, &endpoint.hostname) {
            (Mode::Ip, _) => [basename, "@", address].concat(),
            (Mode::Dns, _) => {
                let dashed = address.replace(['.', ':'], "-");
                format!("{basename}@{dashed}.{namespace}.pod.{domain}")
            }
            (Mode::Hostname, Some(host)) => format!("{basename}@{host}.{service}.{namespace}.svc.{domain}"),
            (Mode::Hostname, None) => return Err(NamingError::NoHostname),
        };
        Ok(NodeName::try_new(&name)?)
    }
}
