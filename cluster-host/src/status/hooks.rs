//! The hooks' status.

use std::collections::BTreeMap;

use cluster_client::Hook;
use cluster_core::{Cursor, EventLog};
use parking_lot::Mutex;

/// Each hook's status, by name.
#[derive(Debug, Default)]
pub(crate) struct HookStatuses(Mutex<BTreeMap<String, Hook>>);

impl HookStatuses {
    /// Returns the hooks, sorted by name.
    pub(crate) fn all(&self, log: &EventLog) -> Vec<Hook> {
        // Holding the lock keeps the hooks from advancing past the revision that is read below.
        let hooks = self.0.lock();
        let (epoch, revision) = (log.epoch(), log.revision());
        let lag =
            |cursor: Cursor| if cursor.epoch == epoch { revision.checked_sub(cursor.revision) } else { None };
        let mut hooks = Vec::from_iter(hooks.values().cloned());
        for hook in &mut hooks {
            hook.lag = lag(hook.cursor);
        }
        hooks
    }

    /// Adds a hook.
    pub(crate) fn add(&self, name: &str, action: String, cursor: Cursor) {
        let hook = Hook::builder()
            .name(name.to_owned())
            .action(action)
            .cursor(cursor)
            .saved_cursor(None)
            .save_error(None)
            .lag(None)
            .delivered(0)
            .failed(0)
            .given_up(0)
            .last_success(None)
            .last_failure(None)
            .next_attempt(None)
            .build();
        self.0.lock().insert(name.to_owned(), hook);
    }

    /// Removes a hook.
    pub(crate) fn remove(&self, name: &str) {
        self.0.lock().remove(name);
    }

    /// Updates a hook's status.
    pub(crate) fn with(&self, name: &str, change: impl FnOnce(&mut Hook)) {
        if let Some(hook) = self.0.lock().get_mut(name) {
            change(hook);
        }
    }
}
