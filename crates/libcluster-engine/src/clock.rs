//! Reads the clocks, and builds the runtime that drives the timers. All other code in the engine and the
//! daemon gets the time from here.

use std::{
    io,
    time::{Instant, SystemTime},
};

use cluster_core::Now;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

/// The runtime whose timers a stream uses.
#[derive(Debug, Clone)]
pub enum Timer {
    /// The one that polls the stream. A server's many streams then cost the controller's thread nothing.
    Ambient,
    /// Another one, so that the stream can be polled outside tokio.
    On(Handle),
}

impl Timer {
    /// Like [`sleep_until`]. If the other runtime has shut down, this waits forever.
    pub(crate) async fn sleep_until(&self, deadline: Option<Instant>) {
        let (Self::On(runtime), Some(_)) = (self, deadline) else { return sleep_until(deadline).await };

        // A timer panics once its runtime is gone, whereas a task is just cancelled. The set aborts it if we're dropped.
        let mut task = JoinSet::new();
        task.spawn_on(sleep_until(deadline), runtime);
        if !matches!(task.join_next().await, Some(Ok(()))) {
            std::future::pending::<()>().await;
        }
    }
}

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
