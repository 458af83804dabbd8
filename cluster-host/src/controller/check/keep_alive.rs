//! Keeps the connection of the last check open, because the kernel closes it when the application crashes.
//!
//! Each check still opens a new connection, which shows that the application accepts clients. An open connection
//! blocks a server that serves one client at a time. So it stays open only if the server has answered a second
//! one meanwhile. Otherwise, the next trial follows after a pause that grows to an hour.

use std::{pin::pin, time::Duration};

use futures_util::FutureExt as _;
use tokio::time::{Instant, error::Elapsed, sleep, timeout};

use super::http::{HttpCheck, IdleConnection};

/// Time that a check may take beyond twice its last duration, before the open connection is closed.
const DELAY_MAX: Duration = Duration::from_millis(50);
/// Wait after the end of the connection. The kernel may close the listening socket of a process a moment later.
const CLOSING_DELAY: Duration = Duration::from_millis(10);
/// First pause. An application that has just started may only be slow, so by default the next check repeats the trial.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_hours(1);
const PAUSE_FACTOR: u32 = 4;

pub(super) struct KeepAlive {
    http: HttpCheck,
    timeout: Duration,
    connection: Option<IdleConnection>,
    state: State,
    /// Pause after the next failed trial.
    pause: Duration,
    /// Duration of the last check.
    duration: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// One refused connection does not count, so an early check would have no use.
    Off,
    /// From this time, a connection is kept for a trial. Its success leads to `Harmless`.
    Untested(Instant),
    /// The server answers while a connection is open. A slow or failed check leads to `Untested`.
    Harmless,
}

impl KeepAlive {
    pub(super) fn new(http: HttpCheck, timeout: Duration, is_enabled: bool) -> Self {
        let state = if is_enabled { State::Untested(Instant::now()) } else { State::Off };
        Self { http, timeout, connection: None, state, pause: PAUSE_MIN, duration: Duration::ZERO }
    }

    /// Runs the check. The time for which the previous connection may have blocked it is not part of its time-out.
    pub(super) async fn check(&mut self) -> Result<anyhow::Result<()>, Elapsed> {
        let keeps = match self.state {
            State::Off => false,
            State::Untested(from) => from <= Instant::now(),
            State::Harmless => true,
        };
        let mut request = pin!(self.http.get(keeps));
        let mut started = Instant::now();
        let (mut early, mut is_harmless) = (None, None);
        if let Some(mut previous) = self.connection.take() {
            early = timeout(self.timeout.min(2 * self.duration + DELAY_MAX), &mut request).await.ok();
            is_harmless = Some(matches!(early, Some(Ok(_))) && previous.closed().now_or_never().is_none());
        }
        let result = if let Some(result) = early {
            Ok(result)
        } else {
            started = Instant::now();
            timeout(self.timeout, request).await
        };
        self.duration = started.elapsed();
        match is_harmless {
            Some(true) => (self.state, self.pause) = (State::Harmless, PAUSE_MIN),
            Some(false) => {
                self.state = State::Untested(Instant::now() + self.pause);
                self.pause = PAUSE_MAX.min(self.pause * PAUSE_FACTOR);
            }
            None => {}
        }
        Ok(result?
            .map(|connection| self.connection = if is_harmless == Some(false) { None } else { connection }))
    }

    /// Runs the trial immediately, if the last check has kept a connection for it. Its failure does not count.
    pub(super) async fn verify(&mut self) {
        if self.connection.is_some() && self.state != State::Harmless {
            drop(self.check().await);
        }
    }

    /// Forgets the trials, because the application has ended.
    pub(super) fn reset(&mut self) {
        if self.state != State::Off {
            (self.state, self.pause) = (State::Untested(Instant::now()), PAUSE_MIN);
        }
    }

    /// Waits until the server closes the connection. Returns `None` if there is none. It is cancel safe.
    pub(super) async fn closed(&mut self) -> Option<()> {
        self.connection.as_mut()?.closed().await;
        self.connection = None;
        sleep(CLOSING_DELAY).await;
        Some(())
    }
}
