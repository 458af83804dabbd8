//! Notices that a node is about to stop from its disappearing from a list.
//!
//! Some sources, such as Nomad, remove a node from their lists before it stops. A missing node normally keeps its state
//! until it's removed, so it would go on getting requests while it shuts down. With `prune.leaving`, it becomes
//! `leaving` right away instead. See rule 2 in `docs/reference/membership.md`.

use super::reported_node::{Absence, Parts, ReportedNode, Status};

/// Decides whether a node that has disappeared from the lists is leaving. An empty list never has this effect: the
/// source may have lost its data, and the nodes then return one by one.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// See [`Membership::set_missing_is_leaving`](crate::Membership::set_missing_is_leaving).
    pub(crate) is_enabled: bool,
    /// The source's parts whose last list contained the local node. Unlike in `Topology::local_parts`, an empty list
    /// takes its part out of this set.
    local_parts: Parts,
    /// Whether the local node has disappeared from the last of them, while that list contained other nodes.
    is_local_missing: bool,
}

impl Departures {
    /// Whether a node counts as leaving because it has dropped out of a list that still has other nodes.
    pub(crate) fn is_leaving(&self, node: &ReportedNode) -> bool {
        let Status::Unconfirmed { absence: Absence::Missing { others_since }, since } = node.status else {
            return false;
        };
        // The two times are equal only if the very first list that lacked the node had other nodes in it.
        self.is_enabled && !node.is_heartbeat && others_since == Some(since)
    }

    pub(crate) fn is_local_leaving(&self) -> bool {
        self.is_enabled && self.is_local_missing
    }

    /// Starts over, as if exactly these parts had listed the local node.
    pub(crate) fn reset(&mut self, local_parts: Parts) {
        self.local_parts = local_parts;
        self.is_local_missing = false;
    }

    pub(super) fn handle_local_listed(&mut self, part: usize) {
        self.reset(self.local_parts | 1 << part);
    }

    /// Handles a complete list without the local node.
    pub(super) fn handle_local_missing(&mut self, part: usize, is_empty: bool) {
        if self.local_parts & (1 << part) != 0 {
            self.local_parts &= !(1 << part);
            self.is_local_missing = self.local_parts == 0 && !is_empty;
        }
    }
}
