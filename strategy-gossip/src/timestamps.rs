//! Replay protection for `authenticated_gossip`, based on timestamps as in libcluster.
//!
//! Encryption doesn't stop an attacker from recording a datagram and sending it again, for example to make a
//! dead node look alive. So each datagram has a timestamp, which is only accepted once, and only while it's
//! recent.
//!
//! A recording can still make the topology `degraded`, because it looks like a wrong clock. It can also make the failure
//! detector send a probe, possibly to the attacker's address.

use std::{
    collections::HashMap,
    hash::Hash,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// How far a sender's clock may lag without delaying first contact after we start.
const BEFORE_START_MAX_MS: u64 = 1_000;
/// Maximum number of senders within one period of the allowed clock skew.
const SENDERS_MAX: usize = 20_000;

/// Tracks each sender's latest timestamp, in milliseconds since 1970. A sender's timestamps must increase,
/// and roughly agree with our clock.
///
/// A restart loses that history, so datagrams from before the start are rejected. A sender whose clock is a
/// few seconds behind is accepted a few seconds later.
#[derive(Debug)]
pub(crate) struct ReplayGuard<K> {
    clock_skew_max_ms: u64,
    started_at: u64,
    latest: HashMap<K, u64>,
    /// Time when old timestamps were last removed.
    cleaned_at: u64,
    /// Timestamp of the last datagram that was sent.
    sent_at: u64,
}

/// Why a timestamp is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplayError {
    /// The datagram has just arrived once before, as it does with two multicast groups.
    Duplicate,
    /// The datagram is older than another one of its sender, or than the start of the receiver.
    Late,
    /// The timestamp differs too much from the clock.
    ClockSkew,
}

impl<K: Eq + Hash> ReplayGuard<K> {
    /// Creates a guard that accepts timestamps up to `clock_skew_max` before and after the clock.
    pub(crate) fn new(clock_skew_max: Duration, now: SystemTime) -> Self {
        let clock_skew_max_ms = u64::try_from(clock_skew_max.as_millis()).unwrap_or(u64::MAX);
        let started_at = timestamp(now);
        Self { clock_skew_max_ms, started_at, latest: HashMap::new(), cleaned_at: started_at, sent_at: 0 }
    }

    /// Returns the timestamp for our next datagram. It always increases, unless the clock has been set back
    /// so far that no receiver would accept that.
    pub(crate) fn next_timestamp(&mut self, now: SystemTime) -> u64 {
        let now = timestamp(now);
        let next = now.max(self.sent_at.saturating_add(1));
        self.sent_at = if next - now > self.clock_skew_max_ms { now } else { next };
        self.sent_at
    }

    /// Checks and records the timestamp of an authenticated datagram.
    ///
    /// # Errors
    /// [`ReplayError`]. With 20,000 senders, a datagram of a further one counts as late.
    pub(crate) fn check(&mut self, sender: K, sent_at: u64, now: SystemTime) -> Result<(), ReplayError> {
        let now = timestamp(now);
        if sent_at.abs_diff(now) > self.clock_skew_max_ms {
            return Err(ReplayError::ClockSkew);
        }

        // If our clock was ahead at the start and has been set back since, every datagram would seem to
        // predate the start.
        self.started_at = self.started_at.min(now);
        // Timestamps outside the allowed skew are rejected anyway, so there's no need to remember them.
        if now.abs_diff(self.cleaned_at) > self.clock_skew_max_ms {
            self.cleaned_at = now;
            self.latest.retain(|_, latest| now.abs_diff(*latest) <= self.clock_skew_max_ms);
        }

        let is_new = match self.latest.get(&sender) {
            Some(latest) if sent_at == *latest => return Err(ReplayError::Duplicate),
            Some(latest) => sent_at > *latest,
            None => self.latest.len() < SENDERS_MAX,
        };
        if !is_new || sent_at.saturating_add(BEFORE_START_MAX_MS) < self.started_at {
            return Err(ReplayError::Late);
        }
        self.latest.insert(sender, sent_at);
        Ok(())
    }
}

/// Returns the milliseconds since 1970, or 0 for an earlier time.
pub(crate) fn timestamp(wall: SystemTime) -> u64 {
    u64::try_from(wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn sent_timestamps_increase_and_follow_a_corrected_clock() {
        let start = UNIX_EPOCH + MS * 1_000_000;
        let mut guard = ReplayGuard::<char>::new(Duration::from_secs(30), start);
        let sent = [start, start, UNIX_EPOCH + MS * 5].map(|now| guard.next_timestamp(now));
        assert_eq!(sent, [1_000_000, 1_000_001, 5]);
    }

    #[test]
    fn timestamps_must_increase_and_agree_with_the_clock() {
        let start = UNIX_EPOCH + MS * 1_000_000;
        let mut guard = ReplayGuard::new(Duration::from_secs(30), start);
        let mut check = |sender, sent_at, ms| guard.check(sender, sent_at, start + MS * ms);
        assert_eq!(check('a', 998_999, 0), Err(ReplayError::Late), "sent before the start");
        assert_eq!(check('a', 1_000_005, 0), Ok(()));
        assert_eq!(check('a', 1_000_005, 1), Err(ReplayError::Duplicate));
        assert_eq!(check('a', 1_000_004, 1), Err(ReplayError::Late));
        assert_eq!(check('b', 1_000_004, 1), Ok(()));
        assert_eq!(check('a', 1_030_002, 1), Err(ReplayError::ClockSkew));
        assert_eq!(check('a', 1_030_001, 1), Ok(()));
        assert_eq!(check('b', 1_000_005, 30_006), Err(ReplayError::ClockSkew));
        // The timestamp of b is removed, and that of a is not.
        assert_eq!(check('a', 1_030_001, 60_001), Err(ReplayError::Duplicate));
        assert_eq!(guard.latest.len(), 1);
    }
}
