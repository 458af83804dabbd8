//! A subscriber's view of the log: where it is, and what it gets next.

use std::{
    fmt,
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
};

use super::{LogState, Shared, Start, segment::Batch};
use crate::log::cursor::{Cursor, Epoch};

/// Position of a subscriber in a log.
///
/// A subscription stores nothing but its position, so it can fall behind indefinitely. If the events that it missed
/// have expired, it gets one [`Delivery::Resync`] instead.
///
/// ```
/// use cluster_core::{Delivery, Epoch, Log, LogOptions, Start};
///
/// let log = Log::new(LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: 64 }, "no nodes");
/// let mut subscription = log.subscribe(Start::Now);
/// log.publish(["a is up", "b is up"], "a and b");
/// let Some(Delivery::Events(batch)) = subscription.try_next() else { panic!("there are new events") };
/// assert_eq!(batch.iter().collect::<Vec<_>>(), [(1, &"a is up"), (2, &"b is up")]);
///
/// // Another subscription continues at the cursor.
/// let cursor = subscription.cursor();
/// drop(subscription);
/// log.publish(["a is down"], "b");
/// let next = log.subscribe(Start::After(cursor)).try_next();
/// let Some(Delivery::Events(batch)) = next else { panic!("there are new events") };
/// assert_eq!(batch.last(), 3);
/// ```
pub struct Subscription<E, S> {
    shared: Arc<Shared<E, S>>,
    position: Position,
    /// Key of this subscription's waker in the log.
    id: u64,
}

#[derive(Clone, Copy)]
struct Position {
    /// Just after the last event returned. Until the first delivery, it's the cursor that was asked for.
    cursor: Cursor,
    next: Next,
}

/// What a subscription delivers next.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    /// The events after the cursor, if the log still has them.
    Events,
    /// A snapshot, even if the log has reached the cursor by then.
    Resync(Option<ResyncReason>),
}

/// Result of reading a subscription: new events, or a new snapshot.
pub enum Delivery<E, S> {
    /// The next events.
    Events(Batch<E>),
    /// Snapshot that replaces everything that the subscriber knows. The later events follow. It may have a
    /// new epoch: see [`Subscription::cursor`].
    #[non_exhaustive]
    Resync {
        /// Revision of the snapshot.
        revision: u64,
        /// Complete state at this revision.
        snapshot: S,
        /// Why the next events are not available. `None` if the subscription started with
        /// [`Start::Snapshot`].
        reason: Option<ResyncReason>,
    },
}

/// Why a subscription cannot continue with the next event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResyncReason {
    /// The epoch of the cursor has ended.
    EpochEnded(Epoch),
    /// The revision of the cursor is newer than the last event.
    UnknownRevision(u64),
    /// The events after this revision are no longer retained.
    Expired(u64),
}

impl<E, S> Subscription<E, S> {
    pub(super) fn new(shared: Arc<Shared<E, S>>, start: Start) -> Self {
        let mut state = shared.lock();
        state.subscribers = state.subscribers.saturating_add(1);
        state.last_id = state.last_id.wrapping_add(1);
        let id = state.last_id;

        let position = match start {
            Start::Now => Position { cursor: state.cursor(), next: Next::Events },
            Start::After(cursor) => Position { cursor, next: Next::at(cursor, &state) },
            // No log ever reaches this revision, so a subscriber that resumes from it also starts with a snapshot.
            Start::Snapshot => Position {
                cursor: Cursor { epoch: state.epoch, revision: u64::MAX },
                next: Next::Resync(None),
            },
        };
        drop(state);
        Self { shared, position, id }
    }

    /// Returns the cursor after the last event that was returned. A new subscription with this cursor
    /// continues there. If nothing has been returned yet, a subscription with this cursor starts like this
    /// one.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.position.cursor
    }

    /// Whether there are no new events. This does not take the lock, so an event may be published at the same
    /// time.
    fn is_current(&self) -> bool {
        let Position { cursor, next } = self.position;
        next == Next::Events && cursor.revision == self.shared.revision.load(Ordering::Acquire)
    }
}

