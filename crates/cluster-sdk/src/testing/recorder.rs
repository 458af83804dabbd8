//! Records what an instance reports during a test.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::{self, Write as _},
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use cluster_types::{NodeName, Reason, Report};
use tracing::Level;

use crate::{
    LocalReport, ReportError,
    host::{ConnectionChange, Exit, HostCallbacks, InstanceStatus, LogRecord, OperationOutcome},
};

/// How many log lines an error includes.
const LINES_SHOWN_MAX: usize = 20;

/// An event that the instance logged with `tracing`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogLine {
    /// The log level.
    pub level: Level,
    /// The module that logged the line.
    pub target: String,
    /// The message, followed by its fields as `key=value`.
    pub message: String,
}

/// The error returned when an expected event doesn't happen in time. The message includes the latest status
/// and the log.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WaitError(String);

impl fmt::Debug for WaitError {
    /// Same as `Display`, so that `unwrap` prints a readable message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) reports: VecDeque<Report>,
    pub(super) statuses: Vec<InstanceStatus>,
    pub(super) logs: Vec<LogLine>,
    pub(super) outcomes: BTreeMap<u64, OperationOutcome>,
    pub(super) connection_changes: VecDeque<ConnectionChange>,
    pub(super) up: BTreeSet<NodeName>,
    /// The newest generation of connections. As in the daemon, reports about older ones are ignored.
    generation: u64,
    pub(super) availability: VecDeque<Result<(), Reason>>,
    pub(super) local: VecDeque<LocalReport>,
    pub(super) exit: Option<Exit>,
}

#[derive(Debug)]
pub(super) struct Recorder {
    members_max: usize,
    events: Mutex<Events>,
    changed: Condvar,
    /// The fake clock, whose current step ends whenever something is recorded.
    clock: Option<std::sync::Arc<crate::runtime::clock::FakeClock>>,
}

impl Recorder {
    pub(super) fn new(members_max: usize) -> Self {
        Self { members_max, events: Mutex::default(), changed: Condvar::new(), clock: None }
    }

    pub(super) fn with_clock(mut self, clock: std::sync::Arc<crate::runtime::clock::FakeClock>) -> Self {
        self.clock = Some(clock);
        self
    }

    fn lock(&self) -> MutexGuard<'_, Events> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn look<T>(&self, look: impl FnOnce(&mut Events) -> T) -> T {
        look(&mut self.lock())
    }

    pub(super) fn wait<T>(
        &self,
        what: &str,
        time_max: Duration,
        mut found: impl FnMut(&mut Events) -> Option<T>,
    ) -> Result<T, WaitError> {
        let mut result = None;
        let events = self.lock();
        let waited = self.changed.wait_timeout_while(events, time_max, |events| {
            result = found(events);
            result.is_none() && events.exit.is_none()
        });
        drop(waited);
        result.ok_or_else(|| self.missing(&format!("no {what}")))
    }

    pub(super) fn missing(&self, what: &str) -> WaitError {
        let events = self.lock();
        let exit = events.exit.as_ref().map_or_else(|| "runs".to_owned(), ToString::to_string);
        let status = events.statuses.last();
        let mut text = format!("{what}; instance {exit}; last status: {status:?}; log:");
        let skipped = events.logs.len().saturating_sub(LINES_SHOWN_MAX);
        for line in events.logs.iter().skip(skipped) {
            let LogLine { level, target, message } = line;
            // Writing to a string cannot fail.
            write!(text, "\n  {level} {target}: {message}").unwrap_or_default();
        }
        WaitError(text)
    }

    fn note(&self, note: impl FnOnce(&mut Events)) {
        note(&mut self.lock());
        self.changed.notify_all();
        if let Some(clock) = &self.clock {
            clock.notify();
        }
    }
}

impl HostCallbacks for Recorder {
    fn log(&self, record: &LogRecord<'_>) {
        let line = LogLine {
            level: record.level,
            target: record.target.to_owned(),
            message: record.message.to_owned(),
        };
        self.note(|events| events.logs.push(line));
    }

    fn report(&self, report: Report) -> Result<(), ReportError> {
        let nodes = match &report {
            Report::Reset(view) => view.nodes.len(),
            Report::Apply(changes) => changes.upserts.len(),
        };
        if nodes > self.members_max {
            return Err(ReportError::TooMany);
        }
        self.note(|events| events.reports.push_back(report));
        Ok(())
    }

    fn status(&self, status: InstanceStatus) {
        self.note(|events| events.statuses.push(status));
    }

    fn completed(&self, op: u64, outcome: OperationOutcome) {
        self.note(|events| drop(events.outcomes.insert(op, outcome)));
    }

    fn connection(&self, change: ConnectionChange) {
        self.note(|events| {
            if change.generation < events.generation {
                return;
            }
            if change.up {
                events.up.insert(change.node.clone());
            } else {
                events.up.remove(&change.node);
            }
            events.connection_changes.push_back(change);
        });
    }

    fn connections(&self, generation: u64, nodes: Vec<NodeName>) {
        self.note(|events| {
            if generation >= events.generation {
                events.generation = generation;
                events.up = nodes.into_iter().collect();
            }
        });
    }

    fn availability(&self, available: Result<(), Reason>) {
        self.note(|events| events.availability.push_back(available));
    }

    fn local(&self, report: LocalReport) {
        self.note(|events| events.local.push_back(report));
    }

    fn exited(&self, exit: Exit) {
        self.note(|events| events.exit = Some(exit));
    }
}
