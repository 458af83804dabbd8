//! Decides when a health check runs.
//!
//! Its first attempt is due at once. After that, it runs at a fixed point in each interval, its *phase*, so that checks that
//! have started together, or were held up together, don't stay together.

use std::time::{Duration, Instant};

/// The distance between consecutive phases, as a part of the interval. The golden ratio spreads any number of them evenly.
const PHASE_STEP: f64 = 0.618_033_988_749_895;

#[derive(Debug)]
pub(super) struct Schedule {
    /// The first time at which the check's phase came around.
    origin: Instant,
    interval: Duration,
    due: Instant,
}

impl Schedule {
    /// Returns the schedule with the given phase number, among those that count from the same `epoch`.
    pub(super) fn new(epoch: Instant, phase: u32, interval: Duration, now: Instant) -> Self {
        let offset = interval.mul_f64((f64::from(phase) * PHASE_STEP).fract());
        Self { origin: epoch + offset, interval, due: now }
    }

    /// Plans the attempt after one that `began` at this time. A `retry` brings it forward.
    pub(super) fn plan(&mut self, began: Instant, retry: Option<Duration>) {
        let regular = match began.checked_duration_since(self.origin) {
            Some(elapsed) => {
                let into_interval = elapsed.as_nanos() % self.interval.as_nanos();
                // An interval is at most an hour.
                let into_interval = Duration::from_nanos(u64::try_from(into_interval).unwrap_or_default());
                began + self.interval.saturating_sub(into_interval)
            }
            None => self.origin,
        };
        self.due = retry.map_or(regular, |delay| regular.min(began + delay));
    }

    pub(super) fn interval(&self) -> Duration {
        self.interval
    }

    pub(super) fn due(&self) -> Instant {
        self.due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    #[test]
    fn checks_that_start_together_run_at_once_and_then_spread_over_their_interval() {
        let (epoch, interval) = (clock::now().instant, Duration::from_secs(10));
        let start = epoch + Duration::from_secs(1_234);
        for count in [2, 20, 256] {
            let mut times = Vec::from_iter((0..count).map(|phase| {
                let mut schedule = Schedule::new(epoch, phase, interval, start);
                assert_eq!(schedule.due(), start);
                schedule.plan(start, None);
                let second = schedule.due();

                // A late attempt doesn't move the phase.
                schedule.plan(second + Duration::from_secs(3), None);
                assert_eq!(schedule.due(), second + interval);
                second - start
            }));

            times.sort();
            assert!(times.iter().all(|time| *time <= interval));
            assert!(times.windows(2).all(|pair| pair[0] + interval / count / 3 < pair[1]), "{times:?}");
        }
    }
}
