//! The state machine that decides what to write next and when to publish events. It does no I/O and reads no clock.
//!
//! | state | events are published | left when |
//! |---|---|---|
//! | [`Healthy`](WriterState::Healthy) | when they are on disk | a write fails or takes too long, or too many events wait |
//! | [`Failing`](WriterState::Failing) | immediately | the time of the next attempt has come |
//! | [`Recovering`](WriterState::Recovering) | immediately, and they are written too | all events are on disk, or a write fails |

use std::{io, sync::Arc, time::Instant};

use cluster_core::{Epoch, Event, Snapshot};
use tracing::{info, warn};

use super::{Sources, StateHealth, StateLimits};

/// The events waiting for the disk, and the disk's state.
#[derive(Debug)]
pub(super) struct WriteQueue {
    limits: StateLimits,
    state: WriterState,
    /// Events that no job has taken yet.
    waiting: Option<Batch>,
    running: Option<RunningJob>,
    /// The snapshot that the next journal starts from.
    next_generation: Option<Snapshot>,
    epoch: Epoch,
    /// The snapshot as of the last pushed event.
    latest: Snapshot,
    sources: Sources,
    sources_changed: bool,
    is_closing: bool,
    random: fastrand::Rng,
}

/// The initial state.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) epoch: Epoch,
    pub(super) snapshot: Snapshot,
    pub(super) sources: Sources,
}

/// Events that are written together.
#[derive(Debug, PartialEq)]
pub(super) struct Batch {
    pub(super) events: Vec<Event>,
    /// The snapshot as of the last event.
    pub(super) snapshot: Snapshot,
    /// When the first event arrived.
    since: Instant,
}

/// Work for the writer thread.
#[derive(Debug, PartialEq)]
pub(super) enum Job {
    /// Append the events to the journal.
    Append(Batch),
    /// Write a snapshot, and start a journal after it.
    StartGeneration { epoch: Epoch, snapshot: Snapshot, sources: Sources },
}

/// What the writer thread does next.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    Run(Job),
    /// Wait for the queue to change, or until this deadline.
    Wait(Option<Instant>),
    End,
}

/// A job's result.
#[derive(Debug)]
pub(super) struct JobResult {
    pub(super) written: io::Result<()>,
    /// Whether the journal has reached its limits.
    pub(super) is_journal_full: bool,
}

/// A change to apply to the event log.
#[derive(Debug, PartialEq)]
#[must_use]
pub(super) enum LogUpdate {
    Publish { events: Vec<Event>, snapshot: Snapshot },
    BeginEpoch { epoch: Epoch, snapshot: Snapshot },
}

#[derive(Debug)]
enum WriterState {
    Healthy,
    Failing { reason: Arc<str>, retry_at: Instant },
    Recovering { reason: Arc<str> },
}

/// The job in progress.
#[derive(Debug, Clone, Copy)]
enum RunningJob {
    /// Writing events that have been waiting since this time.
    Append {
        since: Instant,
    },
    StartGeneration,
    /// The job's events were published without waiting for it, so its result no longer matters.
    Abandoned,
}

impl WriteQueue {
    pub(super) fn new(start: Start, limits: StateLimits, random: fastrand::Rng) -> Self {
        let Start { epoch, snapshot, sources } = start;
        Self {
            limits,
            state: WriterState::Healthy,
            waiting: None,
            running: None,
            next_generation: None,
            epoch,
            latest: snapshot,
            sources,
            sources_changed: false,
            is_closing: false,
            random,
        }
    }

    pub(super) fn health(&self) -> StateHealth {
        match &self.state {
            WriterState::Healthy => StateHealth::Saved,
            WriterState::Failing { reason, .. } | WriterState::Recovering { reason } => {
                StateHealth::Failing(Arc::clone(reason))
            }
        }
    }

    /// Accepts events and the resulting snapshot. If there are no events, only the part of the snapshot that isn't
    /// persisted has changed.
    pub(super) fn push(&mut self, events: Vec<Event>, snapshot: Snapshot, now: Instant) -> Option<LogUpdate> {
        self.latest = snapshot.clone();
        match self.state {
            WriterState::Healthy if events.is_empty() && self.waiting_since().is_none() => {
                Some(LogUpdate::Publish { events, snapshot })
            }
            WriterState::Healthy => {
                self.enqueue(events, snapshot, now);
                self.has_too_many().then(|| {
                    let limit = self.limits.waiting_events_max;
                    self.fail(&format!("more than {limit} events wait for the disk"), now)
                })
            }
            WriterState::Failing { .. } => Some(LogUpdate::Publish { events, snapshot }),
            WriterState::Recovering { .. } => {
                self.enqueue(events.clone(), snapshot.clone(), now);
                if self.has_too_many() {
                    self.abandon(self.health().reason().unwrap_or_default().into(), now);
                }
                Some(LogUpdate::Publish { events, snapshot })
            }
        }
    }

