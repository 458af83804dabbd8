//! Waits for a lock, a socket or a port that the previous daemon may still hold for a moment.
//!
//! If the daemon is killed while it starts a command, the new process has copies of its file descriptors
//! until it runs the command. Until then, the lock or the port is still in use.

use std::time::Duration;

use crate::clock;

/// Time after which the last error is returned.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Time between two attempts.
const INTERVAL: Duration = Duration::from_millis(20);

/// Repeats an attempt while it fails because another process holds the resource, for at most [`WAIT_MAX`].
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
