//! Waits for a log's next snapshot. Some parts of a snapshot change without an event, so a subscription would miss them.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use super::Shared;

/// The future of [`Log::changed`](super::Log::changed).
pub(super) struct SnapshotChange<E, S> {
    shared: Arc<Shared<E, S>>,
    /// The log's count of snapshots when the wait began.
    seen: u64,
    /// The key of this future's waker in the log.
    id: u64,
}

impl<E, S> SnapshotChange<E, S> {
    pub(super) fn new(shared: Arc<Shared<E, S>>) -> Self {
        let mut state = shared.lock();
        state.last_id = state.last_id.wrapping_add(1);
        let id = state.last_id;
        let seen = state.snapshots;
        drop(state);
        Self { shared, seen, id }
    }
}

impl<E, S> Future for SnapshotChange<E, S> {
    type Output = Option<()>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<()>> {
        // A waker runs foreign code, so it's cloned and dropped outside the lock.
        let waker = cx.waker().clone();
        let mut state = self.shared.lock();
        if state.snapshots != self.seen {
            return Poll::Ready(Some(()));
        }
        if state.closed {
            return Poll::Ready(None);
        }

        let replaced = state.snapshot_wakers.insert(self.id, waker);
        drop(state);
        drop(replaced);
        Poll::Pending
    }
}

impl<E, S> Drop for SnapshotChange<E, S> {
    fn drop(&mut self) {
        let waker = self.shared.lock().snapshot_wakers.remove(&self.id);
        drop(waker);
    }
}
