//! Counts a health check's consecutive failures, and decides when they take the node down.

use std::time::Duration;

use super::failure::AttemptFailure;
use crate::config::CheckConfig;

/// How soon a failed attempt is repeated while the daemon starts or stops, when there's no time for whole intervals.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How many checks in a row must fail by default.
const THRESHOLD_DEFAULT: u32 = 2;

/// The failures since the check last passed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Streak {
    failures: u32,
    threshold: u32,
    /// A refused connection fails the check at once, unless the user explicitly asked for several failures.
    pub(super) is_refusal_final: bool,
}

impl Streak {
    /// Starts counting. An application that hasn't passed yet gets no tolerance.
    pub(super) fn new(config: &CheckConfig, has_passed: bool) -> Self {
        let threshold = config.failure_threshold.map_or(THRESHOLD_DEFAULT, Into::into);
        Self {
            failures: if has_passed { 0 } else { threshold },
            threshold,
            is_refusal_final: config.failure_threshold.is_none() || threshold == 1,
        }
    }

    /// Counts an attempt.
    pub(super) fn add(&mut self, result: &Result<(), AttemptFailure>) {
        self.failures = match result {
            Ok(()) => 0,
            Err(failure) if failure.is_refused() && self.is_refusal_final => self.threshold,
            Err(_) => self.failures.saturating_add(1),
        };
    }

    /// Whether the check has failed often enough to take the node down.
    pub(super) fn is_failing(self) -> bool {
        self.failures >= self.threshold
    }
}
