//! DNS-specific delays between lookups.

use std::time::Duration;

use cluster_sdk::Backoff;

/// Bounds for the delays. The `random` arguments are between 0 and 1.
#[derive(Debug)]
pub(crate) struct Schedule {
    ttl_max: Duration,
    backoff: Backoff,
}

impl Schedule {
    pub(crate) fn new(interval: Duration, ttl_max: Duration) -> Self {
        // Queries are cheap, so a failure never delays the next one by more than the interval.
        Self { ttl_max, backoff: Backoff { first: Backoff::default().first.min(interval), cap: interval } }
    }

    /// Returns the minimum delay after a success. Until the TTL expires, a cache would just repeat its answers.
    pub(crate) fn until_expiry(&self, ttl: Duration, random: f64) -> Duration {
        ttl.min(self.ttl_max).mul_f64(1.0 + 0.1 * random)
    }

    pub(crate) fn after_failures(&self, failures: u32, random: f64) -> Duration {
        self.backoff.wait(failures, random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn waits_for_the_ttl_up_to_its_limit() {
        let schedule = Schedule::new(5 * SECOND, 30 * SECOND);
        for (ttl, shortest, longest) in [(0, 0, 0), (20, 20_000, 22_000), (u32::MAX, 30_000, 33_000)] {
            let delays = [0.0, 1.0].map(|random| schedule.until_expiry(ttl * SECOND, random).as_millis());
            assert_eq!(delays, [shortest, longest]);
        }
    }

    #[test]
    fn waits_longer_after_each_failure_up_to_the_interval() {
        let schedule = Schedule::new(5 * SECOND, 30 * SECOND);
        let delays = [1, 2, 3, 4, 5, 6].map(|failures| schedule.after_failures(failures, 1.0).as_millis());
        assert_eq!(delays, [500, 1_000, 2_000, 4_000, 5_000, 5_000]);
        assert_eq!(Schedule::new(SECOND / 10, SECOND).after_failures(1, 1.0), SECOND / 10);
    }
}
