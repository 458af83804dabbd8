//! Keeps a paused clock from advancing during a request.

use std::sync::mpsc::{Sender, channel};

use tokio::task::spawn_blocking;

/// Stops a paused clock until this value is dropped. Otherwise, when all tasks wait for the server, tokio
/// advances the clock to the next timer, which is the timeout of the request.
#[derive(Debug)]
pub(super) struct PausedClock {
    _until_dropped: Sender<()>,
}

impl PausedClock {
    /// Stops the clock. Tokio does not advance it while a blocking task runs.
    pub(super) fn hold() -> Self {
        let (_until_dropped, dropped) = channel();
        drop(spawn_blocking(move || dropped.recv().unwrap_or_default()));
        Self { _until_dropped }
    }
}
