//! Stores the retained events in segments, which only grow while no reader holds them.
//!
//! A slow subscriber must not hold up the publisher, so a reader takes a reference to a segment and reads it without a
//! lock, while the publisher moves on to a new one. Neither waits for the other, and a reader that has fallen behind
//! gets many events at once. That makes delivery over twice as fast as with one `OnceLock` per event.

use std::{collections::VecDeque, fmt, sync::Arc};

/// Maximum number of events in a segment. A burst seldom needs two segments, and a batch keeps little memory
/// alive.
const SEGMENT_EVENTS_MAX: usize = 256;

/// Minimum number of segments of a full log, so that most events stay when the oldest segment is removed.
const SEGMENTS_MIN: usize = 8;

/// The retained events, oldest first.
pub(super) struct Segments<E> {
    segments: VecDeque<Arc<Segment<E>>>,
    /// Revision of the last event.
    revision: u64,
    events_max: usize,
}

/// Consecutive events. A segment in [`Segments`] is never empty.
pub(super) struct Segment<E> {
    /// Revision before the first event.
    after: u64,
    events: Vec<E>,
}

/// Consecutive events from a log, at least one. A batch keeps its part of the log in memory, so drop it after
/// reading.
///
/// # Examples
///
/// ```
/// use cluster_core::{Delivery, Epoch, Log, LogOptions, Start};
///
/// let log = Log::new(LogOptions { epoch: Epoch(1), revision: 40, retention_events_max: 64 }, ());
/// let mut subscription = log.subscribe(Start::Now);
/// log.publish(["a is up", "b is up"], ());
/// let Some(Delivery::Events(batch)) = subscription.try_next() else { panic!("there are new events") };
/// assert_eq!(batch.events(), ["a is up", "b is up"]);
/// assert_eq!(batch.iter().next(), Some((41, &"a is up")));
/// assert_eq!((batch.last(), batch.len()), (42, 2));
/// ```
pub struct Batch<E> {
    segment: Arc<Segment<E>>,
    /// Number of events at the start of the segment that the reader already has.
    skipped: usize,
}

fn distance(from: u64, to: u64) -> usize {
    usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX)
}

impl<E> Segments<E> {
    pub(super) fn new(revision: u64, events_max: usize) -> Self {
        Self { segments: VecDeque::new(), revision, events_max }
    }

    pub(super) fn set_events_max(&mut self, events_max: usize) {
        self.events_max = events_max;
    }

    /// Returns the revision of the last event.
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the oldest revision after which all events are available.
    pub(super) fn oldest(&self) -> u64 {
        self.segments.front().map_or(self.revision, |segment| segment.after)
    }

    /// Appends events. Returns the segments that have expired, for the caller to drop once it has released the lock.
    pub(super) fn append(&mut self, events: Vec<E>) -> Vec<Arc<Segment<E>>> {
        let segment_events_max = (self.events_max / SEGMENTS_MIN).clamp(1, SEGMENT_EVENTS_MAX);
        for event in events {
            // `get_mut` fails while a reader holds the segment. Starting a new one saves us from waiting for it.
            match self.segments.back_mut().and_then(Arc::get_mut) {
                Some(last) if last.events.len() < segment_events_max => last.events.push(event),
                _ => self.segments.push_back(Arc::new(Segment { after: self.revision, events: vec![event] })),
            }
            self.revision = self.revision.saturating_add(1);
        }

        let mut expired = Vec::new();
        while distance(self.oldest(), self.revision) > self.events_max {
            expired.extend(self.segments.pop_front());
        }
        expired
    }

    pub(super) fn all(&self) -> Vec<Batch<E>> {
        self.segments.iter().map(|segment| Batch { segment: Arc::clone(segment), skipped: 0 }).collect()
    }

    /// Returns the events after `revision` that are in the same segment. Returns `None` if there are no
    /// events, or if they are no longer retained.
    pub(super) fn after(&self, revision: u64) -> Option<Batch<E>> {
        // Most readers need the last segment.
        let last = self.segments.back().filter(|segment| segment.after <= revision);
        let segment = last.or_else(|| {
            let next = self.segments.partition_point(|segment| segment.after <= revision);
            self.segments.get(next.checked_sub(1)?)
        })?;
        let skipped = distance(segment.after, revision);
        (skipped < segment.events.len()).then(|| Batch { segment: Arc::clone(segment), skipped })
    }
}

impl<E> Batch<E> {
    /// Returns the events in order, each with its revision.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &E)> {
        let mut revision = self.after();
        self.events().iter().map(move |event| {
            revision = revision.wrapping_add(1);
            (revision, event)
        })
    }

    /// Returns the events in order, without their revisions.
    #[must_use]
    pub fn events(&self) -> &[E] {
        self.segment.events.get(self.skipped..).unwrap_or_default()
    }

    /// Returns the revision of the last event.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.segment.after.saturating_add(u64::try_from(self.segment.events.len()).unwrap_or(u64::MAX))
    }

    /// Returns the number of events, which is at least one.
    #[must_use]
    pub fn len(&self) -> usize {
        self.events().len()
    }

    /// Always returns `false`, because a batch has at least one event.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.events().is_empty()
    }

    /// Returns the revision before the first event.
    fn after(&self) -> u64 {
        self.segment.after.saturating_add(u64::try_from(self.skipped).unwrap_or(u64::MAX))
    }
}

impl<E: fmt::Debug> fmt::Debug for Batch<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
