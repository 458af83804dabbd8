//! Members that we learn from other daemons rather than from the strategy.
//!
//! A daemon that joins through a seed hears of nodes that its strategy never reports (see `docs/strategies/seeds.md`).
//! Such a *learned* member sends us no heartbeats, so its answers to the failure detector take their place: it's
//! confirmed while it answers, and silent afterwards. That way it's dialed and removed by the same rules as a gossip
//! member, and neither a failed seed nor a failed source can remove it.

use super::{reported_node::Status, topology::Topology};
use crate::{name::NodeName, node::Node, observation::Observation, reason::Reason, time::Now};

/// What a daemon has found out about a topology with seeds, apart from new members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SeedEvent {
    /// Whether a seed answers, or why none does.
    ///
    /// Report this once the members that the seeds named have had their first probe, because it marks the topology as
    /// [`answered`](crate::TopologyStatus::answered). A topology without members only gets that mark if a seed answers
    /// and the daemon has a node of its own.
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

    /// Handles a result from the failure detector. If another daemon has named the node as a member of this topology,
    /// it `is_candidate`, and an answer adds it.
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
                // The strategy already confirms the node, perhaps with heartbeats from a later incarnation. Learning
                // the answer would overwrite those.
                Some(known)
                    if known.status == Status::Confirmed && !known.is_learned && self.watches(name) =>
                {
                    false
                }
                // With seeds, any known node that answers is learned, so it stays even if the source drops it.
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
        // Without members, a working seed is only enough for a daemon that has a node. A watcher has none, and can't
        // tell an empty cluster from one whose nodes haven't found it yet.
        self.has_answered |= !self.nodes.is_empty() || (result.is_ok() && has_local_node);
        self.seeds = Some(result);
    }

    /// See [`TopologyStatus::seeds_answer`](crate::TopologyStatus::seeds_answer).
    pub(crate) fn seeds_answer(&self) -> Option<bool> {
        self.spec.has_seeds.then_some(self.seeds == Some(Ok(())))
    }
}
