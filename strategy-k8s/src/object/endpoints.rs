//! Endpoints, the predecessor of EndpointSlices and our fallback. They hold at most 1,000 addresses, and have
//! been deprecated since Kubernetes 1.33.

use std::sync::Arc;

use serde::Deserialize;

use super::{
    Object, ObjectKind,
    meta::{Meta, OVER_CAPACITY},
    resource,
    slice::{TargetRef, pod_of},
};
use crate::{
    config::IpFamily,
    endpoint::{Condition, Endpoint},
};

/// Object `v1/Endpoints`.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Endpoints {
    #[serde(default)]
    pub(super) metadata: Meta,
    subsets: Option<Vec<Subset>>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Subset {
    addresses: Option<Vec<Address>>,
    not_ready_addresses: Option<Vec<Address>>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Address {
    ip: String,
    hostname: Option<String>,
    target_ref: Option<TargetRef>,
    node_name: Option<String>,
}

resource!(Endpoints);

impl Object for Endpoints {
    const KIND: ObjectKind = ObjectKind { group: "", plural: "endpoints" };
    /// Each object has up to 1,000 addresses.
    const PAGE: u32 = 10;

    /// An address with several ports can be in several subsets. It is ready if it is ready in any of them.
    fn into_endpoints(self, _prefer: Option<IpFamily>) -> Vec<Endpoint> {
        let namespace: Arc<str> = self.metadata.object.namespace.unwrap_or_default().into();
        let mut endpoints = Vec::new();
        for subset in self.subsets.into_iter().flatten() {
            for (addresses, is_ready) in [(subset.addresses, true), (subset.not_ready_addresses, false)] {
                let addresses = addresses.into_iter().flatten();
                endpoints.extend(addresses.map(|address| address.into_endpoint(is_ready, &namespace)));
            }
        }

        // Sort each address's ready entry first, so that it's the one that survives deduplication.
        let is_ready = |endpoint: &Endpoint| endpoint.condition.is_some_and(|condition| condition.ready);
        endpoints.sort_by(|a, b| (&a.address, is_ready(b)).cmp(&(&b.address, is_ready(a))));
        endpoints.dedup_by(|later, earlier| later.address == earlier.address);
        endpoints
    }

    fn is_truncated(&self) -> bool {
        let annotations = self.metadata.object.annotations.as_ref();
        annotations
            .and_then(|annotations| annotations.get(OVER_CAPACITY))
            .is_some_and(|value| value == "truncated")
    }
}

impl Address {
    /// Endpoints don't mark terminating pods. They are just not ready, or missing.
    fn into_endpoint(self, is_ready: bool, namespace: &Arc<str>) -> Endpoint {
        let (pod, namespace) = pod_of(self.target_ref, namespace);
        Endpoint {
            address: self.ip,
            condition: Some(Condition::new(Some(is_ready), Some(is_ready), None)),
            hostname: self.hostname,
            namespace,
            pod,
            machine: self.node_name,
            zone: None,
            labels: Vec::new(),
        }
    }
}
