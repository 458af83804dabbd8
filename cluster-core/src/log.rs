//! The event log. All subscribers share it, and each keeps its own position.
//!
//! Subscribers read at their own pace, and may reconnect and pick up where they left off. Each event has a *revision*,
//! which counts up within an [`Epoch`], and a [`Cursor`] combines the two into a position. A subscriber that can't
//! continue from its cursor gets a *resync*: a snapshot of the whole state, in place of the events that it missed.
//!
//! ```text
//! publish ──> [ segment ][ segment ][ segment ····]   + the snapshot after the last event
//!                 ^             ^          ^
//!               cursor        cursor     cursor        (one number per subscriber)
//! ```
//!
//! Each event is stored once, and a subscriber is only a number. So publishing costs the same for one
//! subscriber and for ten thousand, except that waiting subscribers must be woken. No lock is held while a
//! subscriber reads or while wakers run, so no subscriber delays the publisher.
//!
//! **Consistency:** a subscriber that starts from a snapshot and applies every later event ends up with the current
//! snapshot. Snapshots are stored atomically with the events that lead to them, so no retained event is lost, repeated
//! or reordered. If the next event isn't available, the subscriber gets one [`Delivery::Resync`] with the current
//! snapshot instead. That happens when the event has expired, or when the log doesn't know the cursor.
//!
//! **Memory:** the log has at most [`LogOptions::retention_events_max`] events, in segments. A [`Batch`]
//! keeps its segment in memory until it is dropped. A [`Subscription`] keeps no events.
//!
//! ```
//! use cluster_core::{Cursor, Delivery, Epoch, Log, LogOptions, Start};
//!
//! let options = LogOptions { epoch: Epoch(7), revision: 0, retention_events_max: 1_000 };
//! let log = Log::new(options, 0); // the snapshot is the sum of all events
//! log.publish([1, 2], 3);
//! log.publish([4], 7);
//!
//! let mut subscription = log.subscribe(Start::After(Cursor { epoch: Epoch(7), revision: 1 }));
//! let Some(Delivery::Events(batch)) = subscription.try_next() else { panic!("these events are retained") };
//! assert_eq!(batch.iter().collect::<Vec<_>>(), [(2, &2), (3, &4)]);
//! assert!(subscription.try_next().is_none());
//!
//! let mut other = log.subscribe(Start::Snapshot);
//! let first = other.try_next();
//! assert!(matches!(first, Some(Delivery::Resync { revision: 3, snapshot: 7, .. })));
//! ```

pub(crate) mod cursor;
pub(crate) mod event;
mod segment;
mod snapshot_change;
mod subscription;

use std::{
    collections::BTreeMap,
    fmt, mem,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
};

use self::segment::Segments;
pub use self::{
    segment::Batch,
    subscription::{Delivery, ResyncReason, Subscription},
};
use crate::{
    log::cursor::{Cursor, Epoch},
    log::event::Event,
    members::snapshot::Snapshot,
};

/// Log of the events of a membership.
pub type EventLog = Log<Event, Snapshot>;

/// Where a log starts, and how many events it retains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// Epoch of the revisions.
    pub epoch: Epoch,
    /// Revision of the first snapshot. The first event has the next one.
    pub revision: u64,
    /// Maximum number of retained events. The log removes complete segments, so at least seven eighths of
    /// this number are available. With 0, a subscriber that misses an event receives a resync.
    pub retention_events_max: usize,
}

/// Where a subscription starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// Start with a resync, followed by the later events.
    Snapshot,
    /// Start with the events after this cursor. If they are not available, start with a resync.
    After(Cursor),
    /// Start with the next event that is published.
    Now,
}

/// Log of events `E`, and of the snapshots `S` that they lead to. Clones share the log. It is closed when the
/// last clone is dropped.
pub struct Log<E, S> {
    owner: Arc<Owner<E, S>>,
}

/// Shared by the clones of [`Log`], but not by the subscriptions. When it is dropped, no more events can be
/// published.
struct Owner<E, S>(Arc<Shared<E, S>>);

/// State of a log, shared by its clones and its subscriptions.
struct Shared<E, S> {
    /// A copy of the latest revision, which lets a subscriber check for new events without the lock.
    revision: AtomicU64,
    state: Mutex<LogState<E, S>>,
}

struct LogState<E, S> {
    epoch: Epoch,
    segments: Segments<E>,
    snapshot: S,
    /// Wakers of the subscriptions that are waiting, by subscription id.
    wakers: BTreeMap<u64, Waker>,
    /// Wakers of those that wait for any new snapshot, even one that comes without an event.
    snapshot_wakers: BTreeMap<u64, Waker>,
    /// How often the snapshot has been replaced.
    snapshots: u64,
    last_id: u64,
    subscribers: usize,
    closed: bool,
}

impl<E, S> Log<E, S> {
    /// Creates an empty log. `snapshot` is the state at [`LogOptions::revision`].
    #[must_use]
    pub fn new(options: LogOptions, snapshot: S) -> Self {
        let LogOptions { epoch, revision, retention_events_max } = options;
        let segments = Segments::new(revision, retention_events_max);
        let state = LogState {
            epoch,
            segments,
            snapshot,
            wakers: BTreeMap::new(),
            snapshot_wakers: BTreeMap::new(),
            snapshots: 0,
            last_id: 0,
            subscribers: 0,
            closed: false,
        };
        let shared = Shared { revision: AtomicU64::new(revision), state: Mutex::new(state) };
        Self { owner: Arc::new(Owner(Arc::new(shared))) }
    }

