//! Publishes events through the state directory, using a queue and a thread that writes them to disk.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Instant,
};

use cluster_core::{Event, EventLog, LogOptions, Snapshot};
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use super::{
    Sources, StateError, StateHealth, StateLimits,
    queue::{Job, JobResult, LogUpdate, Next, Start, WriteQueue},
    retention::Retention,
    store::{RestoredState, Store},
};
use crate::{clock, endpoints::Followers};

const STACK_BYTES: usize = 256 << 10;

/// Publishes events to the log. If there is a state directory, they are written to disk first.
#[derive(Debug)]
pub(crate) struct EventWriter {
    log: EventLog,
    pub(crate) followers: Arc<Followers>,
    /// The last snapshot that was published or queued.
    latest: Snapshot,
    retention: Retention,
    disk: Option<Disk>,
}

/// Reports the state directory's health, even after the [`EventWriter`] is gone.
#[derive(Debug, Clone, Default)]
pub(crate) struct StateHealthHandle(Option<Arc<Shared>>);

#[derive(Debug)]
struct Disk {
    directory: PathBuf,
    shared: Arc<Shared>,
    close_max: std::time::Duration,
    /// Resolves when the thread has exited.
    ended: oneshot::Receiver<()>,
}

/// State that the [`EventWriter`] shares with the thread.
#[derive(Debug)]
struct Shared {
    log: EventLog,
    followers: Arc<Followers>,
    queue: Mutex<WriteQueue>,
    changed: Condvar,
}

impl EventWriter {
    /// Creates a writer that publishes immediately.
    pub(crate) fn without_disk(log: EventLog) -> Self {
        let (_, latest) = log.snapshot();
        Self {
            followers: Followers::new(log.clone()),
            log,
            latest,
            retention: Retention::default(),
            disk: None,
        }
    }

    /// Creates a writer that writes to disk first. Its log starts with the restored events.
    pub(crate) fn with_disk(restored: RestoredState, random: fastrand::Rng) -> Result<Self, StateError> {
        let RestoredState { epoch, snapshot, events, sources, store, failure, .. } = restored;
        let StateLimits { retention_events_max, close_max, .. } = store.limits();
        let revision = snapshot.revision.saturating_sub(events.len() as u64);
        let log = EventLog::new(LogOptions { epoch, revision, retention_events_max }, Snapshot::default());
        log.publish(events, snapshot.clone());
        let start = Start { epoch, snapshot: snapshot.clone(), sources };
        let queue = Mutex::new(WriteQueue::new(start, store.limits(), random));
        let followers = Followers::new(log.clone());
        let shared = Arc::new(Shared {
            log: log.clone(),
            followers: Arc::clone(&followers),
            queue,
            changed: Condvar::new(),
        });
        if let Some(reason) = failure {
            shared.update(|queue, now| Some(queue.fail(&reason, now)));
        }
        let directory = store.directory().to_owned();
        let (ending, ended) = oneshot::channel();
        let thread = thread::Builder::new().name("state".to_owned()).stack_size(STACK_BYTES);
        let write = {
            let shared = Arc::clone(&shared);
            move || {
                shared.write_until_closed(store);
                let _receiver_gone = ending.send(());
            }
        };
        thread.spawn(write).map_err(StateError::Thread)?;
        Ok(Self {
            log,
            followers,
            latest: snapshot,
            retention: Retention::default(),
            disk: Some(Disk { directory, shared, close_max, ended }),
        })
    }

    pub(crate) fn log(&self) -> &EventLog {
        &self.log
    }

    /// Returns the state directory, if there is one.
    pub(crate) fn directory(&self) -> Option<&Path> {
        self.disk.as_ref().map(|disk| disk.directory.as_path())
    }

    pub(crate) fn health(&self) -> StateHealthHandle {
        StateHealthHandle(self.disk.as_ref().map(|disk| Arc::clone(&disk.shared)))
    }

