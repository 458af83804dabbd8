//! The thread that saves the event log, and what it says about the disk.

use std::{
    fs::File,
    io,
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

use cluster_core::EventLog;
use libcluster_engine::LogSettings;
use parking_lot::{Condvar, Mutex};
use tokio::{sync::watch, time::timeout};
use tracing::{info, warn};

use super::{
    StateHealth,
    crashes::Crashes,
    journal::{Journal, OpenJournal, Saved, Written},
    load::JournalContent,
    services_file,
};
use crate::{clock, config::ServiceSources, io::pace::Pace};

const STACK_BYTES: usize = 256 << 10;
/// A write that takes this long makes the disk slow. A start doesn't wait any longer for the mark to be cleared.
const SLOW_WRITE: Duration = Duration::from_secs(1);
/// How long the disk then counts as slow, so that the warning neither flickers nor outlives its cause.
const SLOW_PERIOD: Duration = Duration::from_secs(60);
/// A write that takes this long makes the disk failing. A command doesn't wait any longer for its change to be saved.
pub(super) const WRITE_MAX: Duration = Duration::from_secs(5);
/// How long to wait after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Controls the thread. If this is dropped before [`Saver::close`], the thread exits without marking a clean stop.
#[derive(Debug)]
pub(super) struct Saver {
    orders: Arc<SharedOrders>,
    progress: watch::Receiver<SaveProgress>,
}

/// What the thread needs once the epoch is decided.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) log: EventLog,
    pub(super) crashes: Crashes,
    /// What the file holds.
    pub(super) saved: Saved,
}

/// Tells how far the state is saved, even after the [`Saver`] is gone. The default is for a host that saves nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct SaveStatus(Option<Observer>);

#[derive(Debug, Clone)]
struct Observer {
    progress: watch::Receiver<SaveProgress>,
    orders: Arc<SharedOrders>,
}

#[derive(Debug, Default)]
struct SharedOrders {
    orders: Mutex<Orders>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Orders {
    assignment: Option<Assignment>,
    /// Set while there is something new to save.
    unsaved: Option<LogSettings>,
    /// The services' options, while they have yet to be saved.
    services: Option<ServiceSources>,
    /// The last event that a command has waited for.
    awaited_revision: u64,
    end: Option<SaverEnd>,
}

/// What the thread saves in one go.
#[derive(Debug)]
struct Job {
    log: Option<LogSettings>,
    services: Option<ServiceSources>,
    /// Whether the daemon has stopped, so that it's the last one.
    has_stopped: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SaverEnd {
    CleanStop,
    Abandoned,
}

#[derive(Debug, Default)]
struct SaveProgress {
    /// The last event that is on disk.
    revision: u64,
    /// When the write in flight began.
    writing_since: Option<Instant>,
    slow_until: Option<Instant>,
    /// Why the last write failed.
    error: Option<Arc<str>>,
}

/// The thread's side.
struct SaverThread {
    // Fields are dropped in order, so the directory is unlocked by the time that `progress` closes.
    journal: Journal,
    orders: Arc<SharedOrders>,
    progress: watch::Sender<SaveProgress>,
}

impl Saver {
    /// Starts the thread for a journal with this content. Also returns whether it had the mark of a clean stop, and that
    /// was cleared promptly.
    pub(super) fn start(journal: Journal, content: &JournalContent) -> io::Result<(Self, bool)> {
        let revision = content.snapshot.revision;
        let (sender, progress) = watch::channel(SaveProgress { revision, ..SaveProgress::default() });
        let orders = Arc::<SharedOrders>::default();
        let mut worker = SaverThread { journal, orders: Arc::clone(&orders), progress: sender };

        let length = content.epoch.map(|_| content.length);
        let (reopening, reopened) = mpsc::channel();
        thread::Builder::new().name("state".to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let file = length.and_then(|length| worker.write(|journal| journal.reopen(length)));
            let _too_late = reopening.send(file.is_some());
            worker.run(file);
        })?;

        let is_cleared = content.has_stopped && reopened.recv_timeout(SLOW_WRITE) == Ok(true);
        Ok((Self { orders, progress }, is_cleared))
    }

