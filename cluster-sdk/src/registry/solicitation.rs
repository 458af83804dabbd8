//! Requests for a heartbeat, through the entries of a store.
//!
//! The entry of a crashed node stays until it expires, and a renewal does not change an entry. So a list does
//! not show that a lost node still runs. A node that has lost another one names it in an attribute of its own
//! entry. The other node then changes its entry, and only that change allows an attempt to connect.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::{NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node};

/// Key of the attribute. Its first line is a counter, and each further line is the name of a lost node.
const ATTRIBUTE: &str = "cluster-host.solicits";
/// Maximum number of names in the attribute. If more connections are lost, the other ends change their
/// entries anyway.
const NAMES_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Solicitations {
    /// Number of changes of the own entry.
    count: u64,
    /// Value of `count` at the last call of [`Solicitations::take_change`].
    taken: u64,
    /// Names in [`LocalNode::solicited`](crate::LocalNode::solicited), each with whether its entry has
    /// changed since the request.
    is_answered: BTreeMap<String, bool>,
}

impl Solicitations {
    /// Handles [`LocalNode::solicited`](crate::LocalNode::solicited). Returns whether it has a new name.
    pub(super) fn handle_solicited(&mut self, solicited: BTreeSet<String>) -> bool {
        self.is_answered.retain(|name, _| solicited.contains(name));
        let has_new = solicited.len() > self.is_answered.len();
        for name in solicited {
            self.is_answered.entry(name).or_insert(false);
        }
        self.count += u64::from(has_new);
        has_new
    }

    /// Handles an entry of another node that is new or has changed.
    pub(super) fn handle_change(&mut self, entry: &Node, local: Option<&Node>) {
        if let Some(is_answered) = self.is_answered.get_mut(entry.name().as_str()) {
            *is_answered = true;
        }
        let values = entry.attributes().filter(|(key, _)| *key == ATTRIBUTE);
        let mut names = values.flat_map(|(_, value)| value.lines());
        if local.is_some_and(|local| names.any(|name| name == local.name().as_str())) {
            self.count += 1;
        }
    }

    /// Returns whether the entry of the local node has to change since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::replace(&mut self.taken, self.count) != self.count
    }

    /// Whether the node is lost, and has not answered yet.
    pub(super) fn is_unanswered(&self, name: &str) -> bool {
        self.is_answered.get(name) == Some(&false)
    }

    /// Returns the entry of the local node. Without room for the attribute, lost nodes are connected again
    /// after their time to live.
    pub(super) fn entry(&self, local: &Node) -> Node {
        let names = self.is_answered.keys().filter(|name| self.is_unanswered(name)).take(NAMES_MAX);
        let value = names.fold(self.count.to_string(), |value, name| value + "\n" + name);
        let has_room = local.addresses().count() + local.attributes().count() + 4 < NODE_ENTRIES_MAX
            && local.entry_bytes().len() + value.len() < NODE_BYTES_MAX / 2;
        if self.count > 0 && has_room { local.clone().attribute(ATTRIBUTE, &value) } else { local.clone() }
    }
}

/// Returns the node of an entry, without the attribute.
pub(super) fn node_of(entry: &Node) -> Node {
    entry.without_attribute(ATTRIBUTE)
}
