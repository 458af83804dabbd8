//! Endpoints, and the rules that decide which of them are members.

use std::sync::Arc;

use cluster_sdk::Node;

use crate::config::Include;

/// A pod's address as one object lists it, or an address that was added to a Service by hand.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) address: String,
    /// The pod's condition, or `None` once it has ended and its address may belong to another pod.
    pub(crate) condition: Option<Condition>,
    /// The pod's host name. An empty one counts as none.
    pub(crate) hostname: Option<String>,
    pub(crate) namespace: Arc<str>,
    pub(crate) pod: Option<PodRef>,
    /// Name of the machine, which Kubernetes calls node.
    pub(crate) machine: Option<String>,
    pub(crate) zone: Option<String>,
    /// Labels of the pod, if the object contains them.
    pub(crate) labels: Vec<(String, String)>,
}

/// Pod of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PodRef {
    pub(crate) name: String,
    pub(crate) uid: String,
}

/// Condition of a pod according to one object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    /// Whether the Service publishes the pod as ready. A Service can publish all pods as ready.
    pub(crate) ready: bool,
    /// Whether the pod passes its readiness probe.
    pub(crate) serving: bool,
    /// Whether the pod is terminating.
    pub(crate) terminating: bool,
}

impl Condition {
    /// Applies the API's defaults: a pod is ready and serving unless stated otherwise.
    /// <https://github.com/kubernetes/api/blob/v0.33.0/discovery/v1/types.go>
    pub(crate) fn new(ready: Option<bool>, serving: Option<bool>, terminating: Option<bool>) -> Self {
        Self {
            ready: ready.unwrap_or(true),
            serving: serving.unwrap_or(true),
            terminating: terminating.unwrap_or(false),
        }
    }

    /// Marks the pod's node as not ready or as leaving. Either way, existing connections stay and no new ones
    /// are made. Without a connector, a member that isn't ready is down.
    pub(crate) fn mark(self, mut node: Node, include: Include) -> Node {
        let is_ready = match include {
            Include::Ready => self.ready,
            Include::Serving => self.serving,
            Include::All => true,
        };
        if !is_ready && !self.terminating {
            return node.with_not_ready();
        }

        if !self.serving {
            node = node.with_not_serving();
        }
        // A Service with `publishNotReadyAddresses` calls a terminating pod ready until it is gone.
        if self.terminating { node.with_leaving() } else { node }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    enum PodStatus {
        Member,
        NotReady,
        Leaving,
    }

    fn status(condition: Condition, include: Include) -> PodStatus {
        let node = condition.mark(Node::try_new("app@host").unwrap(), include);
        match (node.is_ready(), node.is_leaving()) {
            (true, false) => PodStatus::Member,
            (true, true) => PodStatus::Leaving,
            (false, _) => PodStatus::NotReady,
        }
    }

    /// These are the readiness rules that the option `include` documents.
    #[test]
    fn statuses_match_the_documentation() {
        use PodStatus::{Leaving, Member, NotReady};
        let (yes, no) = (Some(true), Some(false));
        let rows = [
            ("ready", (yes, yes, no), [Member; 3]),
            ("not ready", (no, no, no), [NotReady, NotReady, Member]),
            ("published though not ready", (yes, no, no), [Member, NotReady, Member]),
            ("terminating, serving", (no, yes, yes), [Leaving; 3]),
            ("published, terminating, serving", (yes, yes, yes), [Leaving; 3]),
            ("published, terminating, not serving", (yes, no, yes), [Leaving; 3]),
            ("terminating, not serving", (no, no, yes), [Leaving; 3]),
            ("no conditions", (None, None, None), [Member; 3]),
            ("only ready", (no, None, None), [NotReady, Member, Member]),
        ];
        for (what, (ready, serving, terminating), expected) in rows {
            let condition = Condition::new(ready, serving, terminating);
            let found =
                [Include::Ready, Include::Serving, Include::All].map(|include| status(condition, include));
            assert_eq!(found, expected, "{what}");
        }
    }
}
