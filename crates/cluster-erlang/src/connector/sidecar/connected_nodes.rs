//! Tracks which nodes the local BEAM node is connected to.
//!
//! A hidden node is reported only if we asked for the connection. The others are daemons or remote shells,
//! not members.

use std::collections::{BTreeMap, BTreeSet};

use cluster_sdk::NodeName;

/// Maximum number of requested nodes. Beyond it, hidden nodes are not reported.
const REQUESTED_MAX: usize = 200_000;

/// The BEAM node's connections, and the ones we have asked for.
#[derive(Debug, Default)]
pub(super) struct ConnectedNodes {
    /// Connected nodes, and whether they are hidden.
    connected: BTreeMap<NodeName, bool>,
    requested: BTreeSet<NodeName>,
}

/// Difference between two lists of connections.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ConnectionChanges {
    pub(super) up: Vec<NodeName>,
    pub(super) down: Vec<NodeName>,
}

impl ConnectedNodes {
    /// Records that we asked to connect to a node.
    pub(super) fn request(&mut self, node: &NodeName) {
        if self.requested.len() < REQUESTED_MAX {
            self.requested.insert(node.clone());
        }
    }

    /// Records that we no longer want the connection.
    pub(super) fn cancel_request(&mut self, node: &NodeName) {
        self.requested.remove(node);
    }

    pub(super) fn is_connected(&self, node: &NodeName) -> bool {
        self.connected.contains_key(node)
    }

    /// Whether a node is connected or requested.
    pub(super) fn is_known(&self, node: &NodeName) -> bool {
        self.is_connected(node) || self.requested.contains(node)
    }

    /// Returns the reported connections.
    pub(super) fn reported(&self) -> Vec<NodeName> {
        self.connected
            .iter()
            .filter(|(node, hidden)| self.is_reported(node, **hidden))
            .map(|(node, _)| node.clone())
            .collect()
    }

    /// Handles a new connection. Returns whether it is reported.
    pub(super) fn up(&mut self, node: &NodeName, is_hidden: bool) -> bool {
        self.connected.insert(node.clone(), is_hidden);
        self.is_reported(node, is_hidden)
    }

    /// Handles a lost connection. Returns whether it was reported.
    pub(super) fn down(&mut self, node: &NodeName) -> bool {
        self.connected.remove(node).is_some_and(|hidden| self.is_reported(node, hidden))
    }

    /// Replaces all connections, and returns how the reported ones have changed.
    pub(super) fn set(&mut self, connected: BTreeMap<NodeName, bool>) -> ConnectionChanges {
        let before: BTreeSet<_> = self.reported().into_iter().collect();
        self.connected = connected;
        let after: BTreeSet<_> = self.reported().into_iter().collect();
        ConnectionChanges {
            up: after.difference(&before).cloned().collect(),
            down: before.difference(&after).cloned().collect(),
        }
    }

    fn is_reported(&self, node: &NodeName, is_hidden: bool) -> bool {
        !is_hidden || self.requested.contains(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> NodeName {
        name.parse().unwrap()
    }

    #[test]
    fn reports_hidden_nodes_only_if_requested() {
        let mut nodes = ConnectedNodes::default();
        nodes.request(&name("requested@h"));
        assert!(nodes.up(&name("requested@h"), true));
        assert!(!nodes.up(&name("host@h"), true));
        assert!(nodes.up(&name("visible@h"), false));
        assert_eq!(nodes.reported(), [name("requested@h"), name("visible@h")]);
        assert!(!nodes.down(&name("host@h")));
        assert!(nodes.down(&name("requested@h")));
        assert!(!nodes.down(&name("requested@h")), "the node was already disconnected");
    }

    #[test]
    fn a_new_list_returns_only_the_differences() {
        let mut nodes = ConnectedNodes::default();
        let list = |visible: [&str; 2]| BTreeMap::from(visible.map(|text| (name(text), false)));
        let mut with_hidden = list(["a@h", "b@h"]);
        with_hidden.insert(name("x@h"), true);
        let change = nodes.set(with_hidden);
        assert_eq!(change, ConnectionChanges { up: vec![name("a@h"), name("b@h")], down: vec![] });
        let change = nodes.set(list(["b@h", "c@h"]));
        assert_eq!(change, ConnectionChanges { up: vec![name("c@h")], down: vec![name("a@h")] });
        assert_eq!(nodes.set(list(["b@h", "c@h"])), ConnectionChanges::default());
    }
}
