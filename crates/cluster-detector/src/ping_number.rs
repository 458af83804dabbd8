//! Ping numbers, which are SWIM's sequence numbers.
//!
//! A ping's number is its send time on the sender's monotonic clock, like a timestamp in [RFC
//! 7323](https://www.rfc-editor.org/rfc/rfc7323#section-3). A reply therefore shows its own age, and we need no table
//! of pings in flight. Only the ack of a recent ping proves that a peer is alive. That takes twice as many datagrams as
//! trusting any message, but nothing has to guess how fresh a message is.

use std::time::{Duration, Instant};

use minicbor::{Decode, Encode};

/// A ping's number, which every reply echoes. Only its sender can interpret it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub(crate) struct PingNumber(pub(crate) u64);

#[derive(Debug)]
pub(crate) struct PingClock {
    origin: Instant,
    /// The random number that `origin` maps to, so that replies to an earlier run of the daemon are invalid.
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

    /// Returns when a ping was sent, or `None` if this clock can't have issued the number.
    pub(crate) fn sent_at(&self, number: PingNumber, now: Instant) -> Option<Instant> {
        let elapsed = Duration::from_nanos(number.0.wrapping_sub(self.offset));
        self.origin.checked_add(elapsed).filter(|sent_at| *sent_at <= now)
    }
}
