//! A check's timeout, which only the application can use up.

use std::{pin::pin, time::Duration};

use cluster_sdk::ConfigDuration;
use tokio::time::{Instant, timeout, timeout_at};

use super::failure::{AttemptFailure, FailureKind};

/// A health check's timeout passes in this many steps. However long the daemon is paused or starved, that only uses up one,
/// and the request gets to move on after each.
const STEPS: u32 = 10;

/// What a check asks. A former primary must not get writes, so a role gets no benefit of the doubt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Question {
    /// Whether the application is healthy.
    Health,
    /// Whether this very instance has a role.
    Role,
}

/// The time that the application has for an answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeLimit {
    pub(super) timeout: ConfigDuration,
    pub(super) question: Question,
}

impl TimeLimit {
    /// Runs `work`, unless that takes too long.
    pub(super) async fn run<T>(
        self,
        work: impl Future<Output = Result<T, AttemptFailure>>,
    ) -> Result<T, AttemptFailure> {
        let result = match self.question {
            Question::Health => within_running_time(self.timeout.get(), work).await,
            Question::Role => within_real_time(self.timeout.get(), work).await,
        };
        result.unwrap_or_else(|| {
            Err(AttemptFailure::new(FailureKind::Timeout, format_args!("no answer within {}", self.timeout)))
        })
    }
}

async fn within_running_time<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    let step = limit / STEPS;
    let mut work = pin!(work);
    let mut deadline = Instant::now();
    for _ in 0..STEPS {
        // A timer is always a little late, and that mustn't add up.
        deadline = (deadline + step).max(Instant::now() + step / 2);
        if let Ok(result) = timeout_at(deadline, &mut work).await {
            return Some(result);
        }
    }
    None
}

async fn within_real_time<T, E>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Option<Result<T, E>> {
    let began = Instant::now();
    let result = timeout(limit, work).await.ok()?;
    // After a pause, tokio still returns an answer that has been waiting, but that may no longer be true.
    (result.is_err() || began.elapsed() <= limit).then_some(result)
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    fn limit(question: Question) -> TimeLimit {
        TimeLimit { timeout: ConfigDuration::from_secs(1), question }
    }

    /// An application that answers each of three steps within 10 ms, while the daemon is paused for 5 s in each.
    async fn answer_a_paused_daemon() -> Result<(), AttemptFailure> {
        for _ in 0..3 {
            advance(Duration::from_secs(5)).await;
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn the_daemons_pauses_only_count_for_a_role() {
        assert_eq!(limit(Question::Health).run(answer_a_paused_daemon()).await, Ok(()));
        let failure = limit(Question::Role).run(answer_a_paused_daemon()).await.unwrap_err();
        assert_eq!(failure.kind, FailureKind::Timeout);
    }

    #[tokio::test(start_paused = true)]
    async fn a_role_ignores_a_pass_that_has_waited_through_a_pause() {
        let answer = async {
            advance(Duration::from_secs(5)).await;
            Ok(())
        };
        assert_eq!(limit(Question::Role).run(answer).await.unwrap_err().kind, FailureKind::Timeout);
    }

    #[tokio::test(start_paused = true)]
    async fn an_application_that_hangs_fails_after_its_timeout() {
        let began = Instant::now();
        let failure = limit(Question::Health).run(std::future::pending::<Result<(), _>>()).await.unwrap_err();
        assert_eq!(
            (failure.to_string().as_str(), began.elapsed().as_millis()),
            ("no answer within 1s", 1_000)
        );
    }
}
