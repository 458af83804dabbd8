//! Limits how fast a file in the state directory is written, so that members that keep changing can't wear out the disk.

use std::time::{Duration, Instant};

/// The sustained rate. It's enough for about a thousand ordinary events a second.
const BYTES_PER_SECOND: u64 = 1 << 20;
/// What a small write counts as. Each one ends with a sync, which costs far more than its bytes.
const WRITE_MIN: Duration = Duration::from_secs(1);
/// How far writing may get ahead of that rate without a pause. That covers the start of a cluster of 10,000.
const CREDIT: Duration = Duration::from_secs(16);
/// The longest pause, and so the most that a crash can lose because of one.
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// When the writes so far would have ended at the sustained rate.
    busy_until: Option<Instant>,
}

impl Pace {
    /// Takes in a write, and returns how long to wait before the next one.
    pub(crate) fn pause_after(&mut self, bytes: u64, now: Instant) -> Duration {
        let earlier = self.busy_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        let own = Duration::from_micros(bytes.saturating_mul(1_000_000) / BYTES_PER_SECOND);
        // What exceeds one pause is forgiven, or a large cluster's start would slow down the next minute's small writes.
        let ahead = (earlier + own.max(WRITE_MIN)).min(CREDIT + PAUSE_MAX);
        self.busy_until = Some(now + ahead);
        ahead.saturating_sub(CREDIT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_burst_is_free_and_a_flood_gets_one_mib_a_second() {
        let mut pace = Pace::default();
        let began = crate::clock::now().instant;
        assert_eq!(pace.pause_after(16 * MIB, began), Duration::ZERO);

        let end = (0..100).fold(began, |now, _| now + pace.pause_after(2 * MIB, now));
        assert_eq!(end - began, Duration::from_secs(200));
        assert_eq!(pace.pause_after(MIB, end + Duration::from_secs(1)), Duration::ZERO);
    }

    #[test]
    fn after_16_small_writes_there_is_one_a_second() {
        let mut pace = Pace::default();
        let began = crate::clock::now().instant;
        let end = (0..16 + 10).fold(began, |now, _| now + pace.pause_after(500, now));
        assert_eq!(end - began, Duration::from_secs(10));
    }

    #[test]
    fn a_huge_write_costs_a_single_short_pause() {
        let mut pace = Pace::default();
        let began = crate::clock::now().instant;
        assert_eq!(pace.pause_after(200 * MIB, began), PAUSE_MAX);
        assert_eq!(pace.pause_after(1_000, began + PAUSE_MAX), WRITE_MIN);
    }
}
