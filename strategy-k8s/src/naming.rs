//! Builds node names the same way as libcluster, so that both can share a cluster.

use cluster_sdk::{NameError, NodeName};

use crate::{config::Mode, endpoint::Endpoint};

/// Rules for the names of nodes.
#[derive(Debug, Clone)]
pub(crate) struct Naming {
    pub(crate) basename: String,
    pub(crate) mode: Mode,
    /// Headless Service, for host names.
    pub(crate) service: String,
    /// Cluster domain.
    pub(crate) domain: String,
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
        let Self { basename, mode, service, domain } = self;
        let Endpoint { address, hostname, namespace, .. } = endpoint;
        let name = match (mode, hostname.as_deref()) {
            (Mode::Ip, _) => format!("{basename}@{address}"),
            (Mode::Dns, _) => {
                let dashed = address.replace(['.', ':'], "-");
                format!("{basename}@{dashed}.{namespace}.pod.{domain}")
            }
            (Mode::Hostname, None | Some("")) => return Err(NamingError::NoHostname),
            (Mode::Hostname, Some(host)) => format!("{basename}@{host}.{service}.{namespace}.svc.{domain}"),
        };
        Ok(NodeName::try_new(&name)?)
    }
}
