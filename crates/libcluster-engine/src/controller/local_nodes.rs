//! The table of the nodes that the daemon runs.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::LocalKey;

use super::local_node::LocalNodeTracker;

/// A tracker for each local node. The anchor always has one, since a connector may report that node at any time.
#[derive(Debug)]
pub(crate) struct LocalNodes {
    trackers: BTreeMap<LocalKey, LocalNodeTracker>,
    /// The nodes that may have changed since they were last published.
    changed: BTreeSet<LocalKey>,
}

impl LocalNodes {
    pub(super) fn new(anchor: LocalNodeTracker) -> Self {
        Self { trackers: [(LocalKey::ANCHOR, anchor)].into(), changed: [LocalKey::ANCHOR].into() }
    }

    #[expect(clippy::indexing_slicing, reason = "the anchor is never removed")]
    pub(crate) fn anchor(&self) -> &LocalNodeTracker {
        &self.trackers[&LocalKey::ANCHOR]
    }

    pub(super) fn anchor_mut(&mut self) -> &mut LocalNodeTracker {
        self.changed.insert(LocalKey::ANCHOR);
        self.trackers.entry(LocalKey::ANCHOR).or_default()
    }

    pub(super) fn get(&self, key: &LocalKey) -> Option<&LocalNodeTracker> {
        self.trackers.get(key)
    }

    pub(super) fn get_mut(&mut self, key: &LocalKey) -> Option<&mut LocalNodeTracker> {
        let tracker = self.trackers.get_mut(key)?;
        self.changed.insert(key.clone());
        Some(tracker)
    }

    /// Returns all nodes, beginning with the anchor.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&LocalKey, &LocalNodeTracker)> + Clone {
        self.trackers.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&LocalKey, &mut LocalNodeTracker)> {
        self.changed.extend(self.trackers.keys().cloned());
        self.trackers.iter_mut()
    }

    pub(super) fn trackers(&self) -> impl Iterator<Item = &LocalNodeTracker> + Clone {
        self.trackers.values()
    }

    /// Returns all nodes but the anchor.
    pub(super) fn services(&self) -> impl Iterator<Item = &LocalNodeTracker> {
        self.trackers().skip(1)
    }

    pub(super) fn insert(&mut self, key: LocalKey, tracker: LocalNodeTracker) {
        self.changed.insert(key.clone());
        self.trackers.insert(key, tracker);
    }

    /// Takes out the services that a test selects.
    pub(super) fn remove_services(
        &mut self,
        is_removed: impl Fn(&LocalKey, &LocalNodeTracker) -> bool,
    ) -> Vec<(LocalKey, LocalNodeTracker)> {
        self.trackers.extract_if(.., |key, tracker| !key.is_anchor() && is_removed(key, tracker)).collect()
    }

    /// Takes the keys of the nodes that have to be published, beginning with the anchor's.
    pub(super) fn take_changed(&mut self) -> BTreeSet<LocalKey> {
        std::mem::take(&mut self.changed)
    }
}
