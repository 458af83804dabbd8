//! The jitter between lookups.

use std::time::Duration;

/// Returns `interval` with 10% jitter, so that nodes don't all poll at once.
///
/// The SDK already does this for every `Discover`. Call it from `Discover::next_delay` to retry without backoff, or
/// from a `Strategy` that falls back to polling when it can't watch its source.
///
/// ```
/// let delay = cluster_sdk::poll_delay(std::time::Duration::from_secs(10));
/// assert!((9_000..=11_000).contains(&delay.as_millis()));
/// ```
#[must_use]
pub fn poll_delay(interval: Duration) -> Duration {
    interval.mul_f64(0.9 + 0.2 * fastrand::f64())
}
