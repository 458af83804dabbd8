//! A set of node names that snapshots can share.

use cluster_types::NodeName;
use imbl::{OrdSet, ordset::DiffItem};

/// A sorted set of node names. A clone takes constant time, and later changes don't affect it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NameSet(OrdSet<NodeName>);

impl NameSet {
    /// Whether the set has this name.
    #[must_use]
    pub fn contains(&self, name: &NodeName) -> bool {
        self.0.contains(name)
    }

    /// Whether the set has no names.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names in order.
    pub fn iter(&self) -> impl Iterator<Item = &NodeName> {
        self.0.iter()
    }

    /// Adds a name, or removes it. It only writes on a change, because snapshots share the set until then.
    pub(crate) fn set(&mut self, name: &NodeName, is_in: bool) {
        match (self.contains(name), is_in) {
            (true, false) => self.0.remove(name),
            (false, true) => self.0.insert(name.clone()),
            _ => None,
        };
    }

    /// Returns the names that only one of the two sets has. It skips the parts that they share.
    pub(crate) fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a NodeName> {
        self.0.diff(&other.0).map(|(DiffItem::Add(name) | DiffItem::Remove(name))| name)
    }
}
