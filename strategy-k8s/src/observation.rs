//! What one object says about one pod, reduced to what we need, because there can be thousands.

use cluster_sdk::Node;

use crate::{
    config::IpFamily,
    endpoint::{Condition, Endpoint},
    naming::NamingError,
    policy::Policy,
};

/// Maximum number of pod labels that become attributes.
const LABELS_MAX: usize = 64;

/// Pod as one object describes it.
#[derive(Debug, Clone)]
pub(crate) struct ObservedPod {
    /// Condition of the pod. `None` after the pod has ended.
    pub(crate) condition: Option<Condition>,
    /// IP family of the address. `None` for a DNS name.
    pub(crate) family: Option<IpFamily>,
    /// Whether this process runs in the pod.
    pub(crate) is_own: bool,
    /// Node of the pod, or the reason why the pod has no valid name.
    pub(crate) node: Result<Node, NamingError>,
}

impl ObservedPod {
    pub(crate) fn new(endpoint: &Endpoint, policy: &Policy) -> Self {
        Self {
            condition: endpoint.condition,
            family: IpFamily::of(&endpoint.address),
            is_own: policy.own.is(endpoint),
            node: policy.naming.name(endpoint).map(|name| describe(Node::new(name), endpoint)),
        }
    }
}

/// Adds the pod's address and attributes to its node.
fn describe(node: Node, endpoint: &Endpoint) -> Node {
    let used_labels = endpoint.labels.iter().take(LABELS_MAX);
    let prefixed: Vec<_> = used_labels.map(|(key, value)| (format!("label/{key}"), value)).collect();
    let labels = prefixed.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let attributes = [
        ("namespace", Some(&*endpoint.namespace)),
        ("pod", endpoint.pod.as_ref().map(|pod| pod.name.as_str())),
        ("node", endpoint.machine.as_deref()),
        ("zone", endpoint.zone.as_deref()),
    ];
    let attributes = attributes.into_iter().filter_map(|(key, value)| Some((key, value?)));
    node.address(&endpoint.address).with_attributes(attributes.chain(labels))
}
