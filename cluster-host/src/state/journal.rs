//! Writes the journal. Everything here waits for the disk.

use std::{
    fs::{File, OpenOptions},
    io::{self, BufWriter, Write as _},
    sync::Arc,
};

use cluster_core::{Batch, Cursor, Event, EventLog, Snapshot};
use libcluster::engine::LogSettings;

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
    /// `None` if the next save has to replace the file: after a crash, a reboot or an error.
    pub(super) open: Option<OpenJournal>,
}

/// A file that can be appended to, and what it holds.
#[derive(Debug)]
pub(super) struct OpenJournal {
    pub(super) file: File,
    /// The revision of its last event.
    pub(super) revision: u64,
    pub(super) events: usize,
    pub(super) sources: Sources,
}

impl Journal {
    /// Removes the mark of a clean stop, and returns the file once that would survive a power cut.
    pub(super) fn clear_mark(&self, offset: u64) -> io::Result<File> {
        let file = OpenOptions::new().append(true).open(self.directory.journal())?;
        file.set_len(offset)?;
        file.sync_all()?;
        Ok(file)
    }

    /// Saves all of the log's events, and returns the last one's revision. If the daemon `has_stopped`, the mark follows.
    pub(super) fn save(
        &mut self,
        log: &EventLog,
        settings: LogSettings,
        has_stopped: bool,
    ) -> io::Result<u64> {
        let (cursor, snapshot, batches) = log.retained();
        let retained: usize = batches.iter().map(Batch::len).sum();

        // Appending to a deleted file would succeed, and save nothing.
        if !self.directory.journal().exists() {
            self.open = None;
        }

        if let Some(mut open) = self.open.take() {
            let unsaved =
                usize::try_from(cursor.revision.saturating_sub(open.revision)).unwrap_or(usize::MAX);
            open.events = open.events.saturating_add(unsaved);

            // A restart has to parse the expired events too, so there must not be many of them.
            let has_room = open.events <= settings.retention.events_max().saturating_mul(3) / 2;
            if unsaved <= retained && has_room && open.sources == settings.sources {
                let events = batches.iter().flat_map(Batch::events).skip(retained - unsaved);
                write_events(BufWriter::new(&open.file), events, has_stopped)?;
                open.file.sync_data()?;

                self.open = Some(OpenJournal { revision: cursor.revision, ..open });
                return Ok(cursor.revision);
            }
        }

        let header = self.header(cursor, &snapshot, settings);
        let fill = |file: &mut File| {
            let mut out = BufWriter::new(&*file);
            record::write(&mut out, &header)?;
            for member in snapshot.members.values() {
                record::write(&mut out, &Entry { member: Some(Arc::clone(member)), ..Entry::default() })?;
            }
            write_events(out, batches.iter().flat_map(Batch::events), has_stopped)
        };
        let file = atomic_write_with(fill, &self.directory.journal(), FILE_MODE)?;

        self.open =
            Some(OpenJournal { file, revision: cursor.revision, events: retained, sources: header.sources });
        Ok(cursor.revision)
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

fn write_events<'a>(
    mut out: BufWriter<&File>,
    events: impl Iterator<Item = &'a Event>,
    has_stopped: bool,
) -> io::Result<()> {
    for event in events {
        record::write(&mut out, &Entry { event: Some(event.clone()), ..Entry::default() })?;
    }
    if has_stopped {
        record::write(&mut out, &Entry { stopped: true, ..Entry::default() })?;
    }
    out.flush()
}
