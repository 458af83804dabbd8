//! Keeps a paused clock from advancing during a request.

use std::sync::mpsc::{Sender, channel};

use tokio::task::spawn_blocking;

/// Holds a paused clock still until dropped. Otherwise, as soon as every task is waiting for the server, tokio would
/// jump to the next timer, which is the request's timeout.
#[derive(Debug)]
pub(super) struct PausedClock {
    _until_dropped: Sender<()>,
}

impl PausedClock {
    /// Holds the clock by spawning a blocking task, since tokio won't advance it while one is running.
    pub(super) fn hold() -> Self {
        let (_until_dropped, dropped) = channel();
        drop(spawn_blocking(move || dropped.recv().unwrap_or_default()));
        Self { _until_dropped }
    }
}
