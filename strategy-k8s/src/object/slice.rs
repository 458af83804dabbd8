//! EndpointSlices, each of which lists up to 100 of a Service's pods.

use std::sync::Arc;

use serde::Deserialize;

use super::{Object, ObjectKind, meta::Meta, resource};
use crate::{
    config::IpFamily,
    endpoint::{Condition, Endpoint, PodRef},
};

/// Label with the name of the Service.
pub(crate) const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// The label of a slice that Kubernetes has copied from an Endpoints object, and its value.
const MIRRORED: (&str, &str) =
    ("endpointslice.kubernetes.io/managed-by", "endpointslicemirroring-controller.k8s.io");

/// Object `discovery.k8s.io/v1/EndpointSlice`.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EndpointSlice {
    #[serde(default)]
    pub(super) metadata: Meta,
    #[serde(default)]
    address_type: String,
    endpoints: Option<Vec<SliceEndpoint>>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SliceEndpoint {
    #[serde(default)]
    addresses: Vec<String>,
    conditions: Option<Conditions>,
    hostname: Option<String>,
    target_ref: Option<TargetRef>,
    node_name: Option<String>,
    zone: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
struct Conditions {
    ready: Option<bool>,
    serving: Option<bool>,
    terminating: Option<bool>,
}

/// Object behind an endpoint.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct TargetRef {
    #[serde(default)]
    kind: String,
    name: Option<String>,
    namespace: Option<String>,
    #[serde(default)]
    uid: String,
}

resource!(EndpointSlice);

impl Object for EndpointSlice {
    const KIND: ObjectKind = ObjectKind { group: "discovery.k8s.io", plural: "endpointslices" };
    /// Each object has up to 100 endpoints by default.
    const PAGE: u32 = 20;

    fn into_endpoints(self, _prefer: Option<IpFamily>) -> Vec<Endpoint> {
        let labels = self.metadata.object.labels.unwrap_or_default();
        let is_mirrored = labels.get(MIRRORED.0).is_some_and(|manager| manager == MIRRORED.1);
        let mut endpoints = self.endpoints.unwrap_or_default();
        if is_mirrored {
            // The copy only sets `ready`, which also stands for `serving` in the original.
            for conditions in endpoints.iter_mut().filter_map(|endpoint| endpoint.conditions.as_mut()) {
                conditions.serving = conditions.serving.or(conditions.ready);
            }
        }

        let namespace: Arc<str> = self.metadata.object.namespace.unwrap_or_default().into();
        endpoints.into_iter().filter_map(|endpoint| endpoint.into_endpoint(&namespace)).collect()
    }

    fn service(&self) -> Option<(&str, IpFamily)> {
        let service = self.metadata.object.labels.as_ref()?.get(SERVICE_NAME)?;
        let family = match self.address_type.as_str() {
            "IPv4" => IpFamily::Ipv4,
            "IPv6" => IpFamily::Ipv6,
            _ => return None,
        };
        Some((service, family))
    }
}

impl SliceEndpoint {
    /// All addresses of an endpoint lead to the same pod. The API requires clients to use the first one.
    fn into_endpoint(self, namespace: &Arc<str>) -> Option<Endpoint> {
        let conditions = self.conditions.unwrap_or_default();
        let (pod, namespace) = pod_of(self.target_ref, namespace);
        Some(Endpoint {
            address: self.addresses.into_iter().next()?,
            condition: Some(Condition::new(conditions.ready, conditions.serving, conditions.terminating)),
            hostname: self.hostname,
            namespace,
            pod,
            machine: self.node_name,
            zone: self.zone,
            labels: Vec::new(),
        })
    }
}

/// Returns an endpoint's pod and namespace. A hand-written endpoint has no pod, and takes its object's
/// namespace.
pub(super) fn pod_of(target: Option<TargetRef>, namespace: &Arc<str>) -> (Option<PodRef>, Arc<str>) {
    let Some(target) = target else {
        return (None, Arc::clone(namespace));
    };
    // Share the object's string in the usual case, where the namespace is the same.
    let other = target.namespace.as_deref().filter(|other| **other != **namespace && !other.is_empty());
    let namespace = other.map_or_else(|| Arc::clone(namespace), Into::into);
    let name = if target.kind == "Pod" { target.name } else { None };
    (name.map(|name| PodRef { name, uid: target.uid }), namespace)
}
