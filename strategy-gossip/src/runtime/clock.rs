//! The only place where gossip reads the time.

use std::time::SystemTime;

use cluster_sdk::Now;

/// Reads the clocks.
#[expect(clippy::disallowed_methods, reason = "this is where a topology reads the clock")]
pub(crate) fn now() -> Now {
    Now { instant: tokio::time::Instant::now().into_std(), wall: SystemTime::now() }
}
