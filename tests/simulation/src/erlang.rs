//! Model of the Erlang connections between the nodes of [`Detectors`](crate::Detectors).
//!
//! Each end holds a connection until it closes it, or receives a reset. A lost connection is reported to all peers,
//! as by `global`.

use std::collections::{BTreeMap, BTreeSet};

/// Connections of all nodes.
#[derive(Debug, Default)]
pub struct Erlang {
    /// Nodes that answer nothing, although their daemons run.
    pub paused: BTreeSet<usize>,
    /// Number of each connection, by its holder and its other end.
    open_ends: BTreeMap<(usize, usize), u64>,
    opened: u64,
    /// Reports that have left a node over a connection that both ends held: sender, receiver and lost node.
    pub reports: Vec<(usize, usize, usize)>,
}

impl Erlang {
    /// Returns the nodes to which a node holds a connection.
    #[must_use]
    pub fn nodes(&self, node: usize) -> Vec<usize> {
        self.open_ends.range((node, 0)..(node + 1, 0)).map(|((_, other), _)| *other).collect()
    }

    /// Whether both ends hold the same connection.
    #[must_use]
    pub fn is_connected(&self, one: usize, other: usize) -> bool {
        self.open_ends
            .get(&(one, other))
            .is_some_and(|number| self.open_ends.get(&(other, one)) == Some(number))
    }

    /// Opens a connection, which replaces an earlier one.
    pub fn connect(&mut self, one: usize, other: usize) {
        self.opened += 1;
        self.open_ends.extend([((one, other), self.opened), ((other, one), self.opened)]);
    }

    /// Ends connections of a node. It reports them to its remaining peers.
    pub fn close(&mut self, node: usize, lost: &[usize]) {
        self.open_ends.retain(|(owner, other), _| *owner != node || !lost.contains(other));
        let peers =
            Vec::from_iter(self.nodes(node).into_iter().filter(|peer| self.is_connected(node, *peer)));
        self.reports.extend(peers.iter().flat_map(|peer| lost.iter().map(|lost| (node, *peer, *lost))));
    }

    /// Returns the connections that only their holder has: holder and other end.
    #[must_use]
    pub fn stale(&self) -> Vec<(usize, usize)> {
        self.open_ends.keys().copied().filter(|(owner, other)| !self.is_connected(*owner, *other)).collect()
    }
}
