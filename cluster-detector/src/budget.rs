//! Peers that wait for their first probe. A list can have thousands of machines that do not exist.

use std::collections::BTreeSet;

use crate::{message::NodeId, peers::around};

/// Number of running probes above which new peers wait. Peers that are expected to answer wait above twice as
/// many. So Linux searches about 300 or 600 absent neighbours at a time, and has room for 1,024.
const PROBES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Unprobed {
    expected: BTreeSet<NodeId>,
    others: BTreeSet<NodeId>,
}

impl Unprobed {
    pub(crate) fn insert(&mut self, id: NodeId) {
        self.others.insert(id);
    }

    /// Marks a peer as expected to answer, if it waits.
    pub(crate) fn expect(&mut self, id: NodeId) {
        self.expected.extend(self.others.take(&id));
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        self.expected.remove(&id);
        self.others.remove(&id);
    }

    /// Takes the next peer, if the budget allows a further probe. Each node begins at its own position, so that
    /// nodes that start together ping different peers.
    pub(crate) fn take(&mut self, own: NodeId, probes: usize) -> Option<NodeId> {
        let queues = [(&mut self.expected, 2 * PROBES_MAX), (&mut self.others, PROBES_MAX)];
        queues.into_iter().filter(|(_, budget)| probes < *budget).find_map(|(queue, _)| {
            let id = around(queue, own).next()?;
            queue.take(&id)
        })
    }
}
