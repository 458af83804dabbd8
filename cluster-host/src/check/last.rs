//! The final health check, which decides whether a node stays a member while its daemon is stopped.

use std::time::Duration;

use tokio::time::{interval, sleep, timeout};

use super::{
    failure::AttemptFailure,
    http::{HttpCheck, Question},
    once::check_once,
    streak::{RETRY_INTERVAL, Streak},
};
use crate::config::CheckConfig;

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
pub(super) async fn passes(config: &CheckConfig, earlier: Streak) -> bool {
    sleep(DELAY).await;
    let result = timeout(TIME_MAX, repeat(config, earlier)).await.ok().flatten();
    // Without a new result, the earlier one stands.
    result.unwrap_or_else(|| !earlier.is_failing())
}

/// Checks until there is a result. Returns `None` if the daemon lacks the resources for that.
async fn repeat(config: &CheckConfig, mut streak: Streak) -> Option<bool> {
    let mut http = HttpCheck::new(config, Question::Health);
    let mut ticks = interval(RETRY_INTERVAL);

    for _ in 0..ATTEMPTS_MAX {
        ticks.tick().await;
        let failure = match timeout(config.timeout.get(), check_once(config, http.as_mut())).await {
            Ok(Ok(())) => return Some(true),
            Ok(Err(error)) => AttemptFailure::Error(error),
            Err(_elapsed) => AttemptFailure::Timeout(config.timeout),
        };
        if failure.is_shortage() {
            return None;
        }

        streak.add(&Err(failure));
        if streak.is_failing() {
            break;
        }
    }
    Some(false)
}
