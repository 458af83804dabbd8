//! A round robin, which keeps the traffic per interval independent of the number of peers.

use std::collections::BTreeSet;

use crate::{message::NodeId, peers::around};

/// A round robin's position: the peer whose turn came last.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn(NodeId);

impl Turn {
    /// Starts at the local node, so that different daemons pick different peers.
    pub(super) fn new(local: NodeId) -> Self {
        Self(local)
    }

    /// Returns the next peers, each at most once.
    pub(super) fn take(&mut self, ids: &BTreeSet<NodeId>, count: usize) -> Vec<NodeId> {
        self.take_if(ids, count, |_| true)
    }

    pub(super) fn take_if(
        &mut self,
        ids: &BTreeSet<NodeId>,
        count: usize,
        is_due: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        // `around` leaves out the current position, whose turn comes again last.
        let all = around(ids, self.0).chain(ids.get(&self.0).copied());
        let taken = Vec::from_iter(all.filter(|id| is_due(*id)).take(count));
        self.0 = taken.last().copied().unwrap_or(self.0);
        taken
    }
}
