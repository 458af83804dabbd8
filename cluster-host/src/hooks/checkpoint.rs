//! A hook's saved position: one line in the file `NAME.cursor`.

use std::{
    fs::{DirBuilder, File},
    io::{self, Read as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use cluster_core::Cursor;
use tokio::sync::watch;

use crate::{
    clock,
    io::{atomic_file::atomic_write, pace::Pace},
};

/// The subdirectory of the state directory that holds the files.
const DIRECTORY: &str = "hooks";
/// The minimum interval between writes, which [`Pace`] stretches if they go on. After a crash, events since the last
/// write are delivered again.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait before retrying a failed write.
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How many events the filter may skip before the position is saved. The log must retain more than that.
const SKIPPED_MAX: u64 = 256;
const FILE_BYTES_MAX: u64 = 64;

/// Saves a hook's position, and reads it back after a restart.
#[derive(Debug, Default)]
pub(super) struct Checkpoint {
    /// `None` without a state directory.
    file: Option<PathBuf>,
    saved: Option<Cursor>,
    /// When the next write is allowed.
    next_save: Option<Instant>,
    pace: Pace,
    /// Whether an event was delivered since the last write.
    has_delivered: bool,
}

/// How far a hook has got.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    /// The position after the last event that was delivered, skipped or given up on.
    pub(super) position: Cursor,
    pub(super) deliveries: u64,
}

/// Where a hook resumes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ResumeFrom {
    /// The hook is new.
    Now,
    Cursor(Cursor),
    /// A position was saved, but it cannot be read.
    Unknown(String),
}

impl Checkpoint {
    pub(super) fn new(state: Option<&Path>, name: &str) -> Self {
        let file = state.map(|state| state.join(DIRECTORY).join(format!("{name}.cursor")));
        Self { file, ..Self::default() }
    }

    /// Reads the file.
    pub(super) fn load(&mut self) -> ResumeFrom {
        let Some(file) = &self.file else { return ResumeFrom::Now };
        match read(file) {
            Ok(cursor) => {
                self.saved = Some(cursor);
                ResumeFrom::Cursor(cursor)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => ResumeFrom::Now,
            Err(error) => ResumeFrom::Unknown(format!("cannot read {}: {error}", file.display())),
        }
    }

    /// Creates a new hook's file.
    pub(super) fn create(&mut self, cursor: Cursor) -> Result<(), String> {
        let Some(file) = &self.file else { return Ok(()) };
        let directory = file.parent().unwrap_or(file);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        let written = created.map_err(|error| cannot_write(file, &error)).and_then(|()| write(file, cursor));
        self.note_write(cursor, written)
    }

    /// Saves a hook's position as it advances, and once more when the hook has ended. Calls `report` after each attempt.
    pub(super) async fn follow(
        mut self,
        mut progress: watch::Receiver<Progress>,
        report: impl Fn(&Self, Result<(), String>),
    ) {
        let mut deliveries = 0;
        let mut has_ended = false;
        loop {
            let latest = *progress.borrow_and_update();
            if latest.deliveries != deliveries {
                deliveries = latest.deliveries;
                self.note_delivery();
            }

            let due = self.save_due(latest.position);
            if has_ended || due.is_some_and(|due| due <= clock::now().instant) {
                let result = self.save(latest.position).await;
                report(&self, result);
            }
            if has_ended {
                return;
            }

            tokio::select! {
                changed = progress.changed() => has_ended = changed.is_err(),
                () = clock::sleep_until(self.save_due(latest.position)) => {}
            }
        }
    }

    /// Notes that an event was delivered, so that the next position is saved soon.
    pub(super) fn note_delivery(&mut self) {
        self.has_delivered = true;
    }

    pub(super) fn saved(&self) -> Option<Cursor> {
        self.saved
    }

    /// Returns when to save the position, or `None` if the saved one is good enough.
    pub(super) fn save_due(&self, cursor: Cursor) -> Option<Instant> {
        let is_outdated = match self.saved {
            Some(saved) if saved == cursor => false,
            Some(saved) if saved.epoch == cursor.epoch && !self.has_delivered => {
                cursor.revision.saturating_sub(saved.revision) >= SKIPPED_MAX
            }
            Some(_) | None => true,
        };
        (self.file.is_some() && is_outdated).then(|| self.next_save.unwrap_or_else(|| clock::now().instant))
    }

    /// Writes the position on a blocking thread. On error, the file is left unchanged.
    pub(super) async fn save(&mut self, cursor: Cursor) -> Result<(), String> {
        if self.saved == Some(cursor) {
            return Ok(());
        }
        let Some(file) = self.file.clone() else { return Ok(()) };
        let written = tokio::task::spawn_blocking(move || write(&file, cursor)).await;
        self.note_write(cursor, written.unwrap_or_else(|error| Err(format!("bug: {error}"))))
    }

    fn note_write(&mut self, cursor: Cursor, written: Result<(), String>) -> Result<(), String> {
        let now = clock::now().instant;
        let wait_min = if written.is_ok() { SAVE_INTERVAL } else { SAVE_RETRY_INTERVAL };
        self.next_save = Some(now + wait_min.max(self.pace.pause_after(FILE_BYTES_MAX, now)));
        if written.is_ok() {
            self.saved = Some(cursor);
            self.has_delivered = false;
        }
        written
    }
}

fn write(file: &Path, cursor: Cursor) -> Result<(), String> {
    let written = atomic_write(format!("{cursor}\n").as_bytes(), file, 0o600);
    written.map_err(|error| cannot_write(file, &error))
}

fn cannot_write(file: &Path, error: &io::Error) -> String {
    format!("cannot write {}: {error}", file.display())
}

fn read(file: &Path) -> io::Result<Cursor> {
    let mut text = String::new();
    File::open(file)?.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
    let line = text.strip_suffix('\n');
    let line = line.ok_or_else(|| io::Error::other(format!("{text:?} is not a line EPOCH:REVISION")))?;
    line.parse().map_err(io::Error::other)
}
