//! Protection against replayed datagrams: the timestamps of each sender must increase, and must agree with the clock.
//!
//! After a restart, earlier timestamps are not known, so datagrams that were sent before the start are ignored. If the
//! clock of a node is some seconds behind, the node is found some seconds later.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use cluster_sdk::NodeName;

/// Difference between two clocks that does not delay the discovery.
const BEFORE_START_MAX_MS: u64 = 1_000;
/// Maximum number of senders.
const SENDERS_MAX: usize = 20_000;

/// Latest timestamps of all senders.
#[derive(Debug)]
pub(super) struct Replays {
    clock_skew_max_ms: u64,
    started_at: u64,
    /// Latest timestamps by name: from libcluster, and from the daemon next to it.
    latest: HashMap<NodeName, [u64; 2]>,
    /// Time when old timestamps were last removed.
    cleaned_at: u64,
    /// Timestamp of the last datagram that was sent.
    sent_at: u64,
}

/// Why a message is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The message has already arrived, or is older than another one that has arrived.
    Duplicate,
    /// The timestamp differs too much from the clock.
    ClockSkew,
}

/// Returns the milliseconds since 1970.
pub(crate) fn millis(wall: SystemTime) -> u64 {
    let since = wall.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

impl Replays {
    pub(super) fn new(clock_skew_max: Duration, now: SystemTime) -> Self {
        let clock_skew_max_ms = u64::try_from(clock_skew_max.as_millis()).unwrap_or(u64::MAX);
        let started_at = millis(now);
        Self { clock_skew_max_ms, started_at, latest: HashMap::new(), cleaned_at: started_at, sent_at: 0 }
    }

    /// Returns the timestamp for a datagram to send. It is greater than the last one, unless the clock was set back so far
    /// that no node would accept that.
    pub(super) fn next_timestamp(&mut self, now: SystemTime) -> u64 {
        let now = millis(now);
        let next = now.max(self.sent_at.saturating_add(1));
        self.sent_at = if next - now > self.clock_skew_max_ms { now } else { next };
        self.sent_at
    }

    /// Checks the timestamp of an authenticated message.
    pub(super) fn check(
        &mut self,
        sender: &NodeName,
        is_daemon: bool,
        timestamp: u64,
        now: SystemTime,
    ) -> Result<(), Refusal> {
        let now = millis(now);
        if timestamp.abs_diff(now) > self.clock_skew_max_ms {
            return Err(Refusal::ClockSkew);
        }
        // The clock may have been ahead at the start.
        self.started_at = self.started_at.min(now);
        if timestamp.saturating_add(BEFORE_START_MAX_MS) < self.started_at {
            return Err(Refusal::Duplicate);
        }
        self.clean(now);
        let is_full = self.latest.len() >= SENDERS_MAX;
        let latest = match self.latest.get_mut(sender) {
            Some(latest) => latest,
            None if is_full => return Err(Refusal::Duplicate),
            None => self.latest.entry(sender.clone()).or_default(),
        };
        let [libcluster, daemon] = latest;
        let latest = if is_daemon { daemon } else { libcluster };
        if timestamp <= *latest {
            return Err(Refusal::Duplicate);
        }
        *latest = timestamp;
        Ok(())
    }

    /// Removes timestamps that differ too much from the clock. Messages with such a timestamp are rejected anyway.
    fn clean(&mut self, now: u64) {
        if now.abs_diff(self.cleaned_at) > self.clock_skew_max_ms {
            self.cleaned_at = now;
            self.latest.retain(|_, [libcluster, daemon]| {
                now.abs_diff(*libcluster.max(daemon)) <= self.clock_skew_max_ms
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn timestamps_must_increase_and_agree_with_the_clock() {
        let start = UNIX_EPOCH + MS * 1_000_000;
        let mut replays = Replays::new(Duration::from_secs(30), start);
        let (a, b): (NodeName, NodeName) = ("a@h".parse().unwrap(), "b@h".parse().unwrap());
        let mut check =
            |name, is_daemon, timestamp, ms| replays.check(name, is_daemon, timestamp, start + MS * ms);
        assert_eq!(check(&a, true, 998_999, 0), Err(Refusal::Duplicate), "sent before the start");
        assert_eq!(check(&a, true, 1_000_005, 0), Ok(()));
        assert_eq!(check(&a, true, 1_000_005, 1), Err(Refusal::Duplicate));
        assert_eq!(check(&a, true, 1_000_004, 1), Err(Refusal::Duplicate));
        assert_eq!(check(&a, false, 1_000_004, 1), Ok(()), "libcluster next to the daemon");
        assert_eq!(check(&b, true, 1_000_004, 1), Ok(()));
        assert_eq!(check(&a, true, 1_030_002, 1), Err(Refusal::ClockSkew));
        assert_eq!(check(&a, true, 1_030_001, 1), Ok(()));
        assert_eq!(check(&b, true, 1_000_005, 30_006), Err(Refusal::ClockSkew));
        // The timestamp of b is removed, and that of a is not.
        assert_eq!(check(&a, true, 1_030_001, 60_001), Err(Refusal::Duplicate));
        assert_eq!(replays.latest.len(), 1);
    }
}
