//! Notices a crash immediately by keeping the last check's connection open: the kernel closes it when the
//! application dies.
//!
//! Each check still opens a new connection, to prove that the application accepts clients. An idle connection
//! would block a server that handles one client at a time, though. So we run a *trial*: we only go on keeping
//! connections if the server answers a second one while the first is open. A failed trial is repeated with a
//! backoff of up to an hour.
//!
//! A pidfd would show a crash too, but it needs the application's process namespace, which a sidecar doesn't have.

use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::{
    dial::Dialer,
    failure::AttemptFailure,
    http::{HttpCheck, IdleConnection},
    time_limit::TimeLimit,
};

/// How far a check may exceed twice its last duration before we blame the idle connection and close it.
const DELAY_MAX: Duration = Duration::from_millis(50);
/// How long to wait once the connection has closed. The kernel may close a dead process's listening socket a
/// moment later.
const CLOSING_DELAY: Duration = Duration::from_millis(10);
/// The first backoff. A freshly started application may just be slow, so by default the very next check tries
/// again.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_hours(1);
const PAUSE_FACTOR: u32 = 4;

pub(super) struct KeepAlive {
    http: HttpCheck,
    connection: Option<IdleConnection>,
    state: KeepAliveState,
    /// The backoff after the next failed trial.
    pause: Duration,
    /// How long the last check took.
    duration: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeepAliveState {
    /// Connections are never kept, because noticing a crash early wouldn't change anything.
    Off,
    /// We don't know whether an idle connection blocks the server: there has been no trial, or the last one
    /// failed. From this time on, a connection is kept for the next trial, whose success leads to `Harmless`.
    Untested(Instant),
    /// An idle connection doesn't block the server, so every check keeps one. A slow or failed check leads
    /// back to `Untested`.
    Harmless,
}

impl KeepAlive {
    pub(super) fn new(http: HttpCheck) -> Self {
        Self {
            http,
            connection: None,
            state: KeepAliveState::Off,
            pause: PAUSE_MIN,
            duration: Duration::ZERO,
        }
    }

    /// Starts to keep connections.
    pub(super) fn enable(&mut self) {
        self.state = KeepAliveState::Untested(Instant::now());
    }

    /// Runs the check. Time during which the idle connection may have blocked it doesn't count toward the timeout.
    pub(super) async fn check(&mut self, dialer: &Dialer, limit: TimeLimit) -> Result<(), AttemptFailure> {
        let keeps = match self.state {
            KeepAliveState::Off => false,
            KeepAliveState::Untested(from) => from <= Instant::now(),
            KeepAliveState::Harmless => true,
        };
        // On the heap, the request's state takes no memory between checks.
        let mut request = Box::pin(self.http.get(dialer, keeps));
        let mut started = Instant::now();

        // The trial: does the server answer promptly while the previous connection is still open?
        let mut early = None;
        let mut is_harmless = None;
        if let Some(mut previous) = self.connection.take() {
            early = timeout(limit.timeout.get().min(2 * self.duration + DELAY_MAX), &mut request).await.ok();
            is_harmless = Some(matches!(early, Some(Ok(_))) && previous.closed().now_or_never().is_none());
        }

        // The previous connection is closed by now, so a blocked request gets its full timeout.
        let result = if let Some(result) = early {
            result
        } else {
            started = Instant::now();
            limit.run(request).await
        };
        self.duration = started.elapsed();

        match is_harmless {
            Some(true) => (self.state, self.pause) = (KeepAliveState::Harmless, PAUSE_MIN),
            Some(false) => {
                self.state = KeepAliveState::Untested(Instant::now() + self.pause);
                self.pause = PAUSE_MAX.min(self.pause * PAUSE_FACTOR);
            }
            None => {}
        }

        let idle = result?;
        self.connection = if is_harmless == Some(false) { None } else { idle };
        Ok(())
    }

    /// Runs the trial right away if the last check kept a connection for it. A failure doesn't count as a
    /// failed check.
    pub(super) async fn verify(&mut self, dialer: &Dialer, limit: TimeLimit) {
        if self.connection.is_some() && self.state != KeepAliveState::Harmless {
            drop(self.check(dialer, limit).await);
        }
    }

    /// Forgets past trials, because the application has exited.
    pub(super) fn reset(&mut self) {
        if self.state != KeepAliveState::Off {
            self.state = KeepAliveState::Untested(Instant::now());
            self.pause = PAUSE_MIN;
        }
    }

    /// Waits until the server closes the idle connection. Returns `None` if there isn't one. Cancel safe.
    pub(super) async fn closed(&mut self) -> Option<()> {
        self.connection.as_mut()?.closed().await;
        self.connection = None;
        sleep(CLOSING_DELAY).await;
        Some(())
    }
}
