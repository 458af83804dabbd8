//! The current time, passed in as an argument because this crate never reads a clock.

use std::time::{Duration, Instant, SystemTime};

/// A reading of both clocks. Deadlines use the monotonic clock, and users see the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic clock.
    pub instant: Instant,
    /// Wall clock, which can be set back.
    pub wall: SystemTime,
}

/// Waits are capped at this, so that adding one to a clock can't overflow.
const LONGEST_WAIT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

impl Now {
    /// Returns this time plus a wait.
    #[doc(hidden)]
    #[must_use]
    pub fn later(self, wait: Duration) -> Self {
        let wait = wait.min(LONGEST_WAIT);
        Self { instant: self.instant + wait, wall: self.wall + wait }
    }

    /// Converts a saved wall-clock time to an instant. A time in the future counts as now.
    #[doc(hidden)]
    #[must_use]
    pub fn instant_at(self, at: SystemTime) -> Instant {
        self.instant.checked_sub(self.wall.duration_since(at).unwrap_or_default()).unwrap_or(self.instant)
    }

    /// Converts an instant to wall-clock time.
    #[doc(hidden)]
    #[must_use]
    pub fn wall_at(self, at: Instant) -> SystemTime {
        match at.checked_duration_since(self.instant) {
            Some(ahead) => self.wall + ahead,
            None => self.wall.checked_sub(self.instant.saturating_duration_since(at)).unwrap_or(self.wall),
        }
    }
}

/// Returns an instant plus a wait. Waits come from the configuration and from plugins, so a long wait must
/// not panic.
pub fn later(instant: Instant, wait: Duration) -> Instant {
    instant + wait.min(LONGEST_WAIT)
}
