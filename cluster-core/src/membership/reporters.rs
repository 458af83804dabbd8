//! An index of the topologies that report each node, so that deciding about a node doesn't search all topologies.

use std::collections::HashMap;

use cluster_types::{NodeName, TopologyName};

/// A topology has to be added before the membership decides about a node that's new in it. It stays until the next
/// decision after it has dropped the node, so readers must still ask the topology itself.
#[derive(Debug, Default)]
pub(super) struct Reporters(HashMap<NodeName, Vec<TopologyName>>);

impl Reporters {
    /// Returns the topologies that may have a node, in the order of their names.
    pub(super) fn of(&self, node: &NodeName) -> &[TopologyName] {
        self.0.get(node).map_or(&[], Vec::as_slice)
    }

    pub(super) fn add(&mut self, node: &NodeName, topology: &TopologyName) {
        // Most nodes are in one topology, and a vector would begin with room for four.
        let reporters = self.0.entry(node.clone()).or_insert_with(|| Vec::with_capacity(1));
        if let Err(place) = reporters.binary_search(topology) {
            reporters.insert(place, topology.clone());
        }
    }

    /// Drops the topologies that no longer have a node.
    pub(super) fn retain(&mut self, node: &NodeName, has_node: impl Fn(&TopologyName) -> bool) {
        let Some(reporters) = self.0.get_mut(node) else { return };
        reporters.retain(has_node);
        if reporters.is_empty() {
            self.0.remove(node);
        }

        // Give the memory back after a cluster was briefly huge.
        if self.0.len() < self.0.capacity() / 8 {
            self.0.shrink_to_fit();
        }
    }
}
