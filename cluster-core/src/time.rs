//! Time as an argument: this crate reads no clock.

use std::time::{Duration, Instant, SystemTime};

/// Reading of both clocks. Deadlines use the monotonic clock, and users see the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic clock.
    pub instant: Instant,
    /// Wall clock, which can be set back.
    pub wall: SystemTime,
}

/// Longer waits are shortened to this, because a clock cannot express every time.
const LONGEST_WAIT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

impl Now {
    /// Returns this time plus a wait.
    pub(crate) fn later(self, wait: Duration) -> Self {
        let wait = wait.min(LONGEST_WAIT);
        Self { instant: self.instant + wait, wall: self.wall + wait }
    }

    /// Converts a saved time of the wall clock to an instant. A time in the future counts as now.
    pub(crate) fn instant_at(self, at: SystemTime) -> Instant {
        self.instant.checked_sub(self.wall.duration_since(at).unwrap_or_default()).unwrap_or(self.instant)
    }

    /// Converts an instant to a time of the wall clock.
    pub(crate) fn wall_at(self, at: Instant) -> SystemTime {
        match at.checked_duration_since(self.instant) {
            Some(ahead) => self.wall + ahead,
            None => self.wall.checked_sub(self.instant.saturating_duration_since(at)).unwrap_or(self.wall),
        }
    }
}

/// Returns an instant plus a wait. Waits come from the configuration and from plugins, so a long wait must
/// not panic.
pub(crate) fn later(instant: Instant, wait: Duration) -> Instant {
    instant + wait.min(LONGEST_WAIT)
}
