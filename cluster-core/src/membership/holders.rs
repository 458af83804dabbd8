//! An index of the topologies that hold each node, so that deciding about a node doesn't search all topologies.

use std::collections::HashMap;

use cluster_types::{NodeName, TopologyName};

/// A topology has to be added before the membership decides about a node that's new in it. It stays until the next
/// decision after it has dropped the node, so readers must still ask the topology itself.
#[derive(Debug, Default)]
pub(super) struct Holders(HashMap<NodeName, Vec<TopologyName>>);

impl Holders {
    /// Returns the topologies that may hold a node, in the order of their names.
    pub(super) fn of(&self, node: &NodeName) -> &[TopologyName] {
        self.0.get(node).map_or(&[], Vec::as_slice)
    }

    pub(super) fn add(&mut self, node: &NodeName, topology: &TopologyName) {
        // Most nodes are in one topology, and a vector would begin with room for four.
        let holders = self.0.entry(node.clone()).or_insert_with(|| Vec::with_capacity(1));
        if let Err(place) = holders.binary_search(topology) {
            holders.insert(place, topology.clone());
        }
    }

    /// Drops the topologies that no longer hold a node.
    pub(super) fn retain(&mut self, node: &NodeName, holds: impl Fn(&TopologyName) -> bool) {
        let Some(holders) = self.0.get_mut(node) else { return };
        holders.retain(holds);
        if holders.is_empty() {
            self.0.remove(node);
        }

        // Give the memory back after a cluster was briefly huge.
        if self.0.len() < self.0.capacity() / 8 {
            self.0.shrink_to_fit();
        }
    }
}
