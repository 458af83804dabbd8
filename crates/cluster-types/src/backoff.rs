//! Exponential backoff with jitter.

use std::time::Duration;

/// Exponential backoff between attempts.
///
/// The wait doubles with each failure, from `first` to `cap`. Half of it is random, so that nodes that failed
/// together do not retry together. This is *equal jitter* in Marc Brooker's [Exponential Backoff And
/// Jitter](https://aws.amazon.com/blogs/architecture/exponential-backoff-and-jitter/).
///
/// ```
/// use std::time::Duration;
///
/// use cluster_types::Backoff;
///
/// let backoff = Backoff::default();
/// assert_eq!(backoff.wait(1, 1.0), Duration::from_millis(500));
/// assert_eq!(backoff.wait(3, 0.0), Duration::from_secs(1));
/// assert_eq!(backoff.wait(1_000, 1.0), Duration::from_secs(30));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// Longest wait after the first failure. Lower it to recover from a one-off fault sooner.
    pub first: Duration,
    /// Longest wait of all. Lower it to recover from a long outage sooner, at the cost of more attempts.
    pub cap: Duration,
}

impl Backoff {
    /// The default for connection attempts. A source such as DNS doesn't tell us when a node is reachable again, so the
    /// cap decides how fast a cluster heals. libcluster retries every 5 s.
    pub const CONNECT: Self = Self { first: Duration::from_millis(500), cap: Duration::from_secs(2) };

    /// Returns the wait after `failures` consecutive failures. `random` is a number from 0 to 1.
    #[must_use]
    pub fn wait(&self, failures: u32, random: f64) -> Duration {
        let doublings = failures.saturating_sub(1).min(32);
        let whole = self.first.saturating_mul(1_u32.checked_shl(doublings).unwrap_or(u32::MAX)).min(self.cap);
        let half = whole / 2;
        half + half.mul_f64(random.clamp(0.0, 1.0))
    }
}

impl Default for Backoff {
    /// Waits from 0.5 s to 30 s.
    fn default() -> Self {
        Self { first: Duration::from_millis(500), cap: Duration::from_secs(30) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_cap() {
        let backoff = Backoff::default();
        let waits = |random| [1, 2, 3, 7, 1_000].map(|failures| backoff.wait(failures, random).as_millis());
        assert_eq!(waits(0.0), [250, 500, 1_000, 15_000, 15_000]);
        assert_eq!(waits(1.0), [500, 1_000, 2_000, 30_000, 30_000]);
    }
}