    /// Tells the thread what to save. It writes nothing before the first [`Saver::save`].
    pub(super) fn assign(&self, assignment: Assignment) {
        self.orders.change(|orders| orders.assignment = Some(assignment));
    }

    /// Has the thread catch up with the log.
    pub(super) fn save(&self, settings: LogSettings) {
        // If an order is already waiting, the thread is writing or pausing, and needn't wake up for each event.
        let earlier = self.orders.orders.lock().unsaved.replace(settings);
        if earlier.is_none() {
            self.orders.changed.notify_one();
        }
    }

    pub(super) fn status(&self) -> SaveStatus {
        SaveStatus(Some(Observer { progress: self.progress.clone(), orders: Arc::clone(&self.orders) }))
    }

    /// Saves the rest of a closed log, marks the clean stop, and waits for the thread to exit.
    pub(super) async fn close(mut self, settings: LogSettings) {
        self.orders.change(|orders| {
            orders.unsaved = Some(settings);
            orders.end = Some(SaverEnd::CleanStop);
        });
        while self.progress.changed().await.is_ok() {}
    }
}

impl Drop for Saver {
    fn drop(&mut self) {
        self.orders.change(|orders| orders.end = orders.end.or(Some(SaverEnd::Abandoned)));
    }
}

impl SaveStatus {
    pub(crate) fn health(&self) -> StateHealth {
        self.0.as_ref().map(|it| it.progress.borrow().health(clock::now().instant)).unwrap_or_default()
    }

    /// Has the services' last good options saved, if there is a state directory.
    pub(crate) fn save_services(&self, services: ServiceSources) {
        if let Some(Observer { orders, .. }) = &self.0 {
            orders.change(|orders| orders.services = Some(services));
        }
    }

    /// Waits briefly until an event is on disk, or returns why it isn't. Without a state directory, there is no wait.
    pub(crate) async fn wait_saved(&self, revision: u64) -> Result<(), Arc<str>> {
        let Some(Observer { mut progress, orders }) = self.0.clone() else { return Ok(()) };
        orders.change(|orders| orders.awaited_revision = orders.awaited_revision.max(revision));

        let is_decided =
            |it: &SaveProgress| it.revision >= revision || it.health(clock::now().instant).reason().is_some();
        drop(timeout(WRITE_MAX, progress.wait_for(is_decided)).await);

        let progress = progress.borrow();
        if progress.revision >= revision {
            return Ok(());
        }
        Err(progress.error.clone().unwrap_or_else(no_response))
    }
}

impl SharedOrders {
    fn change(&self, change: impl FnOnce(&mut Orders)) {
        change(&mut self.orders.lock());
        self.changed.notify_one();
    }

    /// Waits for the assignment. Returns `None` if the thread is abandoned first.
    fn assignment(&self) -> Option<Assignment> {
        let mut orders = self.orders.lock();
        self.changed.wait_while(&mut orders, |it| it.assignment.is_none() && it.end.is_none());
        orders.assignment.take()
    }

    /// Waits until there is something to save. Returns `None` at the end.
    fn next(&self) -> Option<Job> {
        let is_idle = |orders: &Orders| orders.unsaved.is_none() && orders.services.is_none();
        let mut orders = self.orders.lock();
        self.changed.wait_while(&mut orders, |it| is_idle(it) && it.end.is_none());
        if is_idle(&orders) {
            return None;
        }

        let has_stopped = orders.end == Some(SaverEnd::CleanStop);
        Some(Job { log: orders.unsaved.take(), services: orders.services.take(), has_stopped })
    }

    /// Lets changes collect for a while, unless the daemon stops or reloads, or a command waits for an event after `saved_revision`.
    fn pause(&self, time: Duration, saved_revision: u64) {
        let mut orders = self.orders.lock();
        let can_wait = |it: &mut Orders| {
            it.end.is_none() && it.services.is_none() && it.awaited_revision <= saved_revision
        };
        self.changed.wait_while_for(&mut orders, can_wait, time);
    }

