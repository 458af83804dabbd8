//! Pods, for clusters that have no Service.

use serde::Deserialize;

use super::{Object, ObjectKind, meta::Meta, resource};
use crate::{
    config::IpFamily,
    endpoint::{Condition, Endpoint, PodRef},
};

/// Label with the zone of the machine.
const ZONE: &str = "topology.kubernetes.io/zone";

/// Object `v1/Pod`.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Pod {
    #[serde(default)]
    pub(super) metadata: Meta,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    hostname: Option<String>,
    node_name: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    #[serde(default)]
    phase: String,
    // The API does not use camel case here.
    #[serde(rename = "podIP")]
    pod_ip: Option<String>,
    #[serde(rename = "podIPs", default)]
    pod_ips: Vec<PodIp>,
    #[serde(default)]
    conditions: Vec<PodCondition>,
}

#[derive(Debug, Clone, Deserialize)]
struct PodIp {
    ip: Option<String>,
}

#[derive(Debug, Clone, Deserialize)]
struct PodCondition {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    status: String,
}

resource!(Pod, "Pod", "", "pods");

impl Object for Pod {
    const KIND: ObjectKind = ObjectKind::Pods;
    /// Page size of other clients.
    const PAGE: u32 = 500;

    fn into_endpoints(self, prefer: Option<IpFamily>) -> Vec<Endpoint> {
        let address = self.address(prefer).map(str::to_owned);
        address.map(|address| self.into_endpoint(address)).into_iter().collect()
    }
}

impl Pod {
    fn address(&self, prefer: Option<IpFamily>) -> Option<&str> {
        let mut addresses =
            self.status.pod_ips.iter().filter_map(|ip| ip.ip.as_deref()).filter(|ip| !ip.is_empty());
        if prefer.is_some()
            && let Some(preferred) = addresses.clone().find(|address| IpFamily::of(address) == prefer)
        {
            return Some(preferred);
        }

        let primary = self.status.pod_ip.as_deref().filter(|ip| !ip.is_empty());
        primary.or_else(|| addresses.next())
    }

    fn into_endpoint(self, address: String) -> Endpoint {
        let Self { metadata, spec, status } = self;
        let is_ready =
            status.conditions.iter().any(|condition| condition.kind == "Ready" && condition.status == "True");
        let condition = match status.phase.as_str() {
            // A finished pod still shows its address, which may already belong to another pod.
            "Succeeded" | "Failed" => None,
            _ => Some(Condition::new(Some(is_ready), None, Some(metadata.is_terminating))),
        };

        let labels = metadata.object.labels.unwrap_or_default();
        let uid = metadata.object.uid.unwrap_or_default();
        Endpoint {
            address,
            condition,
            hostname: spec.hostname.filter(|hostname| !hostname.is_empty()),
            namespace: metadata.object.namespace.unwrap_or_default().into(),
            pod: metadata.object.name.map(|name| PodRef { name, uid }),
            machine: spec.node_name,
            zone: labels.get(ZONE).cloned(),
            labels: labels.into_iter().collect(),
        }
    }
}
