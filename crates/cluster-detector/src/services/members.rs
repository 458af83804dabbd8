//! The members that are services of other daemons, as the membership has them.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::NodeName;

use crate::message::NodeId;

/// A member that another daemon runs as one of its services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceMember {
    pub(crate) name: NodeName,
    /// The node of its daemon.
    pub(crate) daemon: NodeName,
    pub(crate) incarnation: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct ServiceMembers {
    members: BTreeMap<NodeId, ServiceMember>,
    /// Pairs of a daemon and one of its services.
    by_daemon: BTreeSet<(NodeId, NodeId)>,
}

impl ServiceMembers {
    pub(crate) fn get(&self, id: NodeId) -> Option<&ServiceMember> {
        self.members.get(&id)
    }

    /// Returns the members that a daemon runs.
    pub(crate) fn of_daemon(&self, daemon: NodeId) -> impl Iterator<Item = &ServiceMember> {
        paired_with(&self.by_daemon, daemon).filter_map(|id| self.members.get(&id))
    }

    pub(crate) fn has_daemon(&self, daemon: NodeId) -> bool {
        self.of_daemon(daemon).next().is_some()
    }

    /// Adds, changes or removes a member, and returns what it was before.
    pub(super) fn replace(&mut self, id: NodeId, member: Option<ServiceMember>) -> Option<ServiceMember> {
        let earlier = self.members.remove(&id);
        if let Some(earlier) = &earlier {
            self.by_daemon.remove(&(NodeId::of(&earlier.daemon), id));
        }
        if let Some(member) = member {
            self.by_daemon.insert((NodeId::of(&member.daemon), id));
            self.members.insert(id, member);
        }
        earlier
    }
}

/// Returns the second halves of the pairs that begin with an id.
pub(super) fn paired_with(pairs: &BTreeSet<(NodeId, NodeId)>, first: NodeId) -> impl Iterator<Item = NodeId> {
    pairs.range((first, NodeId(0))..=(first, NodeId(u64::MAX))).map(|(_, second)| *second)
}
