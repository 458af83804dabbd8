//! The environment variables that describe our pod and its cluster.

use std::{env, net::IpAddr};

use crate::config::IpFamily;

/// Environment variables that the strategy uses.
#[derive(Debug, Clone, Default)]
pub(crate) struct PodEnvironment {
    /// `CLUSTER_DOMAIN`.
    pub(crate) cluster_domain: Option<String>,
    /// `KUBERNETES_SERVICE_HOST` and `KUBERNETES_SERVICE_PORT`, which each pod has.
    pub(crate) api_server: Option<String>,
    /// Family of `KUBERNETES_SERVICE_HOST`, which is the primary family of the cluster.
    pub(crate) family: Option<IpFamily>,
    /// `POD_NAME`, else `HOSTNAME`.
    pub(crate) pod_name: Option<String>,
    /// `POD_IP`.
    pub(crate) pod_ip: Option<IpAddr>,
}

impl PodEnvironment {
    pub(crate) fn read() -> Self {
        let set = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        // An IPv6 address needs brackets before the port is appended.
        let host = set("KUBERNETES_SERVICE_HOST").map(|host| match host.parse() {
            Ok(IpAddr::V6(address)) => format!("[{address}]"),
            Ok(IpAddr::V4(_)) | Err(_) => host,
        });
        Self {
            cluster_domain: set("CLUSTER_DOMAIN"),
            api_server: host.map(|host| {
                let port = set("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
                format!("{host}:{port}")
            }),
            family: set("KUBERNETES_SERVICE_HOST").and_then(|host| IpFamily::of(&host)),
            pod_name: set("POD_NAME").or_else(|| set("HOSTNAME")),
            pod_ip: set("POD_IP").and_then(|address| address.parse().ok()),
        }
    }
}
