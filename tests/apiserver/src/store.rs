//! Objects and their changes. Each change increments the resource version, which all kinds share.
//!
//! <https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes>

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use serde_json::Value;

use crate::{kind::Kind, request::SeenRequest};

/// Maximum number of stored changes. Older ones are compacted.
const CHANGES_MAX: usize = 20_000;

/// Kind, namespace and name. Keys have the order of lists.
pub(crate) type Key = (Kind, String, String);

#[derive(Debug, Default)]
pub(crate) struct Store {
    objects: BTreeMap<Key, Arc<Object>>,
    changes: VecDeque<Change>,
    /// Version of the last change.
    pub(crate) version: u64,
}

/// An object that is serialised only once, so that benchmarks measure the client.
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) value: Value,
    pub(crate) text: String,
}

#[derive(Debug)]
pub(crate) struct Change {
    version: u64,
    before: Option<Arc<Object>>,
    after: Option<Arc<Object>>,
}

impl Store {
    /// Creates or replaces an object. Without a value, deletes it.
    pub(crate) fn set(&mut self, key: Key, value: Option<Value>) -> &Change {
        self.version += 1;
        let before = self.objects.remove(&key);
        let after = value.map(|mut value| {
            value["metadata"]["resourceVersion"] = self.version.to_string().into();
            Arc::new(Object { text: value.to_string(), value })
        });
        self.objects.extend(after.clone().map(|object| (key, object)));
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(Change { version: self.version, before, after });
        &self.changes[self.changes.len() - 1]
    }

    pub(crate) fn select(&self, request: &SeenRequest) -> Vec<&Object> {
        self.objects.values().map(Arc::as_ref).filter(|object| request.selects(&object.value)).collect()
    }

    pub(crate) fn compact(&mut self) {
        self.changes.clear();
    }

    /// Returns the changes after a version, or nothing if some of them are compacted.
    pub(crate) fn changes_after(&self, version: u64) -> Option<impl Iterator<Item = &Change>> {
        let compacted = self.changes.front().map_or(self.version, |oldest| oldest.version - 1);
        (version >= compacted).then(|| self.changes.iter().filter(move |change| change.version > version))
    }
}

impl Change {
    /// Returns the line for a watch, if the change affects it. An object that no longer matches the selectors
    /// is `DELETED`, with its earlier content.
    pub(crate) fn event(&self, watch: &SeenRequest) -> Option<String> {
        let [before, after] = [&self.before, &self.after]
            .map(|object| object.as_ref().filter(|object| watch.selects(&object.value)));
        let line = |event: &str, object: &str| format!("{{\"type\":\"{event}\",\"object\":{object}}}\n");
        match (before, after) {
            (None, None) => None,
            (None, Some(after)) => Some(line("ADDED", &after.text)),
            (Some(_), Some(after)) => Some(line("MODIFIED", &after.text)),
            (Some(before), None) => {
                let mut object = before.value.clone();
                object["metadata"]["resourceVersion"] = self.version.to_string().into();
                Some(line("DELETED", &object.to_string()))
            }
        }
    }
}