    /// Appends events with consecutive revisions, and replaces the snapshot with the one after the last of them.
    /// Readers see all of this or none of it.
    ///
    /// If there are no events, only the snapshot is replaced, for example to update counters that have no
    /// events. If the log is closed, this does nothing.
    pub fn publish(&self, events: impl IntoIterator<Item = E>, snapshot: S) {
        // The caller's iterator runs before we take the lock, and destructors and wakers run after we release it, so
        // none of them can delay a reader or deadlock. Collecting a `Vec` into a `Vec` doesn't copy it.
        let events: Vec<E> = events.into_iter().collect();
        let mut state = self.shared().lock();
        if state.closed {
            return;
        }

        let previous = mem::replace(&mut state.snapshot, snapshot);
        state.snapshots = state.snapshots.wrapping_add(1);
        if events.is_empty() {
            // Subscribers have nothing to read, so let them sleep.
            let wakers = mem::take(&mut state.snapshot_wakers);
            drop(state);
            wakers.into_values().for_each(Waker::wake);
            return;
        }

        let expired = state.segments.append(events);
        self.shared().notify(state);
        drop((expired, previous));
    }

    /// Changes [`LogOptions::retention_events_max`]. A lower limit takes effect with the next event.
    pub fn set_retention(&self, events_max: usize) {
        self.shared().lock().segments.set_events_max(events_max);
    }

    /// Returns the log's epoch.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.cursor().epoch
    }

    /// Returns the cursor after the last event.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.shared().lock().cursor()
    }

    /// Returns the cursor before the oldest event that is still retained.
    #[must_use]
    pub fn oldest(&self) -> Cursor {
        let state = self.shared().lock();
        Cursor { epoch: state.epoch, revision: state.segments.oldest() }
    }

    /// Returns some of the events that follow a revision, or `None` if there are none or the first one has expired.
    #[must_use]
    pub fn batch_after(&self, revision: u64) -> Option<Batch<E>> {
        self.shared().lock().segments.after(revision)
    }

    /// Returns the revision of the last event.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.shared().revision.load(Ordering::Acquire)
    }

    /// Returns the number of subscriptions.
    #[must_use]
    pub fn subscribers(&self) -> usize {
        self.shared().lock().subscribers
    }

    /// Closes the log. No more events can be published, and a subscription ends after it has returned the
    /// remaining events.
    pub fn close(&self) {
        self.shared().close();
    }

    /// Whether the log has been closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.shared().lock().closed
    }

    /// Returns a future that is ready once the snapshot is replaced after this call, with or without an event. It
    /// yields `None` if the log is closed instead.
    pub fn changed(&self) -> impl Future<Output = Option<()>> + use<E, S> {
        snapshot_change::SnapshotChange::new(Arc::clone(self.shared()))
    }

    /// Creates a subscription. With [`Start::Now`], it receives every event that is published after this
    /// call.
    #[must_use]
    pub fn subscribe(&self, start: Start) -> Subscription<E, S> {
        Subscription::new(Arc::clone(self.shared()), start)
    }

    fn shared(&self) -> &Arc<Shared<E, S>> {
        &self.owner.0
    }
}

impl<E, S: Clone> Log<E, S> {
    /// Returns the current snapshot and its revision. The snapshot is cloned while the log is locked, so
    /// cloning must be cheap.
    #[must_use]
    pub fn snapshot(&self) -> (u64, S) {
        let (cursor, snapshot) = self.latest();
        (cursor.revision, snapshot)
    }

    /// Waits for a snapshot that meets a condition. Returns `None` if the log is closed without one.
    pub async fn wait_until(&self, mut condition: impl FnMut(&S) -> bool) -> Option<S> {
        loop {
            // This comes first, so that no snapshot can slip in between the check and the wait.
            let changed = self.changed();
            let (_, snapshot) = self.snapshot();
            if condition(&snapshot) {
                return Some(snapshot);
            }

            drop(snapshot);
            changed.await?;
        }
    }

    /// Returns the current snapshot and its cursor, which includes the epoch.
    #[must_use]
    pub fn latest(&self) -> (Cursor, S) {
        let state = self.shared().lock();
        (state.cursor(), state.snapshot.clone())
    }

    /// Like [`Log::latest`], but also returns all retained events, which end at the cursor.
    #[must_use]
    pub fn retained(&self) -> (Cursor, S, Vec<Batch<E>>) {
        let state = self.shared().lock();
        (state.cursor(), state.snapshot.clone(), state.segments.all())
    }
}

impl<E, S> Clone for Log<E, S> {
    fn clone(&self) -> Self {
        Self { owner: Arc::clone(&self.owner) }
    }
}

impl<E, S> fmt::Debug for Log<E, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("epoch", &self.epoch())
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

impl<E, S> Drop for Owner<E, S> {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl<E, S> LogState<E, S> {
    fn cursor(&self) -> Cursor {
        Cursor { epoch: self.epoch, revision: self.segments.revision() }
    }
}

impl<E, S> Shared<E, S> {
    /// Ignores poisoning. The only foreign code that runs under this lock is `S::clone`, which can't leave the state
    /// inconsistent.
    fn lock(&self) -> MutexGuard<'_, LogState<E, S>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.notify(state);
    }

    /// Makes a change visible to the lock-free readers, releases the lock, and then wakes the subscribers.
    fn notify(&self, mut state: MutexGuard<'_, LogState<E, S>>) {
        self.revision.store(state.segments.revision(), Ordering::Release);

        let wakers = mem::take(&mut state.wakers);
        let snapshot_wakers = mem::take(&mut state.snapshot_wakers);
        drop(state);
        wakers.into_values().chain(snapshot_wakers.into_values()).for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests;
