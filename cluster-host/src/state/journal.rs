//! Writes the journal. Everything here waits for the disk.
//!
//! New events are normally appended, and the file is replaced now and then. Both need room for the events, and replacing
//! needs it for a second copy of the members too. On a disk without that room, the events give way to the members.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, ErrorKind, Seek as _, SeekFrom, Write},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use cluster_core::{Batch, Cursor, Event, EventLog, MemberMap, Snapshot};
use libcluster_engine::LogSettings;

use super::{
    Sources,
    crashes::Crashes,
    directory::{FILE_MODE, StateDirectory},
    record::{self, Entry, FORMAT, Header, StoreKey},
};
use crate::io::atomic_file::atomic_write_with;

/// Keeps the file in step with an event log.
#[derive(Debug)]
pub(super) struct Journal {
    pub(super) directory: StateDirectory,
    pub(super) key: StoreKey,
    pub(super) crashes: Crashes,
    /// `None` if there is no file that can be continued.
    pub(super) open: Option<OpenJournal>,
}

/// A file that can be appended to.
#[derive(Debug)]
pub(super) struct OpenJournal {
    pub(super) file: File,
    pub(super) saved: Saved,
}

/// What a file holds.
#[derive(Debug)]
pub(super) struct Saved {
    /// Where its last complete write ends.
    pub(super) length: u64,
    pub(super) revision: u64,
    pub(super) members: MemberMap,
    /// The number of its events, or of those since its last patch.
    pub(super) events: usize,
    pub(super) sources: Sources,
    pub(super) header: HeaderState,
}

/// Whether a file's header describes this run of the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeaderState {
    /// Its first line does.
    Current,
    /// It's from before a crash or a reboot, so no event may follow it.
    Outdated,
    /// That of a patch does. A release that knows no patches skips such a line, and would continue the wrong epoch after a clean
    /// stop. So only a file that replaces this one can get the mark.
    Patched,
}

/// The result of saving a log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Written {
    /// The last event that is on disk.
    pub(super) revision: u64,
    pub(super) bytes: u64,
}

/// What is to be saved.
struct Update {
    header: Header,
    members: MemberMap,
    /// The events that the log retains.
    batches: Vec<Batch<Event>>,
    has_stopped: bool,
}

impl Journal {
    /// Opens the file and cuts it off at `length`, which removes the mark of a clean stop or an incomplete line. Returns
    /// once that would survive a power cut.
    pub(super) fn reopen(&self, length: u64) -> io::Result<File> {
        let file = OpenOptions::new().write(true).open(self.directory.journal())?;
        file.set_len(length)?;
        file.sync_all()?;
        Ok(file)
    }

    /// Saves the log. If the daemon `has_stopped`, the mark follows.
    pub(super) fn save(
        &mut self,
        log: &EventLog,
        settings: LogSettings,
        has_stopped: bool,
    ) -> io::Result<Written> {
        let (cursor, snapshot, batches) = log.retained();
        let header = self.header(cursor, &snapshot, settings);
        let update = Update { header, members: snapshot.members, batches, has_stopped };

        let path = self.directory.journal();
        if let Some(open) = &mut self.open
            && open.saved.can_continue(&update)
            && let Ok(bytes) = open.append_events(&path, &update)
        {
            return Ok(Written { revision: cursor.revision, bytes });
        }

        let mut result = self.replace(&update, &update.batches);
        if lacks_room(&result) {
            result = self.replace(&update, &[]);
        }
        if lacks_room(&result)
            && let Some(open) = &mut self.open
        {
            result = open.patch(&path, &update).or(result);
        }
        result.map(|bytes| Written { revision: cursor.revision, bytes })
    }

    /// Writes a new file, with the members and these events. Returns its length.
    fn replace(&mut self, update: &Update, batches: &[Batch<Event>]) -> io::Result<u64> {
        let mut length = 0;
        let fill = |file: &mut File| {
            let mut out = BufWriter::new(file);
            record::write(&mut out, &update.header)?;
            for member in update.members.values() {
                record::write(&mut out, &Entry::of_member(member))?;
            }
            write_events(&mut out, batches.iter().flat_map(Batch::events), update.has_stopped)?;
            out.flush()?;
            length = out.stream_position()?;
            Ok(())
        };
        let file = atomic_write_with(fill, &self.directory.journal(), FILE_MODE)?;

        let saved = update.saved(length, event_count(batches), HeaderState::Current);
        self.open = Some(OpenJournal { file, saved });
        Ok(length)
    }

