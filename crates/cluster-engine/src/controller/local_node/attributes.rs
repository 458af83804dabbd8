//! A node's attributes from the config file, and the changes that were made to them at run time.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::Member;

#[derive(Debug, Clone, Default)]
pub(super) struct LocalAttributes {
    configured: BTreeMap<String, String>,
    /// `None` removes a configured attribute.
    overrides: BTreeMap<String, Option<String>>,
}

impl LocalAttributes {
    /// Takes over the changes that a member was saved with.
    pub(super) fn restore(&mut self, saved: &Member) {
        self.overrides.clear();
        for key in saved.evidence.runtime_attributes.iter() {
            self.set(key.clone(), saved.attributes.get(key).map(str::to_owned));
        }
    }

    pub(super) fn configure(&mut self, configured: &BTreeMap<String, String>) {
        self.configured.clone_from(configured);
        self.drop_idle_removals();
    }

    /// Sets an attribute at run time, or removes it.
    pub(super) fn set(&mut self, key: String, value: Option<String>) {
        self.overrides.insert(key, value);
        self.drop_idle_removals();
    }

    /// Undoes the change that takes the most room, and returns its key.
    pub(super) fn undo_largest(&mut self) -> Option<String> {
        let sizes =
            self.overrides.iter().filter_map(|(key, value)| Some((key.len() + value.as_ref()?.len(), key)));
        let key = sizes.max().map(|(_, key)| key.clone())?;
        self.overrides.remove(&key);
        Some(key)
    }

    /// Returns the keys that were set or removed at run time.
    pub(super) fn changed_keys(&self) -> Arc<[String]> {
        self.overrides.keys().cloned().collect()
    }

    pub(super) fn current(&self) -> BTreeMap<String, String> {
        let mut current = self.configured.clone();
        for (key, value) in self.overrides.clone() {
            match value {
                Some(value) => current.insert(key, value),
                None => current.remove(&key),
            };
        }
        current
    }

    /// A removal is only worth remembering while it hides a configured attribute.
    fn drop_idle_removals(&mut self) {
        self.overrides.retain(|key, value| value.is_some() || self.configured.contains_key(key));
    }
}
