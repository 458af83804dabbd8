//! A fake clock for tests. Time only passes while the test is waiting, and then jumps straight to the next timer.
//!
//! The instance runs on its own thread, in a runtime whose clock is paused. That thread blocks whenever the
//! test isn't waiting.
//!
//! The thread that starts the instance sets its clock, which keeps the clock out of the ABI.

use std::{
    cell::RefCell,
    pin::pin,
    sync::{
        Arc, Mutex, OnceLock,
        mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    },
    time::Duration,
};

use tokio::{
    runtime::Runtime,
    sync::Notify,
    task::LocalSet,
    time::{Instant, sleep_until},
};

use crate::interface::mutex::lock;

thread_local! {
    /// The clock for the next instance that this thread starts.
    static NEXT: RefCell<Option<Arc<FakeClock>>> = const { RefCell::new(None) };
}

/// The instance's side of a fake clock.
#[derive(Debug)]
pub(crate) struct FakeClock {
    /// When the clock started. Set once the runtime exists.
    begin: OnceLock<Instant>,
    elapsed: Mutex<Duration>,
    /// The instance's thread receives its turns here.
    turns: Mutex<Option<Receiver<Turn>>>,
    /// Notified when the instance reports something that the test may be waiting for.
    activity: Notify,
}

/// The test's side of a fake clock. Dropping it shuts the instance down.
#[derive(Debug)]
pub(crate) struct ClockControl {
    clock: Arc<FakeClock>,
    turns: Sender<Turn>,
}

/// Permission for the instance to run until it reports something or reaches `until`.
#[derive(Debug)]
struct Turn {
    until: Instant,
    over: Sender<()>,
}

/// The result of [`ClockControl::advance`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AdvanceResult {
    /// The instance reported something, or the time has passed.
    Passed,
    /// The instance has exited.
    Ended,
    /// The instance's thread is blocked.
    Stuck,
}

impl ClockControl {
    pub(crate) fn new() -> Self {
        let (turns, received) = channel();
        let clock = FakeClock {
            begin: OnceLock::new(),
            elapsed: Mutex::default(),
            turns: Mutex::new(Some(received)),
            activity: Notify::new(),
        };
        Self { clock: Arc::new(clock), turns }
    }

    pub(crate) fn clock(&self) -> Arc<FakeClock> {
        Arc::clone(&self.clock)
    }

    /// Calls `start`, offering this clock to the instance that it starts. Also returns whether the clock was taken.
    pub(crate) fn start_instance<T>(&self, start: impl FnOnce() -> T) -> (T, bool) {
        NEXT.set(Some(self.clock()));
        let started = start();
        (started, NEXT.take().is_none())
    }

    pub(crate) fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Returns how much fake time has passed.
    pub(crate) fn elapsed(&self) -> Duration {
        *lock(&self.clock.elapsed)
    }

    /// Runs the instance until it reports something or the clock reaches `until`. If that takes longer than `timeout`
    /// in real time, the instance counts as stuck.
    pub(crate) fn advance(&self, until: Instant, timeout: Duration) -> AdvanceResult {
        let (over, is_over) = channel();
        if self.turns.send(Turn { until, over }).is_err() {
            return AdvanceResult::Ended;
        }
        match is_over.recv_timeout(timeout) {
            Ok(()) => AdvanceResult::Passed,
            Err(RecvTimeoutError::Disconnected) => AdvanceResult::Ended,
            Err(RecvTimeoutError::Timeout) => AdvanceResult::Stuck,
        }
    }
}

impl FakeClock {
    pub(super) fn of_this_start() -> Option<Arc<Self>> {
        NEXT.take()
    }

    /// Returns the fake time, first waiting for the clock to start if necessary.
    pub(super) fn now(&self) -> Instant {
        *self.begin.wait() + *lock(&self.elapsed)
    }

    /// Starts the clock.
    pub(super) fn begin(&self) {
        self.begin.get_or_init(Instant::now);
    }

    /// Ends the current step, so that the test can check the report.
    pub(crate) fn notify(&self) {
        self.activity.notify_one();
    }

    /// Runs the instance one step at a time. Called on the instance's thread.
    pub(super) fn run<T>(
        &self,
        runtime: &Runtime,
        tasks: &LocalSet,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let turns = lock(&self.turns).take()?;
        let mut work = pin!(work);
        for turn in turns {
            let ended = runtime.block_on(tasks.run_until(async {
                let _read_at_the_end = Reading(self);
                tokio::select! {
                    biased;
                    ended = &mut work => Some(ended),
                    () = self.activity.notified() => None,
                    () = sleep_until(turn.until) => None,
                }
            }));
            if ended.is_some() {
                return ended;
            }
            turn.over.send(()).unwrap_or_default();
        }
        None
    }
}

/// Updates the elapsed time at the end of a step, even after a panic.
struct Reading<'a>(&'a FakeClock);

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        *lock(&self.0.elapsed) = self.0.begin.get().map(Instant::elapsed).unwrap_or_default();
    }
}
