//! Lets only a few commands compute at a time.
//!
//! Commands that all start at once, as they do when the daemon starts, would share the cores until they all time out. So
//! each waits for a *turn*, and its timeout only begins with that. A turn ends as soon as the command waits for something,
//! so one that hangs doesn't hold up the others.

use std::{convert::Infallible, future::pending, num::NonZeroUsize, thread, time::Duration};

use cluster_sdk::process::ProcessWatch;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::sleep,
};

use crate::platform;

/// Even on one core, a quick command can then overtake a slow one.
const TURNS_MIN: usize = 2;
/// How often we look whether a command is still computing. Turns are measured in looks, so they stretch when the daemon is
/// short of CPU time, as its commands then are.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// How many looks a command has to start, before we assume that its file system hangs.
const LOOKS_TO_START: u32 = 10;
/// The longest turn, which is for a command that spins and has a long timeout.
const LOOKS_MAX: u32 = 200;

/// The two queues in which commands wait.
#[derive(Debug)]
pub(super) struct Turns {
    regular: Semaphore,
    overdue: Semaphore,
}

/// Which queue a command waits in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    Regular,
    /// For those whose last run has timed out. They may be spinning, so they only delay each other.
    Overdue,
}

/// The right to run a command.
#[derive(Debug)]
pub(super) struct Turn<'a>(Option<SemaphorePermit<'a>>);

impl Turns {
    /// Allows one command for each core that the daemon may use.
    pub(super) fn new() -> Self {
        let turns = thread::available_parallelism().map_or(1, NonZeroUsize::get).max(TURNS_MIN);
        Self { regular: Semaphore::new(turns), overdue: Semaphore::new(turns) }
    }

    /// Waits for a turn, in the order of arrival.
    pub(super) async fn take(&self, queue: Queue) -> Turn<'_> {
        let semaphore = match queue {
            Queue::Regular => &self.regular,
            Queue::Overdue => &self.overdue,
        };
        // The semaphores are never closed.
        Turn(semaphore.acquire().await.ok())
    }
}

impl Turn<'_> {
    /// Keeps the turn while the process computes. Dropping the future ends it too.
    pub(super) async fn hold(self, process: &ProcessWatch) -> Infallible {
        for look in 1..=LOOKS_MAX {
            sleep(LOOK_INTERVAL).await;
            if !process.id().map_or(look < LOOKS_TO_START, platform::is_computing) {
                break;
            }
        }
        drop(self.0);
        pending().await
    }
}
