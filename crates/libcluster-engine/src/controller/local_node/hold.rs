//! The holds that cover a node. A hold has the effect of a drain, but lasts until it's cancelled.

use cluster_core::HoldName;

use crate::holds::Holds;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NodeHold {
    /// The name under which the node's own hold is stored. The controller chooses it, once the node's name is known.
    pub(crate) name: Option<HoldName>,
    /// The same with its host. Another daemon or an operator may have created a hold under either form.
    pub(crate) specific_name: Option<HoldName>,
    /// The reason for the node's own hold.
    pub(super) own: Option<String>,
    /// The reason for holding the whole machine.
    machine: Option<String>,
}

impl NodeHold {
    /// Picks the holds that cover the node.
    pub(super) fn follow(&mut self, holds: &Holds) {
        let own = self
            .specific_name
            .as_ref()
            .and_then(|it| holds.get(it).or_else(|| holds.get(&it.without_host())));
        self.own = own.cloned();
        self.machine = holds.get(&HoldName::Machine).cloned();
    }

    /// Whether the node has the holds that it should.
    pub(crate) fn is_current(&self, holds: &Holds) -> bool {
        let mut next = self.clone();
        next.follow(holds);
        next == *self
    }

    /// Returns why the node is held, if it is.
    pub(super) fn reason(&self) -> Option<&String> {
        self.own.as_ref().or(self.machine.as_ref())
    }
}
