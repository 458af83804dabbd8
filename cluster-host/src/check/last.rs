//! The final health check, which decides whether a node stays a member while its daemon is stopped.

use std::time::Duration;

use tokio::time::{interval, sleep, timeout};

use super::{
    failure::FailureKind,
    probe::Probe,
    streak::{RETRY_INTERVAL, Streak},
};

/// The delay before the first attempt. An application that is signaled together with the daemon needs a moment to close
/// its port.
const DELAY: Duration = Duration::from_millis(200);
/// Caps the attempts, so that a long `timeout` doesn't hold up the shutdown. It's just over two seconds, so that a frozen
/// application still fails with the default options.
const TIME_MAX: Duration = Duration::from_millis(2_100);
/// How many attempts fit in that time. Failing them all counts whatever `failure_threshold` is, or a container with a high
/// one would remain a member after it has stopped.
const ATTEMPTS_MAX: u32 = 10;

/// Returns whether the node may stay. `earlier` has the failures of the regular checks.
pub(super) async fn passes(probe: Probe, earlier: Streak) -> bool {
    sleep(DELAY).await;
    let result = timeout(TIME_MAX, repeat(probe, earlier)).await.ok().flatten();
    // Without a new result, the earlier one stands.
    result.unwrap_or_else(|| !earlier.is_failing())
}

/// Checks until there is a result. Returns `None` if the daemon lacks the resources for that.
async fn repeat(mut probe: Probe, mut streak: Streak) -> Option<bool> {
    let mut ticks = interval(RETRY_INTERVAL);

    for _ in 0..ATTEMPTS_MAX {
        ticks.tick().await;
        match probe.attempt().await.failure_kind() {
            None => return Some(true),
            Some(FailureKind::Shortage) => return None,
            Some(kind) => streak.add_failure(kind),
        }
        if streak.is_failing() {
            break;
        }
    }
    Some(false)
}
