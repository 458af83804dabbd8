//! Reads the clocks. All other code in `cluster-host` gets the time from here.

use std::time::{Instant, SystemTime};

use cluster_core::Now;

/// Reads both the monotonic clock and the wall clock.
#[expect(clippy::disallowed_methods, reason = "all other code gets the time from this function")]
#[must_use]
pub(crate) fn now() -> Now {
    Now { instant: Instant::now(), wall: SystemTime::now() }
}

/// Waits until a deadline, or forever if there is none.
pub(crate) async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}
