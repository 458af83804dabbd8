//! Keeps a paused clock from advancing during a request.

use std::sync::mpsc::{Sender, channel};

use tokio::task::spawn_blocking;

/// Keeps a paused clock still until the result is dropped. Otherwise, as soon as every task is waiting for the server,
/// tokio would jump to the next timer, which is the request's timeout.
pub(super) fn keep_still() -> Sender<()> {
    let (guard, dropped) = channel();
    // tokio won't advance the clock while a blocking task is running.
    drop(spawn_blocking(move || dropped.recv().unwrap_or_default()));
    guard
}
