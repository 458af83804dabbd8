//! Members that a daemon runs as its services.
//!
//! A service has no daemon of its own, so no strategy announces it. Instead, it's a learned member of each topology in
//! which its daemon's node announces itself. A list can name it too, like any other node.

use cluster_types::{NodeName, Now, TopologyName};

use super::{Membership, SeedEvent};
use crate::observation::Observation;

impl Membership {
    /// Handles the failure detector's result for a service of the daemon that has the node `daemon`.
    pub fn handle_service(&mut self, node: &NodeName, observation: Observation, daemon: &NodeName, now: Now) {
        let is_alive = matches!(observation, Observation::Alive(_));
        let topologies = self.announcing(daemon);
        self.handle_candidate(node, observation, &topologies, now);
        if !is_alive {
            return;
        }

        // The service goes on answering, so nothing else would remove it from a topology that its daemon has dropped.
        let learned = self.reports(node).filter(|(topology, _)| topology.has_learned(node));
        let learned = Vec::from_iter(learned.map(|(topology, _)| topology.spec.name.clone()));
        for name in learned.iter().filter(|name| !topologies.contains(name)) {
            let reason = "its daemon is no longer a member of this topology".into();
            self.handle_seed_event(name, SeedEvent::Excluded(node.clone(), reason), now);
        }
    }

    /// Returns the topologies in which a node announces itself, through seeds, gossip or a registry.
    fn announcing(&self, node: &NodeName) -> Vec<TopologyName> {
        let announcing = self.topologies.values().filter(|topology| topology.spec.has_heartbeats);
        let with_node = announcing.filter(|topology| self.is_local(node) || topology.get(node).is_some());
        with_node.map(|topology| topology.spec.name.clone()).collect()
    }
}
