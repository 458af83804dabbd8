//! Waits for a lock, a socket or a port that the previous daemon may still hold for a moment.
//!
//! If the daemon is killed while spawning a command, the child holds copies of its file descriptors until it calls
//! `exec`. Until then, the lock or port is still in use.

use std::time::Duration;

use crate::clock;

/// How long to retry before returning the last error.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The delay between attempts.
const INTERVAL: Duration = Duration::from_millis(20);

/// Retries for up to [`WAIT_MAX`] while another process holds the resource.
pub(crate) fn retry_while_busy<T, E>(
    mut attempt: impl FnMut() -> Result<T, E>,
    is_busy: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let until = clock::now().instant + WAIT_MAX;
    loop {
        match attempt() {
            Err(error) if is_busy(&error) && clock::now().instant < until => {
                std::thread::park_timeout(INTERVAL);
            }
            result => return result,
        }
    }
}
