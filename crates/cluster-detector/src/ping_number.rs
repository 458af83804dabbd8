//! Numbers of pings: SWIM's sequence numbers.
//!
//! The number is the time of the ping on the sender's monotonic clock, like a timestamp of
//! [RFC 7323](https://www.rfc-editor.org/rfc/rfc7323#section-3). So a reply shows its age, without a table of pings.

use std::time::{Duration, Instant};

use minicbor::{Decode, Encode};

/// Number of a ping, which each reply repeats. Only its sender can interpret it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub(crate) struct PingNumber(pub(crate) u64);

#[derive(Debug)]
pub(crate) struct PingClock {
    origin: Instant,
    /// Random number at `origin`, so that a reply to an earlier run of the daemon is not valid.
    offset: u64,
}

impl PingClock {
    pub(crate) fn new(origin: Instant, offset: u64) -> Self {
        Self { origin, offset }
    }

    pub(crate) fn number(&self, now: Instant) -> PingNumber {
        let nanoseconds = now.saturating_duration_since(self.origin).as_nanos();
        PingNumber(self.offset.wrapping_add(u64::try_from(nanoseconds).unwrap_or(u64::MAX)))
    }

    /// Returns the time of a ping, or `None` if this clock cannot have given the number.
    pub(crate) fn sent_at(&self, number: PingNumber, now: Instant) -> Option<Instant> {
        let elapsed = Duration::from_nanos(number.0.wrapping_sub(self.offset));
        self.origin.checked_add(elapsed).filter(|sent_at| *sent_at <= now)
    }
}
