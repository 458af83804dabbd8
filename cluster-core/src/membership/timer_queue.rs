//! A timer queue of node names.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use cluster_types::NodeName;

#[derive(Debug, Default)]
pub(crate) struct Queue(BTreeMap<Instant, BTreeSet<NodeName>>);

impl Queue {
    /// Moves a name from one due time to another. `None` means that it isn't queued.
    pub(crate) fn reschedule(&mut self, name: &NodeName, old: Option<Instant>, new: Option<Instant>) {
        if old == new {
            return;
        }
        if let Some(old) = old
            && let Some(names) = self.0.get_mut(&old)
        {
            names.remove(name);
            if names.is_empty() {
                self.0.remove(&old);
            }
        }
        if let Some(new) = new {
            self.0.entry(new).or_default().insert(name.clone());
        }
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.0.first_key_value().map(|(due, _)| *due)
    }

    /// Returns all names, earliest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &NodeName> {
        self.0.values().flatten()
    }

    /// Returns the name that has been due longest.
    pub(crate) fn oldest(&self, now: Instant) -> Option<&NodeName> {
        self.0.range(..=now).next()?.1.first()
    }

    /// Returns the name that became due last.
    pub(crate) fn newest(&self, now: Instant) -> Option<&NodeName> {
        self.0.range(..=now).next_back()?.1.first()
    }
}
