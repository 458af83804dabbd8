//! An instance's clock: the system clock, or a fake one in tests.

#[cfg(feature = "testing")]
mod fake;

use std::{io, time::Duration};

use tokio::{
    runtime::{Builder, Runtime},
    task::LocalSet,
    time::Instant,
};

#[cfg(feature = "testing")]
pub(crate) use self::fake::{AdvanceResult, ClockControl, FakeClock};

/// How far away to put a deadline that would otherwise overflow.
const FAR: Duration = Duration::from_secs(86_400 * 365);

/// An instance's clock, shared with the threads that call into it.
#[derive(Debug, Clone)]
pub(crate) enum Clock {
    System,
    #[cfg(feature = "testing")]
    Fake(std::sync::Arc<FakeClock>),
}

impl Clock {
    /// Returns the clock for an instance that this thread starts.
    pub(crate) fn of_this_start() -> Self {
        #[cfg(feature = "testing")]
        if let Some(clock) = FakeClock::of_this_start() {
            return Self::Fake(clock);
        }
        Self::System
    }

    /// Returns the instant that is `within` from now.
    pub(crate) fn deadline(&self, within: Duration) -> Instant {
        let now = match self {
            Self::System => Instant::now(),
            #[cfg(feature = "testing")]
            Self::Fake(clock) => clock.now(),
        };
        now.checked_add(within).unwrap_or_else(|| now + FAR)
    }

    /// Creates a runtime that uses this clock.
    pub(crate) fn runtime(&self) -> io::Result<Runtime> {
        match self {
            Self::System => Builder::new_current_thread().enable_all().build(),
            #[cfg(feature = "testing")]
            Self::Fake(clock) => {
                let runtime = Builder::new_current_thread().enable_all().start_paused(true).build();
                let entered = runtime.as_ref().map(Runtime::enter);
                clock.begin();
                drop(entered);
                runtime
            }
        }
    }

    /// Runs an instance to completion. Returns `None` if the test finishes first.
    pub(crate) fn run<T>(
        &self,
        runtime: &Runtime,
        tasks: &LocalSet,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match self {
            Self::System => Some(runtime.block_on(tasks.run_until(work))),
            #[cfg(feature = "testing")]
            Self::Fake(clock) => clock.run(runtime, tasks, work),
        }
    }
}
