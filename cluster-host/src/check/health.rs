//! Decides what a health check's attempts mean, and when the next one is due. It does no I/O.

use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use cluster_loader::connectors::SHORTAGE_HELP;
use libcluster_engine::{Application, CheckEvent, CheckResult};
use tracing::{info, warn};

use super::{
    failure::{Attempt, AttemptFailure, FailureKind},
    restarts::RestartWatch,
    schedule::Schedule,
    streak::{RETRY_INTERVAL, Streak},
};
use crate::config::CheckConfig;

/// The shortest time between two changes of the failure reason. Each change causes an event on every node,
/// and a command may print something different each time.
const REASON_INTERVAL: Duration = Duration::from_secs(10);
/// The first delay before we ask again whether an application has started. At boot, the daemon starts before it, and its
/// check's interval may be minutes.
const START_BACKOFF_MIN: Duration = Duration::from_secs(1);

/// One health check's state.
#[derive(Debug)]
pub(super) struct Health {
    is_command: bool,
    streak: Streak,
    schedule: Schedule,
    restarts: RestartWatch,
    /// The next delay, while we're waiting for the application to start: until its first pass, and after a refusal.
    start_backoff: Option<Duration>,
    /// The last result that the engine was given, and when.
    reported: Option<(CheckResult, Instant)>,
    /// Whether the daemon lacked the resources for the last attempt.
    is_skipped: bool,
    events: VecDeque<CheckEvent>,
}

/// Why an attempt was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    Regular,
    /// The application has closed the idle connection, and so may have crashed.
    Extra,
}

impl Health {
    pub(super) fn new(config: &CheckConfig, application: Application, schedule: Schedule) -> Self {
        Self {
            is_command: config.exec.is_some(),
            streak: Streak::new(config, application.has_passed),
            schedule,
            restarts: RestartWatch::new(application),
            start_backoff: Some(START_BACKOFF_MIN),
            reported: None,
            is_skipped: false,
            events: VecDeque::new(),
        }
    }

    /// Begins an attempt. Returns whether the drain has changed since the last one.
    pub(super) fn handle_application(&mut self, application: &Application) -> bool {
        self.restarts.handle_application(application)
    }

    /// Whether the application's sockets have to be scanned before each attempt.
    pub(super) fn is_draining(&self) -> bool {
        self.restarts.is_draining()
    }

    /// Whether they have to be scanned after this one, to tell a sick application from one that has exited.
    pub(super) fn needs_sockets_for(&self, attempt: &Attempt) -> bool {
        self.is_command && attempt.result.is_err() && !self.is_draining()
    }

    pub(super) fn handle_sockets(&mut self, found: BTreeSet<u64>) {
        self.restarts.handle_sockets(found, &mut self.events);
    }

    pub(super) fn handle_attempt(&mut self, Attempt { began, result }: Attempt, occasion: Occasion) {
        let shortage = result.as_ref().err().filter(|failure| failure.kind == FailureKind::Shortage);
        self.note_shortage(shortage);

        let retry = match &result {
            Ok(()) => {
                self.handle_pass(occasion, began);
                None
            }
            Err(_) if self.is_skipped => self.next_backoff(),
            Err(failure) => {
                self.handle_failure(failure, occasion, began);
                self.retry_delay()
            }
        };

        // An extra attempt that coincides with a regular one doesn't replace it.
        if occasion == Occasion::Regular || self.streak.is_failing() {
            self.schedule.plan(began, retry);
        }
    }

    /// Returns when the next attempt is due.
    pub(super) fn poll_timeout(&self) -> Instant {
        self.schedule.due()
    }

    pub(super) fn poll_event(&mut self) -> Option<CheckEvent> {
        self.events.pop_front()
    }

    pub(super) fn streak(&self) -> Streak {
        self.streak
    }

    fn handle_pass(&mut self, occasion: Occasion, now: Instant) {
        self.start_backoff = None;
        self.restarts.handle_pass(&mut self.events);
        // Otherwise, a server that closes idle connections would reach `success_threshold` in half the time.
        if occasion == Occasion::Regular || !self.streak.is_failing() {
            self.streak.add_pass();
        }
        if !self.streak.is_failing() {
            self.report(Ok(()), now);
        }
    }

    fn handle_failure(&mut self, failure: &AttemptFailure, occasion: Occasion, now: Instant) {
        // A server that is replacing its workers may fail for a moment, so an extra check only counts if it's conclusive.
        if occasion == Occasion::Regular || self.streak.is_final(failure.kind) {
            self.streak.add_failure(failure.kind);
        }

        // Only a refusal or a failing command suggests that the process is gone. A timeout or an error status says nothing
        // about restarts.
        if failure.kind == FailureKind::Refused {
            self.restarts.handle_refusal(&mut self.events);
            self.start_backoff.get_or_insert(START_BACKOFF_MIN);
        } else if self.is_command && self.streak.is_failing() {
            self.restarts.handle_failing_command(&mut self.events);
        }

        if self.streak.is_failing() {
            self.report(Err(failure.explain()), now);
        }
    }

    /// Returns how soon to repeat a failed attempt, unless that can wait for the interval.
    fn retry_delay(&mut self) -> Option<Duration> {
        if self.streak.is_failing() {
            return self.next_backoff();
        }
        // The result from before this check started stands until it has its own, so that mustn't take whole intervals.
        self.reported.is_none().then_some(RETRY_INTERVAL)
    }

    fn next_backoff(&mut self) -> Option<Duration> {
        let delay = self.start_backoff?;
        // Beyond the interval, the delay makes no difference, but must not overflow.
        self.start_backoff = Some(delay.saturating_mul(2).min(self.schedule.interval()));
        Some(delay)
    }

    /// Reports a flip between passing and failing at once. A new reason for the same failure is rate-limited.
    fn report(&mut self, result: CheckResult, now: Instant) {
        let is_change = self.reported.as_ref().is_none_or(|(last, at)| {
            last.is_ok() != result.is_ok() || (*last != result && now >= *at + REASON_INTERVAL)
        });
        if is_change {
            self.events.push_back(CheckEvent::Result(result.clone()));
            self.reported = Some((result, now));
        }
    }

    fn note_shortage(&mut self, shortage: Option<&AttemptFailure>) {
        let was_skipped = std::mem::replace(&mut self.is_skipped, shortage.is_some());
        match shortage {
            Some(error) if !was_skipped => {
                warn!(err = %error, help = SHORTAGE_HELP, "cannot run the check; its last result stands");
            }
            None if was_skipped => info!("check runs again"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
