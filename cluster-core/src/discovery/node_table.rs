//! A topology's nodes, with the indexes that save an input from visiting all of them.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use cluster_types::NodeName;

use super::reported_node::{Absence, ReportedNode};
use crate::membership::timer_queue::Queue;

/// A node can only be changed inside an update, after which the table reindexes it. So the indexes can't go stale.
#[derive(Debug, Default)]
pub(super) struct NodeTable {
    nodes: BTreeMap<NodeName, ReportedNode>,
    index: NodeIndex,
}

#[derive(Debug, Default)]
struct NodeIndex {
    unconfirmed: BTreeSet<NodeName>,
    kept_while_empty: BTreeSet<NodeName>,
    removals: Queue,
    /// The services of each daemon. No set is empty.
    services: BTreeMap<NodeName, BTreeSet<NodeName>>,
}

/// Where a node belongs in the [`NodeIndex`]. The default is nowhere.
#[derive(Debug, Default)]
struct NodeKeys {
    is_unconfirmed: bool,
    is_kept_while_empty: bool,
    removed_at: Option<Instant>,
    daemon: Option<NodeName>,
}

impl NodeTable {
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn get(&self, name: &NodeName) -> Option<&ReportedNode> {
        self.nodes.get(name)
    }

    /// Returns the nodes in the order of their names.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeName, &ReportedNode)> {
        self.nodes.iter()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &ReportedNode> {
        self.nodes.values()
    }

    /// Returns the last node before a name, and the first one from that name on, as far as they have its basename and are
    /// no services.
    pub(super) fn namesakes(&self, name: &NodeName) -> impl Iterator<Item = &ReportedNode> {
        let before = self.nodes.range::<NodeName, _>(..name).rev().map(|(_, node)| node);
        let after = self.nodes.range::<NodeName, _>(name..).map(|(_, node)| node);
        let is_namesake = |node: &&ReportedNode| node.node.name().basename() == name.basename();
        let before = before.take_while(is_namesake).find(|node| node.daemon.is_none());
        let after = after.take_while(is_namesake).find(|node| node.daemon.is_none());
        before.into_iter().chain(after)
    }

    /// Returns the names of the services that are in the table with a daemon's node.
    pub(super) fn services_of(&self, daemon: &NodeName) -> impl Iterator<Item = &NodeName> {
        self.index.services.get(daemon).into_iter().flatten()
    }

    /// Returns the names of the nodes that the source doesn't confirm.
    pub(super) fn unconfirmed(&self) -> &BTreeSet<NodeName> {
        &self.index.unconfirmed
    }

    /// Returns the names of the missing nodes that only empty lists have lacked so far.
    pub(super) fn kept_while_empty(&self) -> &BTreeSet<NodeName> {
        &self.index.kept_while_empty
    }

    /// Returns the names in the order in which their nodes are due for removal.
    pub(super) fn removals(&self) -> &Queue {
        &self.index.removals
    }

    /// Adds a node, replacing any with the same name.
    pub(super) fn insert(&mut self, name: NodeName, node: ReportedNode) {
        self.index.update(&name, self.keys(&name), NodeKeys::of(&node));
        self.nodes.insert(name, node);
    }

    /// Adds many nodes, replacing any with the same names.
    pub(super) fn extend(&mut self, nodes: impl ExactSizeIterator<Item = ReportedNode>) {
        let is_many = nodes.len() >= self.nodes.len();
        let named = nodes.map(|node| (node.node.name().clone(), node));
        if is_many {
            // Building the tree in one go takes half the memory.
            let mut new = BTreeMap::from_iter(named);
            for (name, node) in &new {
                self.index.update(name, self.keys(name), NodeKeys::of(node));
            }
            self.nodes.append(&mut new);
        } else {
            for (name, node) in named {
                self.insert(name, node);
            }
        }
    }

    pub(super) fn remove(&mut self, name: &NodeName) -> Option<ReportedNode> {
        let node = self.nodes.remove(name)?;
        self.index.update(name, NodeKeys::of(&node), NodeKeys::default());
        Some(node)
    }

    /// Changes a node. Returns what `change` returns, or `None` if there is no such node.
    pub(super) fn update<N, R>(&mut self, name: &N, change: impl FnOnce(&mut ReportedNode) -> R) -> Option<R>
    where
        NodeName: Borrow<N>,
        N: Ord + ?Sized,
    {
        Some(self.index.track(self.nodes.get_mut(name)?, change))
    }

    /// Changes each node, in the order of their names.
    pub(super) fn update_all(&mut self, mut change: impl FnMut(&mut ReportedNode)) {
        for node in self.nodes.values_mut() {
            self.index.track(node, &mut change);
        }
    }

    /// Changes each unconfirmed node, in the order of their names.
    pub(super) fn update_unconfirmed(&mut self, mut change: impl FnMut(&mut ReportedNode)) {
        for name in Vec::from_iter(self.index.unconfirmed.iter().cloned()) {
            self.update(&name, &mut change);
        }
    }

    fn keys(&self, name: &NodeName) -> NodeKeys {
        self.get(name).map(NodeKeys::of).unwrap_or_default()
    }
}

impl NodeIndex {
    /// Changes a node, and moves it to where it belongs afterwards.
    fn track<R>(&mut self, node: &mut ReportedNode, change: impl FnOnce(&mut ReportedNode) -> R) -> R {
        let old = NodeKeys::of(node);
        let result = change(node);
        self.update(node.node.name(), old, NodeKeys::of(node));
        result
    }

    fn update(&mut self, name: &NodeName, old: NodeKeys, new: NodeKeys) {
        self.removals.reschedule(name, old.removed_at, new.removed_at);

        for (set, was_in, is_in) in [
            (&mut self.unconfirmed, old.is_unconfirmed, new.is_unconfirmed),
            (&mut self.kept_while_empty, old.is_kept_while_empty, new.is_kept_while_empty),
        ] {
            if is_in && !was_in {
                set.insert(name.clone());
            } else if was_in && !is_in {
                set.remove(name);
            }
        }

        if old.daemon == new.daemon {
            return;
        }
        if let Some(daemon) = old.daemon
            && let Some(services) = self.services.get_mut(&daemon)
        {
            services.remove(name);
            if services.is_empty() {
                self.services.remove(&daemon);
            }
        }
        if let Some(daemon) = new.daemon {
            self.services.entry(daemon).or_default().insert(name.clone());
        }
    }
}

impl NodeKeys {
    fn of(node: &ReportedNode) -> Self {
        Self {
            is_unconfirmed: node.absence().is_some(),
            is_kept_while_empty: node.absence() == Some(Absence::Missing { others_since: None }),
            removed_at: node.removed_at.map(|at| at.instant),
            daemon: node.daemon.clone(),
        }
    }
}
