//! Decides how long to wait between attempts, and when to double-check a surprising response.

use std::time::Duration;

use cluster_sdk::Backoff;
use tokio::time::Instant;

use crate::client::RequestOutcome;

/// Backoff between attempts. The cap is low, because an operator who has fixed a problem is waiting to see it
/// work.
pub(crate) const BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(100), cap: Duration::from_millis(1_500) };
/// Backoff while every request is refused. The cap is higher, because all pods lack the same permission and
/// retry together.
const REFUSAL_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), cap: Duration::from_secs(30) };
/// The longest `Retry-After` that we honor. An overloaded API server asks for up to 32 s.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
/// Time without an error after which a watch is healthy.
const HEALTHY_AFTER: Duration = Duration::from_millis(200);
/// A watch that ends sooner than this without an event was cut short.
const SHORT_WATCH_MAX: Duration = Duration::from_secs(5);
/// Number of interrupted watches in a row after which the strategy polls.
const SHORT_WATCHES_MAX: u32 = 5;
/// Minimum age of the last list for an immediate new list.
const RELIST_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// How many times a surprising response is double-checked.
const RECHECKS_MAX: u32 = 5;

/// State that is kept between attempts.
#[derive(Debug, Default)]
pub(crate) struct RetryState {
    failures: u32,
    /// Wait that the API server requested.
    retry_after: Option<Duration>,
    /// Number of consecutive unexpected responses.
    rechecks: u32,
    last_list: Option<Instant>,
    /// Start of the last watch, and number of interrupted watches in a row.
    last_watch: Option<Instant>,
    short_watches: u32,
    /// After a failure, when the new watch will have lasted long enough to be reported as healthy. The
    /// watcher clears this if that watch fails too.
    pub(super) healthy_at: Option<Instant>,
}

impl RetryState {
    /// Whether a request has failed since the last success.
    pub(crate) fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Whether the API server has accepted a watch since we last fell back to polling.
    pub(crate) fn has_watched(&self) -> bool {
        self.last_watch.is_some()
    }

    /// Whether watches are interrupted repeatedly.
    pub(crate) fn are_watches_interrupted(&self) -> bool {
        self.short_watches >= SHORT_WATCHES_MAX
    }

    /// Whether the last list is old enough to list again immediately.
    pub(crate) fn may_relist(&self, now: Instant) -> bool {
        self.last_list.is_none_or(|at| now.saturating_duration_since(at) >= RELIST_INTERVAL_MIN)
    }

    /// Whether to double-check a sudden refusal or an empty list, and counts the attempt. An API server that
    /// has just started sends those until it has loaded its Roles and objects.
    pub(crate) fn should_recheck(&mut self) -> bool {
        if self.rechecks >= RECHECKS_MAX {
            return false;
        }
        self.rechecks += 1;
        true
    }

    /// Handles the outcome of a request.
    pub(crate) fn handle_outcome(&mut self, outcome: RequestOutcome, now: Instant) {
        self.retry_after = outcome.retry_after;
        if outcome.is_watching {
            let is_short =
                self.last_watch.is_some_and(|last| now.saturating_duration_since(last) < SHORT_WATCH_MAX);
            self.short_watches = if is_short { self.short_watches.saturating_add(1) } else { 0 };
            self.last_watch = Some(now);
            // A 200 doesn't prove much, because an error can still arrive as the watch's first event.
            if self.is_failing() {
                self.healthy_at = Some(now + HEALTHY_AFTER);
            }
        }
    }

    /// Records that the watch has delivered an event, so it doesn't count as cut short.
    pub(crate) fn handle_event(&mut self) {
        self.short_watches = 0;
    }

    /// Handles a complete list.
    pub(crate) fn handle_list(&mut self, now: Instant) {
        self.last_list = Some(now);
    }

    /// Resets the state of watches before polling.
    pub(crate) fn give_up_watching(&mut self) {
        self.last_watch = None;
        self.short_watches = 0;
        self.healthy_at = None;
    }

    /// Resets the backoff and the count of double-checks after a success.
    pub(crate) fn recover(&mut self) {
        self.failures = 0;
        self.rechecks = 0;
        self.healthy_at = None;
    }

    /// Returns the wait after a failure. `random` is between 0 and 1.
    pub(crate) fn wait(&mut self, random: f64) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let requested = self.retry_after.take().unwrap_or_default().min(RETRY_AFTER_MAX);
        BACKOFF.wait(self.failures, random).max(requested)
    }

    /// Returns the wait after all requests were refused. `random` is between 0 and 1.
    pub(crate) fn wait_after_refusal(&mut self, random: f64) -> Duration {
        self.failures = self.failures.saturating_add(1);
        REFUSAL_BACKOFF.wait(self.failures, random)
    }
}
