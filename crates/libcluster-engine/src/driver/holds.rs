//! Keeps the controller's holds and the stored ones in step.

use tokio::sync::watch;

use crate::holds::{HoldStore, Holds};

/// A store, and how much of it the controller has seen.
///
/// The driver reads and writes it on one thread, and never while an output is waiting. So what it reads can't be older than
/// the controller's own changes.
#[derive(Debug)]
pub(crate) struct StoredHolds {
    pub(super) store: Box<dyn HoldStore>,
    seen: watch::Receiver<Holds>,
}

impl StoredHolds {
    pub(crate) fn new(store: Box<dyn HoldStore>) -> Self {
        Self { seen: store.subscribe(), store }
    }

    pub(crate) fn read(&mut self) -> Holds {
        self.seen.borrow_and_update().clone()
    }

    /// Returns the holds, if they have changed since they were last read.
    pub(super) fn take_change(&mut self) -> Option<Holds> {
        self.seen.has_changed().is_ok_and(|has_changed| has_changed).then(|| self.read())
    }

    /// Waits until the holds change, and returns them. Cancel safe.
    pub(super) async fn changed(&mut self) -> Option<Holds> {
        self.seen.changed().await.ok()?;
        Some(self.read())
    }
}