impl<E, S: Clone> Subscription<E, S> {
    /// Waits for the next events or the next snapshot. Returns `None` if the log is closed and everything has
    /// been returned.
    ///
    /// If the future is dropped, no event is lost.
    ///
    /// ```
    /// # use cluster_core::{Delivery, Epoch, Log, LogOptions, Start};
    /// # async fn follow(log: Log<u8, u64>) {
    /// let mut subscription = log.subscribe(Start::Snapshot);
    /// while let Some(delivery) = subscription.next().await {
    ///     match delivery {
    ///         Delivery::Resync { revision, snapshot, .. } => println!("{revision}: the state is {snapshot}"),
    ///         Delivery::Events(batch) => {
    ///             for (revision, event) in batch.iter() {
    ///                 println!("{revision}: {event}");
    ///             }
    ///         }
    ///     }
    /// }
    /// # }
    /// ```
    pub async fn next(&mut self) -> Option<Delivery<E, S>> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Returns the next events or the next snapshot without waiting. Returns `None` if there is nothing new, whether or
    /// not the log is closed.
    pub fn try_next(&mut self) -> Option<Delivery<E, S>> {
        if self.is_current() {
            return None;
        }
        let state = self.shared.lock();
        self.position.advance(&state)
    }

    /// Polls for the next events or the next snapshot, like [`Subscription::next`].
    ///
    /// Returns `Ready(None)` if the log is closed and everything has been returned. If the result is
    /// `Pending`, the next event wakes the waker of the last call.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Delivery<E, S>>> {
        // A waker runs foreign code, so clone it before taking the lock, if it will probably be needed.
        let waker = self.is_current().then(|| cx.waker().clone());
        let mut state = self.shared.lock();
        if let Some(delivery) = self.position.advance(&state) {
            return Poll::Ready(Some(delivery));
        }
        if state.closed {
            return Poll::Ready(None);
        }
        let waker = waker.unwrap_or_else(|| cx.waker().clone());
        let replaced = state.wakers.insert(self.id, waker);
        drop(state);
        drop(replaced);
        Poll::Pending
    }
}

impl<E, S> Drop for Subscription<E, S> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.subscribers = state.subscribers.saturating_sub(1);
        let waker = state.wakers.remove(&self.id);
        drop(state);
        drop(waker);
    }
}

impl<E, S> fmt::Debug for Subscription<E, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("cursor", &self.cursor()).finish_non_exhaustive()
    }
}

impl Position {
    /// Returns the next delivery and advances the position, if there is anything new.
    fn advance<E, S: Clone>(&mut self, state: &LogState<E, S>) -> Option<Delivery<E, S>> {
        // The log may have moved on since the last delivery.
        if self.next == Next::Events {
            self.next = Next::at(self.cursor, state);
        }

        if let Next::Resync(reason) = self.next {
            *self = Self { cursor: state.cursor(), next: Next::Events };
            return Some(Delivery::Resync {
                revision: self.cursor.revision,
                snapshot: state.snapshot.clone(),
                reason,
            });
        }

        let batch = state.segments.after(self.cursor.revision)?;
        self.cursor.revision = batch.last();
        Some(Delivery::Events(batch))
    }
}

impl Next {
    /// Decides whether the log can continue from a cursor.
    fn at<E, S>(cursor: Cursor, state: &LogState<E, S>) -> Self {
        let reason = if cursor.epoch != state.epoch {
            ResyncReason::EpochEnded(cursor.epoch)
        } else if cursor.revision > state.segments.revision() {
            ResyncReason::UnknownRevision(cursor.revision)
        } else if cursor.revision < state.segments.oldest() {
            ResyncReason::Expired(cursor.revision)
        } else {
            return Self::Events;
        };
        Self::Resync(Some(reason))
    }
}

impl fmt::Display for ResyncReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EpochEnded(epoch) => write!(f, "epoch {epoch} has ended"),
            Self::UnknownRevision(revision) => write!(f, "revision {revision} is newer than the last event"),
            Self::Expired(revision) => {
                write!(f, "the events after revision {revision} are no longer available")
            }
        }
    }
}

impl<E: fmt::Debug, S> fmt::Debug for Delivery<E, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Events(batch) => f.debug_tuple("Events").field(batch).finish(),
            Self::Resync { revision, .. } => {
                f.debug_struct("Resync").field("revision", revision).finish_non_exhaustive()
            }
        }
    }
}