    /// Orders another attempt after a pause, unless the daemon stops first.
    fn retry(&self, job: Job) {
        let mut orders = self.orders.lock();
        self.changed.wait_while_for(&mut orders, |it| it.end.is_none(), RETRY_INTERVAL);
        if orders.end.is_none() {
            orders.unsaved = orders.unsaved.take().or(job.log);
            orders.services = orders.services.take().or(job.services);
        }
    }
}

impl SaveProgress {
    fn health(&self, now: Instant) -> StateHealth {
        let waited = now.saturating_duration_since(self.writing_since.unwrap_or(now));
        if let Some(error) = &self.error {
            StateHealth::Failing(Arc::clone(error))
        } else if waited >= WRITE_MAX {
            StateHealth::Failing(no_response())
        } else if waited >= SLOW_WRITE || self.slow_until > Some(now) {
            StateHealth::Slow
        } else {
            StateHealth::Saved
        }
    }

    /// Records the end of a write, and logs a problem when it begins.
    fn finish(&mut self, error: Option<&io::Error>, now: Instant) {
        let took = now.saturating_duration_since(self.writing_since.take().unwrap_or(now));
        if took >= SLOW_WRITE {
            if self.slow_until <= Some(now) {
                warn!(?took, "the state directory's disk is slow");
            }
            self.slow_until = Some(now + SLOW_PERIOD);
        }

        match (error, &self.error) {
            (Some(error), None) => warn!(err = %error, "cannot write the state directory; trying again"),
            (None, Some(_)) => info!("the state directory is written again"),
            _ => {}
        }
        self.error = error.map(|error| error.to_string().into());
    }
}

impl SaverThread {
    fn run(mut self, file: Option<File>) {
        let Some(Assignment { log, crashes, saved }) = self.orders.assignment() else { return };
        self.journal.crashes = crashes;
        self.journal.open = file.map(|file| OpenJournal { file, saved });

        let mut pace = Pace::default();
        while let Some(job) = self.orders.next() {
            let mut written = None;
            let result = self.write(|journal| {
                if let Some(settings) = &job.log {
                    written = Some(journal.save(&log, settings.clone(), job.has_stopped)?);
                }
                job.services
                    .iter()
                    .try_for_each(|sources| services_file::write(journal.directory.path(), sources))
            });

            if let Some(Written { revision, .. }) = written {
                self.progress.send_modify(|progress| progress.revision = revision);
            }
            match (result, written) {
                (None, _) => self.orders.retry(job),
                (Some(()), Some(Written { revision, bytes })) => {
                    self.orders.pause(pace.pause_after(bytes, clock::now().instant), revision);
                }
                (Some(()), None) => {}
            }
        }
    }

    /// Runs a write, and keeps track of what it shows about the disk. Returns `None` if it fails.
    fn write<T>(&mut self, write: impl FnOnce(&mut Journal) -> io::Result<T>) -> Option<T> {
        self.progress.send_modify(|progress| progress.writing_since = Some(clock::now().instant));
        let result = write(&mut self.journal);
        self.progress.send_modify(|progress| progress.finish(result.as_ref().err(), clock::now().instant));
        result.ok()
    }
}

pub(super) fn no_response() -> Arc<str> {
    format!("the disk did not respond within {WRITE_MAX:?}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pause_ends_when_a_command_waits_or_the_daemon_stops() {
        let (sender, progress) = watch::channel(SaveProgress::default());
        let saver = Saver { orders: Arc::default(), progress };
        let orders = Arc::clone(&saver.orders);
        thread::spawn(move || {
            for saved_revision in [0, 1] {
                orders.pause(Duration::from_hours(1), saved_revision);
                sender.send_modify(|progress| progress.revision += 1);
            }
        });

        let status = saver.status();
        status.wait_saved(1).await.unwrap();
        assert_eq!(saver.progress.borrow().revision, 1, "the second pause lasts");
        timeout(test_support::DEADLINE, saver.close(LogSettings::default())).await.unwrap();
    }

    #[test]
    fn a_long_write_is_slow_and_then_failing_and_is_forgotten_after_a_minute() {
        let began = clock::now().instant;
        let after = |seconds| began + Duration::from_secs(seconds);
        let mut progress = SaveProgress { writing_since: Some(began), ..SaveProgress::default() };
        assert_eq!([0, 2, 6].map(|it| progress.health(after(it)).as_str()), ["saved", "slow", "failing"]);

        progress.finish(None, after(7));
        assert_eq!([8, 68].map(|it| progress.health(after(it)).as_str()), ["slow", "saved"]);
    }
}
