//! Members that we learn from other daemons rather than from the strategy.
//!
//! The answers of such a member to the failure detector take the place of heartbeats. It is confirmed while it
//! answers, and silent afterwards. So it is dialed and removed by the same rules as a gossip member, and neither a
//! failed seed nor a failed source can remove it.

use super::{reported_node::Status, topology::Topology};
use crate::{name::NodeName, node::Node, observation::Observation, reason::Reason, time::Now};

/// What a daemon has found out about a topology with seeds, apart from new members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SeedEvent {
    /// Whether a seed answers, or why none does. Report it when the members that the seeds have named have had their
    /// first probe. The topology counts as answered from then on, unless it has found nothing.
    Status(Result<(), Reason>),
    /// A member still answers the failure detector, but doesn't belong to the topology any more.
    Moved(NodeName, Reason),
}

impl Topology {
    /// Whether the failure detector has to watch a node of this topology. A learned member has no other sign of life,
    /// so it is watched whatever the configuration says.
    pub(crate) fn watches(&self, name: &NodeName) -> bool {
        self.spec.uses_failure_detector || self.get(name).is_some_and(|node| node.is_learned)
    }

    /// Handles a result of the failure detector. If the node `is_candidate` for this topology, an answer adds it.
    pub(crate) fn handle_observation(
        &mut self,
        name: &NodeName,
        observation: &Observation,
        is_candidate: bool,
        now: Now,
    ) {
        if let Observation::Alive(node) = observation {
            let is_due = match self.get(name) {
                None => is_candidate && !node.has_left(),
                // Heartbeats can be of a later incarnation than the answer, so they keep their place.
                Some(known)
                    if known.status == Status::Confirmed && !known.is_learned && self.watches(name) =>
                {
                    false
                }
                Some(known) => is_candidate || known.is_learned || self.spec.has_seeds,
            };
            if is_due {
                self.learn(node, now);
            }
            if !node.has_left() {
                return;
            }
        }

        // The node has stopped answering or has said goodbye, which for a learned member is the same as silence.
        if self.get(name).is_some_and(|known| known.is_learned) {
            self.silence(&Node::new(name.clone()), now);
        }
    }

    /// Sets whether a seed answers, or why none does.
    pub(crate) fn set_seeds(&mut self, result: Result<(), Reason>, has_local_node: bool) {
        // A watcher can't tell a cluster without nodes from one that hasn't found it yet.
        self.has_answered |= !self.nodes.is_empty() || (result.is_ok() && has_local_node);
        self.seeds = Some(result);
    }

    /// See [`TopologyStatus::seeds_answer`](crate::TopologyStatus::seeds_answer).
    pub(crate) fn seeds_answer(&self) -> Option<bool> {
        self.spec.has_seeds.then_some(self.seeds == Some(Ok(())))
    }
}