    /// Sets the fingerprint of each topology's source. It is written with the next snapshot.
    pub(super) fn set_sources(&mut self, sources: &Sources) {
        if self.sources != *sources {
            self.sources.clone_from(sources);
            self.sources_changed = true;
        }
    }

    /// Returns the deadline after which the disk counts as too slow.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let WriterState::Healthy = self.state else { return None };
        Some(self.waiting_since()? + self.limits.write_max)
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) -> Option<LogUpdate> {
        let is_due = self.poll_timeout().is_some_and(|due| due <= now);
        is_due
            .then(|| self.fail(&format!("the disk did not respond within {:?}", self.limits.write_max), now))
    }

    /// Continues without the disk, in a new epoch.
    pub(super) fn fail(&mut self, reason: &str, now: Instant) -> LogUpdate {
        self.abandon(reason.into(), now + self.limits.retry_interval);
        self.epoch = Epoch(self.random.u64(..));
        warn!(err = reason, epoch = %self.epoch, "cannot write the state directory; continuing without it in a new epoch");
        LogUpdate::BeginEpoch { epoch: self.epoch, snapshot: self.latest.clone() }
    }

    /// Lets the thread exit once everything is written.
    pub(super) fn close(&mut self) {
        self.is_closing = true;
    }

    /// Returns what the thread does next. The previous job must have finished.
    pub(super) fn poll_job(&mut self, now: Instant) -> Next {
        match &self.state {
            WriterState::Failing { .. } if self.is_closing => return Next::End,
            WriterState::Failing { retry_at, .. } if *retry_at > now => return Next::Wait(Some(*retry_at)),
            WriterState::Failing { reason, .. } => {
                self.state = WriterState::Recovering { reason: Arc::clone(reason) };
                self.next_generation = Some(self.latest.clone());
            }
            WriterState::Healthy | WriterState::Recovering { .. } => {}
        }
        if let Some(snapshot) = self.next_generation.take() {
            self.sources_changed = false;
            self.running = Some(RunningJob::StartGeneration);
            Next::Run(Job::StartGeneration { epoch: self.epoch, snapshot, sources: self.sources.clone() })
        } else if let Some(batch) = self.waiting.take() {
            self.running = Some(RunningJob::Append { since: batch.since });
            Next::Run(Job::Append(batch))
        } else if self.is_closing {
            Next::End
        } else {
            Next::Wait(None)
        }
    }

    /// Handles the last job's result.
    pub(super) fn handle_result(&mut self, job: Job, result: JobResult, now: Instant) -> Option<LogUpdate> {
        let JobResult { written, is_journal_full } = result;
        if let Some(RunningJob::Abandoned) = self.running.take() {
            // The disk is responding again, so retry right away.
            if let (Ok(()), WriterState::Failing { retry_at, .. }) = (written, &mut self.state) {
                *retry_at = now;
            }
            return None;
        }
        let is_healthy = matches!(self.state, WriterState::Healthy);
        if let Err(error) = written {
            if is_healthy {
                return Some(self.fail(&error.to_string(), now));
            }
            self.abandon(error.to_string().into(), now + self.limits.retry_interval);
            return None;
        }
        if !is_healthy && self.waiting.is_none() {
            self.state = WriterState::Healthy;
            info!(revision = self.latest.revision, "the state directory is written again");
        }
        let Job::Append(Batch { events, snapshot, .. }) = job else { return None };
        if is_journal_full || self.sources_changed {
            self.next_generation = Some(snapshot.clone());
        }
        is_healthy.then_some(LogUpdate::Publish { events, snapshot })
    }

    /// Returns when the oldest event that isn't on disk yet arrived.
    fn waiting_since(&self) -> Option<Instant> {
        match self.running {
            Some(RunningJob::Append { since }) => Some(since),
            _ => self.waiting.as_ref().map(|batch| batch.since),
        }
    }

    fn enqueue(&mut self, events: Vec<Event>, snapshot: Snapshot, now: Instant) {
        match &mut self.waiting {
            Some(batch) => {
                batch.events.extend(events);
                batch.snapshot = snapshot;
            }
            None => self.waiting = Some(Batch { events, snapshot, since: now }),
        }
    }

    fn has_too_many(&self) -> bool {
        self.waiting.as_ref().is_some_and(|batch| batch.events.len() > self.limits.waiting_events_max)
    }

    /// Drops the waiting events. The next snapshot will contain them.
    fn abandon(&mut self, reason: Arc<str>, retry_at: Instant) {
        self.state = WriterState::Failing { reason, retry_at };
        self.waiting = None;
        self.next_generation = None;
        self.running = self.running.map(|_| RunningJob::Abandoned);
    }
}
