//! Decides when to send heartbeats.
//!
//! As in libcluster, the first goes out immediately, and each later one after a random part of the interval.
//! An extra heartbeat can be *requested* to answer a new node or announce a local change. Those are limited
//! to one per [`REQUESTED_INTERVAL`], so that nobody can use us to flood the network.
//!
//! While the failure detector watches (*monitors*) the members, heartbeats only have to find new nodes. The regular ones
//! then become *rare*: their interval grows with the cluster.

use std::time::{Duration, Instant};

use super::peers::EARLIER_IGNORED_FOR;

/// Minimum time between two requested heartbeats.
const REQUESTED_INTERVAL: Duration = Duration::from_millis(100);

/// Number of regular heartbeats that never become rare, because a node may have missed the first ones.
const INITIAL_HEARTBEATS: u32 = 3;

/// Schedule of the heartbeats of the local node.
#[derive(Debug)]
pub(super) struct Schedule {
    /// Time of the next regular heartbeat.
    regular_at: Instant,
    /// Time of the requested heartbeat, if there is one.
    requested_at: Option<Instant>,
    /// Time before which no requested heartbeat is sent.
    requested_from: Instant,
    /// Number of regular heartbeats so far.
    regular_count: u32,
    /// Until when another daemon may need frequent heartbeats. It is set at the start too, because the others
    /// may be ignoring us in favor of a later incarnation.
    frequent_until: Option<Instant>,
    /// Whether the last regular heartbeat was a rare one.
    was_rare: bool,
}

impl Schedule {
    /// Creates a schedule whose first heartbeat is due now.
    pub(super) fn new(now: Instant) -> Self {
        let frequent_until = Some(now + EARLIER_IGNORED_FOR);
        Self {
            regular_at: now,
            requested_at: None,
            requested_from: now,
            regular_count: 0,
            frequent_until,
            was_rare: false,
        }
    }

    /// Whether the next heartbeat is one of the [`INITIAL_HEARTBEATS`].
    pub(super) fn is_initial(&self) -> bool {
        self.regular_count < INITIAL_HEARTBEATS
    }

    /// Whether the heartbeats may become rare.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_initial() && self.frequent_until.is_none()
    }

    /// Keeps the heartbeats frequent, at least until this time.
    pub(super) fn keep_frequent(&mut self, until: Instant) {
        self.frequent_until = self.frequent_until.max(Some(until));
    }

    /// Ends the frequent heartbeats, if their time has passed.
    pub(super) fn expire(&mut self, now: Instant) {
        self.frequent_until.take_if(|until| *until < now);
    }

    /// Requests a heartbeat at a time.
    pub(super) fn request(&mut self, at: Instant) {
        self.requested_at = Some(self.requested_at.map_or(at, |before| before.min(at)));
    }

    pub(super) fn is_requested(&self) -> bool {
        self.requested_at.is_some()
    }

    /// Returns when the next heartbeat is due.
    pub(super) fn poll_timeout(&self) -> Instant {
        let requested = self.requested_at.map(|at| at.max(self.requested_from));
        requested.map_or(self.regular_at, |at| at.min(self.regular_at))
    }

    /// Returns whether to send a heartbeat now, and schedules the next regular one within `interval`.
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        interval: Duration,
        is_monitored: bool,
        random: &mut fastrand::Rng,
    ) -> bool {
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX).max(1);
        let is_rare = is_monitored && self.is_settled();

        // Monitored heartbeats use the last quarter of the interval, to save traffic. When `is_rare` has just
        // changed, one wait is fully random, which spreads the nodes out.
        let least_ms =
            if is_monitored && is_rare == self.was_rare { interval_ms - interval_ms / 4 } else { 1 };
        let mut next = || now + Duration::from_millis(random.u64(least_ms..=interval_ms));

        if self.regular_at.saturating_duration_since(now) > interval {
            // The interval has become shorter.
            self.regular_at = next();
        }
        if now < self.poll_timeout() {
            return false;
        }

        if now >= self.regular_at {
            self.regular_at = next();
            self.was_rare = is_rare;
            self.regular_count = self.regular_count.saturating_add(1);
        } else {
            self.requested_from = now + REQUESTED_INTERVAL;
        }
        // A regular heartbeat satisfies a pending request too.
        self.requested_at = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(5);

    /// Runs a schedule in virtual time. Returns the times of the heartbeats.
    fn run(total: Duration, requests: &[Duration], seed: u64) -> Vec<Duration> {
        let start = crate::runtime::now().instant;
        let mut random = fastrand::Rng::with_seed(seed);
        let mut schedule = Schedule::new(start);
        let mut requests = requests.iter().copied().peekable();
        let mut sent = Vec::new();
        loop {
            let due = schedule.poll_timeout().max(start + sent.last().copied().unwrap_or_default());
            let now = match requests.peek() {
                Some(&request) if start + request <= due => {
                    requests.next();
                    schedule.request(start + request);
                    start + request
                }
                _ => due,
            };
            if now - start > total {
                return sent;
            }
            if schedule.handle_timeout(now, INTERVAL, false, &mut random) {
                sent.push(now - start);
            }
        }
    }

    #[test]
    fn intervals_are_random_as_in_libcluster() {
        let sent = run(Duration::from_secs(25_000), &[], 7);
        assert_eq!(sent[0], Duration::ZERO);
        let gaps: Vec<_> = sent.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
        assert!(gaps.iter().all(|gap| (Duration::from_millis(1)..=INTERVAL).contains(gap)));
        let mean = gaps.iter().sum::<Duration>() / u32::try_from(gaps.len()).unwrap();
        assert!((2_400..2_600).contains(&mean.as_millis()), "{mean:?}");
    }

    #[test]
    fn requested_heartbeats_are_100_ms_apart() {
        let ms = Duration::from_millis;
        let seed = (0..).find(|seed| run(ms(600), &[], *seed).len() == 1).unwrap();
        let sent = run(ms(600), &[ms(10), ms(11), ms(12), ms(300)], seed);
        assert_eq!(sent, [ms(0), ms(10), ms(110), ms(300)]);
    }

    proptest! {
        #[test]
        fn requests_cannot_cause_a_flood(
            mut requests in prop::collection::vec(0_u64..10_000_000, 0..5_000),
            seed: u64
        ) {
            requests.sort_unstable();
            let requests: Vec<_> = requests.into_iter().map(Duration::from_micros).collect();
            let total = Duration::from_secs(10);
            let regular = run(total, &[], seed).len();
            let sent = run(total, &requests, seed);
            prop_assert!(sent.len() <= regular + 101, "{} sent, {regular} regular", sent.len());
        }
    }
}
