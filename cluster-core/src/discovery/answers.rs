//! Which of a topology's nodes have ever answered the failure detector, for
//! [`expects_answers`](crate::membership::TopologySpec::expects_answers).

use std::collections::BTreeSet;

use cluster_types::NodeName;

/// A node whose first probe is still in flight is in neither set.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    answered: BTreeSet<NodeName>,
    missed: BTreeSet<NodeName>,
}

impl Answers {
    /// Sets whether a node has ever answered. `None` means that we don't know, or that the node is gone.
    pub(crate) fn set(&mut self, name: &NodeName, has_answered: Option<bool>) {
        self.answered.remove(name);
        self.missed.remove(name);
        match has_answered {
            Some(true) => self.answered.insert(name.clone()),
            Some(false) => self.missed.insert(name.clone()),
            None => false,
        };
    }

    /// Whether some node has missed its first probe, and none has ever answered.
    pub(crate) fn are_all_missed(&self) -> bool {
        self.answered.is_empty() && !self.missed.is_empty()
    }
}
