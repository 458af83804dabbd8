//! Reads the clocks, and builds the runtime that drives the timers. All other code in the engine and the
//! daemon gets the time from here.

use std::{
    io,
    time::{Instant, SystemTime},
};

use cluster_core::Now;
use tokio::runtime::{Builder, Runtime};

/// Reads both the monotonic clock and the wall clock.
#[expect(clippy::disallowed_methods, reason = "all other code gets the time from this function")]
#[must_use]
pub fn now() -> Now {
    Now { instant: Instant::now(), wall: SystemTime::now() }
}

/// Creates a runtime, with timers and I/O, that runs its tasks on the calling thread.
///
/// # Errors
///
/// Fails if the process has run out of file descriptors.
pub fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Waits until a deadline, or forever if there is none.
pub async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}
