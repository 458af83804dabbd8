//! The SOA serial. `PgBouncer` 1.18 ignores a serial that doesn't increase (RFC 1982), even across a daemon restart, so
//! the serial is the second in which a change was noticed.

use std::time::{Duration, Instant, SystemTime};

use cluster_core::Now;

/// The year 2020. `PgBouncer` needs a first serial below 2^31, which Unix time exceeds in 2038.
const EPOCH: Duration = Duration::from_hours(18_262 * 24);
/// The shortest time between two fingerprints. Each visits all services without a working instance, which a flood of
/// queries must not make us repeat.
const FINGERPRINT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Serial {
    value: u32,
    /// The endpoints' fingerprint. The initial value has none, because the previous daemon may have used that value
    /// too.
    fingerprint: Option<u64>,
    next_fingerprint_at: Option<Instant>,
}

impl Serial {
    /// Returns the serial for the endpoints with this fingerprint. It changes at most once per second, so a further
    /// change has to wait for the next second.
    pub(super) fn update(&mut self, fingerprint: impl FnOnce() -> u64, now: Now) -> u32 {
        let elapsed = now.wall.duration_since(SystemTime::UNIX_EPOCH + EPOCH).unwrap_or_default();
        let second = u32::try_from(elapsed.as_secs()).unwrap_or(u32::MAX);
        if self.value == 0 {
            self.value = second.max(1);
        } else if self.value != second && self.next_fingerprint_at <= Some(now.instant) {
            self.next_fingerprint_at = Some(now.instant + FINGERPRINT_INTERVAL);
            let fingerprint = fingerprint();
            if self.fingerprint.replace(fingerprint) != Some(fingerprint) {
                self.value = second.max(self.value.saturating_add(1));
            }
        }
        self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rises_after_each_change_and_never_runs_ahead_of_a_restarted_daemon() {
        let mut serial = Serial::default();
        let mut instant = crate::clock::now().instant;
        for (second, fingerprint, expected) in
            [(10, 9, 10), (11, 9, 11), (20, 9, 11), (20, 8, 20), (20, 7, 20), (21, 7, 21), (5, 9, 22)]
        {
            instant += Duration::from_secs(1);
            let wall = SystemTime::UNIX_EPOCH + EPOCH + Duration::from_secs(second);
            assert_eq!(serial.update(|| fingerprint, Now { instant, wall }), expected);
        }
    }
}
