//! Limits how many node names we send to the local BEAM node. Each becomes an atom that is never freed, and
//! the node crashes when its atom table is full.

use std::{cell::RefCell, collections::BTreeSet};

use cluster_sdk::NodeName;

/// About a fifth of the default atom limit of 1,048,576.
pub(super) const NAMES_MAX: usize = 200_000;

/// The distinct names that one BEAM node has received.
#[derive(Debug, Default)]
pub(super) struct SentNames(RefCell<BTreeSet<NodeName>>);

impl SentNames {
    /// Adds a name. Returns false if there are too many.
    pub(super) fn add(&self, node: &NodeName) -> bool {
        let mut names = self.0.borrow_mut();
        let has_room = names.len() < NAMES_MAX || names.contains(node);
        if has_room {
            names.insert(node.clone());
        }
        has_room
    }

    pub(super) fn contains(&self, node: &NodeName) -> bool {
        self.0.borrow().contains(node)
    }

    /// Forgets all names, because the BEAM node has restarted.
    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_known_names_if_there_are_too_many() {
        let (names, node) = (SentNames::default(), |index: usize| format!("n{index}@h").parse().unwrap());
        assert!((0..NAMES_MAX).all(|index| names.add(&node(index))));
        assert!(!names.add(&node(NAMES_MAX)));
        assert!(names.add(&node(0)));
        names.clear();
        assert!(names.add(&node(NAMES_MAX)));
    }
}
