//! Decides whether and when to restart an instance that has exited. The restart types are the same as for
//! Erlang supervisors.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use cluster_core::{Backoff, Reason};

/// When to restart a strategy that has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// Always.
    Permanent,
    /// Only after a failure.
    Transient,
    /// Never.
    Temporary,
}

/// The rules for restarting one instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestartPolicy {
    /// Which exits lead to a restart.
    pub restart: Restart,
    /// How many restarts are allowed within `max_seconds` before we give up.
    pub max_restarts: u32,
    /// The window in which restarts are counted.
    pub max_seconds: Duration,
    /// Delay before each restart.
    pub backoff: Backoff,
}

impl RestartPolicy {
    /// Never gives up, and waits from 2 s to 30 s. Connectors always have this policy.
    pub const ALWAYS: Self = Self {
        restart: Restart::Permanent,
        max_restarts: u32::MAX,
        max_seconds: Duration::from_secs(1),
        backoff: Backoff { first: Duration::from_secs(2), cap: Duration::from_secs(30) },
    };
}

/// Why an instance exited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ExitReason {
    /// The instance returned without an error.
    Finished,
    /// An error, or a failed start.
    Failed(Reason),
    /// A panic, or a plugin process that refused to start the instance, died or had to be killed.
    BrokeDown(Reason),
}

impl ExitReason {
    /// Returns the reason to show.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Finished => "the plugin ended".into(),
            Self::Failed(reason) | Self::BrokeDown(reason) => reason.clone(),
        }
    }
}

/// What happens after an exit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RestartDecision {
    /// The instance is restarted at this time.
    RestartAt(Instant),
    /// The instance has finished, and is not restarted.
    Done,
    /// We have given up on the instance, for this reason.
    GiveUp(Reason),
}

/// Counts the restarts of one instance.
#[derive(Debug)]
pub(crate) struct RestartTracker {
    /// A reload may change this. Earlier restarts still count.
    pub(crate) policy: RestartPolicy,
    started: Instant,
    /// Exits since the last long run. They determine the backoff.
    failures: u32,
    /// When the restarts within `max_seconds` happened.
    recent: VecDeque<Instant>,
    /// Restarts since the instance was added, or was last replaced by a reload.
    pub(crate) count: u32,
}

impl RestartTracker {
    /// Tracks an instance that starts now.
    #[must_use]
    pub(crate) fn new(policy: RestartPolicy, now: Instant) -> Self {
        Self { policy, started: now, failures: 0, recent: VecDeque::new(), count: 0 }
    }

    /// Records a start.
    pub(crate) fn started(&mut self, now: Instant) {
        self.started = now;
    }

    /// Records an exit and decides what follows. `random` is between 0 and 1, for the jitter.
    pub(crate) fn on_exit(&mut self, exit: &ExitReason, now: Instant, random: f64) -> RestartDecision {
        let RestartPolicy { restart, max_restarts, max_seconds, backoff } = self.policy;
        match (restart, exit) {
            (Restart::Permanent, _)
            | (Restart::Transient, ExitReason::Failed(_) | ExitReason::BrokeDown(_)) => {}
            (Restart::Transient | Restart::Temporary, ExitReason::Finished) => return RestartDecision::Done,
            (Restart::Temporary, ExitReason::Failed(reason) | ExitReason::BrokeDown(reason)) => {
                return RestartDecision::GiveUp(reason.clone().map_message(|message| {
                    format!("{message} (not restarted, because of restart = \"temporary\")")
                }));
            }
        }

        // A long run resets the backoff.
        if now.saturating_duration_since(self.started) > backoff.cap.saturating_mul(2) {
            self.failures = 0;
        }
        self.failures = self.failures.saturating_add(1);

        while self.recent.front().is_some_and(|at| now.saturating_duration_since(*at) > max_seconds) {
            self.recent.pop_front();
        }
        if self.recent.len() >= usize::try_from(max_restarts).unwrap_or(usize::MAX) {
            let reason = exit.reason().map_message(|message| {
                format!(
                    "{message} (not restarted any more after {max_restarts} restarts within {} s)",
                    max_seconds.as_secs()
                )
            });
            let help = reason.help().unwrap_or("fix the cause or raise opts.max_restarts").to_owned();
            return RestartDecision::GiveUp(
                reason.with_help(format!("{help}, then run 'cluster-host reload'")),
            );
        }

        self.recent.push_back(now);
        self.count = self.count.saturating_add(1);
        RestartDecision::RestartAt(now + backoff.wait(self.failures, random))
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "one reading as the origin of virtual time")]
mod tests {
    use super::*;

    fn policy(restart: Restart) -> RestartPolicy {
        RestartPolicy {
            restart,
            max_restarts: 3,
            max_seconds: Duration::from_secs(5),
            backoff: RestartPolicy::ALWAYS.backoff,
        }
    }

    fn failed() -> ExitReason {
        ExitReason::Failed("no such host".into())
    }

    #[test]
    fn the_restart_type_decides_which_exits_lead_to_a_restart() {
        let now = Instant::now();
        let decide = |restart, exit| RestartTracker::new(policy(restart), now).on_exit(&exit, now, 1.0);
        let again = RestartDecision::RestartAt(now + Duration::from_secs(2));
        assert_eq!(decide(Restart::Permanent, ExitReason::Finished), again);
        assert_eq!(decide(Restart::Permanent, failed()), again);
        assert_eq!(decide(Restart::Transient, ExitReason::Finished), RestartDecision::Done);
        assert_eq!(decide(Restart::Transient, failed()), again);
        assert_eq!(decide(Restart::Temporary, ExitReason::Finished), RestartDecision::Done);
        assert!(matches!(decide(Restart::Temporary, failed()), RestartDecision::GiveUp(_)));
    }

    /// With the default options, a strategy that fails immediately after each start is restarted
    /// indefinitely.
    #[test]
    fn defaults_never_give_up() {
        for random in [0.0, 0.5, 1.0] {
            let mut now = Instant::now();
            let mut restarts = RestartTracker::new(policy(Restart::Permanent), now);
            for _ in 0..100 {
                let RestartDecision::RestartAt(at) = restarts.on_exit(&failed(), now, random) else {
                    panic!("gave up")
                };
                now = at;
                restarts.started(now);
            }
        }
    }

    /// The delay grows with each failure, and is short again after a long run.
    #[test]
    fn delays_restarts_and_gives_up_after_too_many() {
        let mut now = Instant::now();
        let mut restarts = RestartTracker::new(policy(Restart::Permanent), now);
        let mut delays = Vec::new();
        for _ in 0..8 {
            let RestartDecision::RestartAt(at) = restarts.on_exit(&failed(), now, 1.0) else {
                panic!("gave up")
            };
            delays.push((at - now).as_millis());
            now = at;
            restarts.started(now);
        }
        assert_eq!(delays, [2_000, 4_000, 8_000, 16_000, 30_000, 30_000, 30_000, 30_000]);
        now += Duration::from_secs(100);
        assert_eq!(
            restarts.on_exit(&failed(), now, 1.0),
            RestartDecision::RestartAt(now + Duration::from_secs(2))
        );
        restarts.on_exit(&failed(), now, 0.0);
        restarts.on_exit(&failed(), now, 0.0);
        let RestartDecision::GiveUp(reason) = restarts.on_exit(&failed(), now, 0.0) else {
            panic!("did not give up")
        };
        assert!(
            reason.message().starts_with("no such host (not restarted any more after 3 restarts within 5 s"),
            "{reason}"
        );
    }
}
