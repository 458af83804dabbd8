//! Results of the failure detector about one member.

use crate::{discovery::ReportedNode, node::Node, observation::Liveness};

/// Everything that the failure detector has reported about a member.
#[derive(Debug, Clone, Default)]
pub(super) struct Observed {
    /// `None` until the first result since the start of the daemon.
    pub(super) liveness: Option<Liveness>,
    /// Last description of the member by its own daemon.
    pub(super) node: Option<Node>,
}

impl Observed {
    pub(super) fn is_alive(&self) -> bool {
        self.liveness == Some(Liveness::Alive)
    }

    /// Whether the member answers, and its node is ready for connections.
    pub(super) fn is_available(&self) -> bool {
        self.is_alive() && self.node.as_ref().is_some_and(Node::is_available)
    }

    /// Returns the incarnation of a reported node. If the node `announces` itself, the failure detector has the
    /// same numbers, and may find a restart first. The later heartbeat must not look like another restart.
    pub(super) fn incarnation(&self, reported: &ReportedNode, announces: bool) -> Option<u64> {
        let answering = self.node.as_ref().filter(|_| announces && self.is_alive());
        Some(reported.node.incarnation()?.max(answering.and_then(Node::incarnation).unwrap_or(0)))
    }

    /// Returns the current form of a report. If the node wrote the report itself, the failure detector has
    /// the same description, and repairs lost changes sooner.
    pub(super) fn current<'a>(&'a self, reported: &'a ReportedNode) -> &'a Node {
        let is_same = |node: &&Node| self.is_alive() && node.incarnation() == reported.node.incarnation();
        self.node.as_ref().filter(is_same).unwrap_or(&reported.node)
    }
}
