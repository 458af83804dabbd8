//! The pod table's entries.

use std::sync::Arc;

use cluster_sdk::{Node, NodeName};

use crate::{endpoint::Endpoint, naming::NamingError, object::ObjectKey, observation::ObservedPod};

/// Identifies a pod by its UID, or an address without a pod by that address.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct PodKey(Arc<str>);

/// Stored information about a pod.
#[derive(Debug, Default)]
pub(super) struct PodEntry {
    /// Observations, sorted by object. A vector, because most pods have one to three: a B-tree node would
    /// allocate space for eleven.
    pub(super) observations: Vec<(Arc<ObjectKey>, ObservedPod)>,
    /// State that follows from the observations.
    pub(super) state: PodState,
}

/// State of a pod in the topology.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum PodState {
    /// The pod is reported as this node, which may be marked as not ready or as leaving.
    Node(Node),
    /// The pod has ended.
    Excluded,
    /// The pod isn't reported, because no object lists it, or only with an address of the IP family that we
    /// don't use.
    #[default]
    Unlisted,
    /// The pod has no valid node name.
    NamingError(NamingError),
    /// This is our own pod, but other nodes would call it by this name, which isn't the local node's. It
    /// isn't reported, or the local node would connect to itself.
    OwnPod(NodeName),
}

impl PodKey {
    pub(super) fn of(endpoint: Endpoint) -> Self {
        let Endpoint { namespace, address, pod, .. } = endpoint;
        Self(match pod {
            Some(pod) if !pod.uid.is_empty() => pod.uid.into(),
            Some(_) | None => format!("{namespace}/{address}").into(),
        })
    }
}

impl PodState {
    pub(super) fn node(&self) -> Option<&Node> {
        match self {
            Self::Node(node) => Some(node),
            _ => None,
        }
    }

    pub(super) fn name(&self) -> Option<&NodeName> {
        self.node().map(Node::name)
    }

    /// Whether a pod that moves to `next` has really left: its objects say so, or said so before they dropped
    /// it.
    pub(super) fn has_left(&self, next: &Self) -> bool {
        *next == Self::Excluded || matches!(self, Self::Node(node) if node.is_leaving() || !node.is_ready())
    }
}
