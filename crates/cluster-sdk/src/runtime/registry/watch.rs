//! Tells a registry's broken watch from one that has merely lost its connection.

use std::time::Duration;

use cluster_types::Reason;
use tokio::time::Instant;

/// For how many intervals a failure is remembered. A broken watch is retried after one interval, and the second gives
/// it time to fail again.
const REMEMBERED_INTERVALS: u32 = 2;

/// The recent failures of [`Registry::changed`](crate::Registry::changed).
#[derive(Debug)]
pub(super) struct WatchFailures {
    interval: Duration,
    last: Option<WatchFailure>,
}

#[derive(Debug)]
enum WatchFailure {
    /// The first failure in a while. It isn't reported, because servers and proxies close idle connections.
    Single { at: Instant },
    /// A failure soon after another, which means that the watch is broken.
    Repeated { at: Instant, reason: Reason },
}

impl WatchFailures {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, last: None }
    }

    pub(super) fn record(&mut self, reason: Reason, now: Instant) {
        self.last = Some(match self.recent(now) {
            None => WatchFailure::Single { at: now },
            Some(_) => WatchFailure::Repeated { at: now, reason: reason.context("the watch keeps failing") },
        });
    }

    /// Returns why the watch is broken, if it is.
    pub(super) fn problem(&self, now: Instant) -> Option<&Reason> {
        match self.recent(now)? {
            WatchFailure::Single { .. } => None,
            WatchFailure::Repeated { reason, .. } => Some(reason),
        }
    }

    /// Returns when to try a broken watch again. Each failure costs a connection, and lists go on in the meantime.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        match self.last.as_ref()? {
            WatchFailure::Single { .. } => None,
            WatchFailure::Repeated { at, .. } => Some(*at + self.interval),
        }
    }

    fn recent(&self, now: Instant) -> Option<&WatchFailure> {
        let last = self.last.as_ref()?;
        let (WatchFailure::Single { at } | WatchFailure::Repeated { at, .. }) = last;
        (now < *at + self.interval * REMEMBERED_INTERVALS).then_some(last)
    }
}
