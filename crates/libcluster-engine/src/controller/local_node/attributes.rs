//! A node's attributes from the config file, and the changes that were made to them at run time.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::{LocalKey, Member};
use cluster_detector::DESCRIPTION_BYTES_MAX;
use cluster_types::LocalNode;

use crate::limits::largest_description_bytes;

#[derive(Debug, Clone, Default)]
pub(super) struct LocalAttributes {
    configured: BTreeMap<String, String>,
    /// `None` removes a configured attribute.
    overrides: BTreeMap<String, Option<String>>,
}

/// Returns why the runtime attributes of a local `member` don't fit beside a new configuration, and the fix.
pub fn room_problem<'a>(
    member: &Member,
    configured: &LocalNode,
    roles: impl Iterator<Item = &'a String>,
    key: &LocalKey,
) -> Option<String> {
    let mut attributes = LocalAttributes::default();
    attributes.configure(&configured.attributes);
    attributes.restore(member);
    attributes.room_problem(configured, roles, key)
}

impl LocalAttributes {
    /// Takes over the changes that a member was saved with.
    pub(super) fn restore(&mut self, saved: &Member) {
        self.overrides.clear();
        let own = saved.own_description();
        for key in saved.evidence.runtime_attributes.iter() {
            self.set(key.clone(), own.entry(key).map(str::to_owned));
        }
    }

    pub(super) fn configure(&mut self, configured: &BTreeMap<String, String>) {
        self.configured.clone_from(configured);
        self.drop_idle_removals();
    }

    /// Applies a configuration, and returns the runtime attributes that had to go, the largest first. If the description
    /// didn't fit in a datagram, the other nodes wouldn't hear about the check either.
    pub(super) fn configure_within_limit<'a>(
        &mut self,
        configured: &LocalNode,
        roles: impl Iterator<Item = &'a String>,
    ) -> Vec<String> {
        self.configure(&configured.attributes);
        if self.overrides.is_empty() {
            return Vec::new();
        }

        let roles = Vec::from_iter(roles);
        let bytes = |attributes| {
            largest_description_bytes(&configured.clone().with_attributes(attributes), roles.iter().copied())
        };
        let bytes_max = DESCRIPTION_BYTES_MAX.max(bytes(self.configured.clone()));
        let mut dropped = Vec::new();
        while bytes(self.current()) > bytes_max
            && let Some(key) = self.undo_largest()
        {
            dropped.push(key);
        }
        dropped
    }

    /// Returns why the runtime attributes don't fit beside a new configuration, and the fix.
    pub(super) fn room_problem<'a>(
        &self,
        configured: &LocalNode,
        roles: impl Iterator<Item = &'a String>,
        key: &LocalKey,
    ) -> Option<String> {
        let dropped = self.clone().configure_within_limit(configured, roles);
        let selector = key.instance().map(|name| format!(" --instance {name}")).unwrap_or_default();
        (!dropped.is_empty()).then(|| {
            format!(
                "with the attributes that were set at run time, it would need more than {DESCRIPTION_BYTES_MAX} bytes; \
                 shorten its configuration, or run 'cluster-host attributes{selector} --remove {}' and reload again",
                dropped.join(" --remove ")
            )
        })
    }

    /// Sets an attribute at run time, or removes it.
    pub(super) fn set(&mut self, key: String, value: Option<String>) {
        self.overrides.insert(key, value);
        self.drop_idle_removals();
    }

    /// Undoes the change that takes the most room, and returns its key.
    fn undo_largest(&mut self) -> Option<String> {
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
