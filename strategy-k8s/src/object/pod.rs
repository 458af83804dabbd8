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

resource!(Pod);

impl Object for Pod {
    const KIND: ObjectKind = ObjectKind { group: "", plural: "pods" };
    /// Page size of other clients.
    const PAGE: u32 = 500;

    fn into_endpoints(self, prefer: Option<IpFamily>) -> Vec<Endpoint> {
        let Self { metadata, spec, status } = self;
        let Some(address) = status.address(prefer).cloned() else { return Vec::new() };
        let is_ready =
            status.conditions.iter().any(|condition| condition.kind == "Ready" && condition.status == "True");
        let condition = match status.phase.as_str() {
            // A finished pod still shows its address, which may already belong to another pod.
            "Succeeded" | "Failed" => None,
            _ => Some(Condition::new(Some(is_ready), Some(is_ready), Some(metadata.is_terminating))),
        };

        let labels = metadata.object.labels.unwrap_or_default();
        let uid = metadata.object.uid.unwrap_or_default();
        vec![Endpoint {
            address,
            condition,
            hostname: spec.hostname,
            namespace: metadata.object.namespace.unwrap_or_default().into(),
            pod: metadata.object.name.map(|name| PodRef { name, uid }),
            machine: spec.node_name,
            zone: labels.get(ZONE).cloned(),
            labels: labels.into_iter().collect(),
        }]
    }
}

impl Status {
    /// Returns the address of the preferred family, or else the primary one.
    fn address(&self, prefer: Option<IpFamily>) -> Option<&String> {
        let all = self.pod_ip.iter().chain(self.pod_ips.iter().flat_map(|pod_ip| &pod_ip.ip));
        let mut addresses = all.filter(|address| !address.is_empty());
        let preferred = addresses.clone().find(|address| prefer.is_some() && IpFamily::of(address) == prefer);
        preferred.or_else(|| addresses.next())
    }
}