    /// Publishes events and the resulting snapshot. If there are no events, the snapshot's members must be unchanged.
    pub(crate) fn publish(&mut self, events: Vec<Event>, snapshot: Snapshot) {
        let Snapshot { topologies, unconfirmed, unwatched, is_isolated, .. } = &self.latest;
        if events.is_empty()
            && self.latest.reach == snapshot.reach
            && (topologies, unconfirmed, unwatched, is_isolated)
                == (&snapshot.topologies, &snapshot.unconfirmed, &snapshot.unwatched, &snapshot.is_isolated)
        {
            return;
        }
        self.latest = snapshot.clone();
        self.retention.record(&events, &snapshot);
        self.log.set_retention(self.retention.events_max());
        match &self.disk {
            None => {
                self.log.publish(events, snapshot);
                self.followers.notify();
            }
            Some(disk) => disk.shared.update(|queue, now| queue.push(events, snapshot, now)),
        }
    }

    /// Publishes the restored members, combined with the parts of the current snapshot that events don't carry.
    pub(crate) fn publish_restored(&mut self, mut current: Snapshot) {
        current.revision = self.latest.revision;
        current.members = self.latest.members.clone();
        self.publish(Vec::new(), current);
    }

    /// Sets the fingerprint of each topology's source.
    pub(crate) fn set_sources(&self, sources: &Sources) {
        if let Some(disk) = &self.disk {
            disk.shared.queue.lock().set_sources(sources);
        }
    }

    /// Returns when to call [`handle_timeout`](Self::handle_timeout).
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.disk.as_ref()?.shared.queue.lock().poll_timeout()
    }

    /// Continues without the disk if it has taken too long.
    pub(crate) fn handle_timeout(&self, now: Instant) {
        // Check the deadline first, because every update wakes the thread.
        if let Some(disk) = &self.disk
            && self.poll_timeout().is_some_and(|due| due <= now)
        {
            disk.shared.update(|queue, _| queue.handle_timeout(now));
        }
    }

    /// Closes the log once it has all events, but doesn't wait indefinitely for a hung disk.
    pub(crate) async fn close(mut self) {
        if let Some(Disk { shared, close_max, ended, directory: _ }) = self.disk.take() {
            shared.close();
            if tokio::time::timeout(close_max, ended).await.is_err() {
                let reason = "the disk did not respond before the stop";
                shared.update(|queue, now| Some(queue.fail(reason, now)));
            }
        }
        self.log.close();
        self.followers.close();
    }
}

impl Drop for EventWriter {
    fn drop(&mut self) {
        if let Some(disk) = &self.disk {
            disk.shared.close();
        }
    }
}

impl StateHealthHandle {
    pub(crate) fn get(&self) -> StateHealth {
        self.0.as_ref().map(|shared| shared.queue.lock().health()).unwrap_or_default()
    }
}

impl Shared {
    /// Changes the queue, updates the log, and wakes the thread.
    ///
    /// The lock keeps updates in order. The only outside code that runs under it is the log's wakers, which don't take
    /// it.
    fn update(&self, change: impl FnOnce(&mut WriteQueue, Instant) -> Option<LogUpdate>) {
        let mut queue = self.queue.lock();
        match change(&mut queue, clock::now().instant) {
            Some(LogUpdate::Publish { events, snapshot }) => self.log.publish(events, snapshot),
            Some(LogUpdate::BeginEpoch { epoch, snapshot }) => {
                self.log.begin_epoch(epoch, snapshot.revision, snapshot);
            }
            None => {}
        }
        self.followers.notify();
        self.changed.notify_one();
    }

    fn close(&self) {
        self.queue.lock().close();
        self.changed.notify_one();
    }

    /// Runs the queue's jobs on the writer thread.
    fn write_until_closed(&self, mut store: Store) {
        while let Some(job) = self.next_job() {
            let written = match &job {
                Job::Append(batch) => store.append(&batch.events),
                Job::StartGeneration { epoch, snapshot, sources } => {
                    store.start_generation(*epoch, snapshot, sources)
                }
            };
            let result = JobResult { written, is_journal_full: store.is_journal_full() };
            self.update(|queue, now| queue.handle_result(job, result, now));
        }
    }

    /// Waits for the next job. Returns `None` when the queue is closed and empty.
    fn next_job(&self) -> Option<Job> {
        let mut queue = self.queue.lock();
        loop {
            let now = clock::now().instant;
            match queue.poll_job(now) {
                Next::Run(job) => return Some(job),
                Next::End => return None,
                Next::Wait(None) => self.changed.wait(&mut queue),
                Next::Wait(Some(until)) => {
                    self.changed.wait_until(&mut queue, until);
                }
            }
        }
    }
}