    fn header(&self, cursor: Cursor, snapshot: &Snapshot, settings: LogSettings) -> Header {
        let StoreKey { cluster, node, boot_id } = self.key.clone();
        Header {
            format: FORMAT,
            cluster,
            node,
            boot_id,
            epoch: cursor.epoch,
            revision: cursor.revision,
            isolated: snapshot.is_isolated,
            sources: settings.sources,
            crashes: self.crashes.clone(),
            retention: settings.retention,
        }
    }
}

impl OpenJournal {
    /// Returns the number of bytes written.
    fn append_events(&mut self, path: &Path, update: &Update) -> io::Result<u64> {
        let unsaved = self.saved.unsaved(update);
        let events = update.batches.iter().flat_map(Batch::events);
        let events = events.skip(event_count(&update.batches) - unsaved);
        let bytes = self.append(path, |out| write_events(out, events, update.has_stopped))?;

        self.saved = update.saved(self.saved.length + bytes, self.saved.events + unsaved, self.saved.header);
        Ok(bytes)
    }

    /// Appends the members that have changed, without the events that led there. Returns the number of bytes written.
    fn patch(&mut self, path: &Path, update: &Update) -> io::Result<u64> {
        let bytes = self.append(path, |out| {
            for name in self.saved.members.differences(&update.members) {
                let entry = match update.members.get(name) {
                    Some(member) => Entry::of_member(member),
                    None => Entry { removed: Some(name.clone()), ..Entry::default() },
                };
                record::write(out, &entry)?;
            }
            // This comes last, or a crash could leave the local node of an earlier boot under the new boot ID.
            record::write(out, &Entry { header: Some(Box::new(update.header.clone())), ..Entry::default() })
        })?;

        self.saved = update.saved(self.saved.length + bytes, 0, HeaderState::Patched);
        Ok(bytes)
    }

    /// Writes after the last complete write, and returns the number of bytes once they are on disk.
    fn append(
        &self,
        path: &Path,
        write: impl FnOnce(&mut BufWriter<&File>) -> io::Result<()>,
    ) -> io::Result<u64> {
        // Appending to a file that was deleted or replaced would succeed, and save nothing.
        let opened = self.file.metadata()?;
        if fs::metadata(path)?.ino() != opened.ino() {
            return Err(ErrorKind::NotFound.into());
        }
        // A failed write may have left a part of a line behind.
        if opened.len() != self.saved.length {
            self.file.set_len(self.saved.length)?;
        }

        let mut out = BufWriter::new(&self.file);
        out.seek(SeekFrom::Start(self.saved.length))?;
        write(&mut out)?;
        out.flush()?;
        self.file.sync_data()?;
        Ok(out.stream_position()? - self.saved.length)
    }
}

impl Saved {
    /// Whether it's enough to append the new events.
    fn can_continue(&self, update: &Update) -> bool {
        let has_header = match self.header {
            HeaderState::Current => true,
            HeaderState::Outdated => false,
            HeaderState::Patched => !update.has_stopped,
        };
        let unsaved = self.unsaved(update);

        // A restart has to parse the expired events too, so there must not be many of them.
        let events_max = update.header.retention.events_max().saturating_mul(3) / 2;
        let is_short = self.events.saturating_add(unsaved) <= events_max;
        has_header
            && is_short
            && unsaved <= event_count(&update.batches)
            && self.sources == update.header.sources
    }

    /// Returns how many events the file is behind.
    fn unsaved(&self, update: &Update) -> usize {
        usize::try_from(update.header.revision.saturating_sub(self.revision)).unwrap_or(usize::MAX)
    }
}

impl Update {
    /// Describes a file that has this update.
    fn saved(&self, length: u64, events: usize, header: HeaderState) -> Saved {
        Saved {
            length,
            revision: self.header.revision,
            members: self.members.clone(),
            events,
            sources: self.header.sources.clone(),
            header,
        }
    }
}

fn lacks_room(result: &io::Result<u64>) -> bool {
    result
        .as_ref()
        .is_err_and(|error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

fn event_count(batches: &[Batch<Event>]) -> usize {
    batches.iter().map(Batch::len).sum()
}

fn write_events<'a>(
    out: &mut impl Write,
    events: impl Iterator<Item = &'a Event>,
    has_stopped: bool,
) -> io::Result<()> {
    for event in events {
        record::write(out, &Entry::of_event(event))?;
    }
    if has_stopped {
        record::write(out, &Entry { stopped: true, ..Entry::default() })?;
    }
    Ok(())
}
