//! Writes the state directory's files.

use std::{
    collections::BTreeMap,
    fs::{File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use cluster_core::{Cursor, Epoch, Event, Snapshot};
use tracing::{info, warn};

use super::{
    Sources, StateError, StateLimits,
    directory::{DAMAGED, FILE_MODE, NEWER, StateDirectory},
    load::{self, JournalTail, LoadedState},
    record::{self, FORMAT, FileHeader, FileKind, StoreKey},
};
use crate::{clock, io::atomic_file::atomic_write};

/// State from before the restart, and the store for new events.
#[derive(Debug)]
pub(crate) struct RestoredState {
    pub(crate) epoch: Epoch,
    pub(crate) snapshot: Snapshot,
    /// The latest events, up to the snapshot's revision.
    pub(crate) events: Vec<Event>,
    pub(crate) sources: Sources,
    /// Whether the last event was saved since the machine booted.
    pub(crate) is_same_boot: bool,
    pub(super) store: Store,
    /// Why the directory can be read, but not written.
    pub(super) failure: Option<String>,
}

/// Appends events to a journal, and starts new generations.
#[derive(Debug)]
pub(super) struct Store {
    directory: StateDirectory,
    key: StoreKey,
    limits: StateLimits,
    /// For each generation that has files, the position before its journal's first event.
    generations: BTreeMap<u64, Cursor>,
    /// The highest generation number so far.
    last_generation: u64,
    /// `None` after a failure, until the next generation starts.
    pub(super) journal: Option<File>,
    journal_events: u64,
    journal_bytes: u64,
}

impl RestoredState {
    /// Locks a directory, reads it, and prepares it for new events. Starts `new_epoch` if the saved epoch can't
    /// continue.
    pub(crate) fn open(
        path: &Path,
        key: StoreKey,
        limits: StateLimits,
        new_epoch: Epoch,
    ) -> Result<Self, StateError> {
        let directory = StateDirectory::lock(path)?;
        let LoadedState { snapshot, sources, history, is_same_boot, last_generation, damaged, newer } =
            load::load(&directory, &key, limits.retention_events_max)?;
        for (file, reason) in &damaged {
            let renamed = directory.set_aside(file, DAMAGED);
            warn!(file = %file.display(), err = reason.as_str(), renamed = %renamed.display(), "damaged file in the state directory");
        }
        for file in &newer {
            directory.set_aside(file, NEWER);
        }
        let epoch = history.as_ref().map_or(new_epoch, |history| history.epoch);
        let (members, revision) = (snapshot.members.len(), snapshot.revision);
        if history.is_some() {
            info!(members, revision, %epoch, "state restored");
        } else if !newer.is_empty() {
            let help = "if this node was drained or had attributes set at run time, set them again";
            warn!(directory = %path.display(), help, "saved state has a newer format; starting without it");
        } else if last_generation > 0 {
            warn!(members, revision, %epoch, "state restored, but later events are lost; starting a new epoch");
        }
        let mut store = Store {
            directory,
            key,
            limits,
            generations: BTreeMap::new(),
            last_generation,
            journal: None,
            journal_events: 0,
            journal_bytes: 0,
        };
        let mut events = Vec::new();
        let mut tail = None;
        if let Some(history) = history {
            store.generations = history.generations;
            events = history.events;

            // After a reboot, new events need a journal whose header has the new boot ID.
            if damaged.is_empty() && history.tail.is_same_boot {
                tail = Some(history.tail);
            }
        }
        let opened = match tail {
            Some(tail) => store.continue_journal(tail),
            None => store.start_generation(epoch, &snapshot, &sources),
        };
        let failure = opened.err().map(|error| error.to_string());
        if failure.is_none() {
            store.remove_unused();
        }
        Ok(Self { epoch, snapshot, events, sources, is_same_boot, store, failure })
    }
}

impl Store {
    /// Opens the newest journal, and removes an incomplete last line.
    fn continue_journal(&mut self, tail: JournalTail) -> io::Result<()> {
        let journal = OpenOptions::new().append(true).open(self.directory.journal(tail.generation))?;
        if journal.metadata()?.len() != tail.bytes {
            journal.set_len(tail.bytes)?;
            journal.sync_all()?;
        }
        self.journal = Some(journal);
        (self.journal_bytes, self.journal_events) = (tail.bytes, tail.events);
        Ok(())
    }

    /// Appends events, and returns once they are on disk.
    pub(super) fn append(&mut self, events: &[Event]) -> io::Result<()> {
        let Some(journal) = &mut self.journal else {
            return Err(io::Error::other("no journal is open"));
        };
        if events.is_empty() {
            return Ok(());
        }

        let mut text = Vec::new();
        for event in events {
            record::write(&mut text, event)?;
        }
        self.journal_events += events.len() as u64;
        self.journal_bytes += text.len() as u64;

        journal.write_all(&text)?;
        journal.sync_data()
    }

    /// Returns whether it is time for the next generation.
    pub(super) fn is_journal_full(&self) -> bool {
        self.journal_events >= self.limits.journal_events_max
            || self.journal_bytes >= self.limits.journal_bytes_max
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn limits(&self) -> StateLimits {
        self.limits
    }

    /// Writes a snapshot, starts a journal after it, and removes generations that are no longer needed.
    ///
    /// On error, the existing files are left unchanged, and nothing can be appended until a later call succeeds.
    pub(super) fn start_generation(
        &mut self,
        epoch: Epoch,
        snapshot: &Snapshot,
        sources: &Sources,
    ) -> io::Result<()> {
        self.journal = None;
        self.last_generation = self.last_generation.saturating_add(1);
        let number = self.last_generation;
        let after = Cursor { epoch, revision: snapshot.revision };
        let written = self.write_generation(number, after, snapshot, sources);
        let (journal, bytes) = written.inspect_err(|_| self.directory.remove(number))?;

        (self.journal, self.journal_events, self.journal_bytes) = (Some(journal), 0, bytes);
        self.generations.insert(number, after);
        self.remove_old(after);
        Ok(())
    }

    /// Writes the journal first, so that each snapshot has one. Returns the journal and its size.
    fn write_generation(
        &self,
        number: u64,
        after: Cursor,
        snapshot: &Snapshot,
        sources: &Sources,
    ) -> io::Result<(File, u64)> {
        let mut header = FileHeader {
            format: FORMAT,
            kind: FileKind::Journal,
            cluster: self.key.cluster.clone(),
            node: self.key.node.as_ref().map(ToString::to_string),
            boot_id: self.key.boot_id.clone(),
            epoch: after.epoch,
            revision: after.revision,
            members: 0,
            sources: Sources::new(),
            isolated: false,
            at: clock::now().wall,
        };
        let mut text = Vec::new();
        record::write(&mut text, &header)?;

        let mut options = OpenOptions::new();
        let options = options.append(true).create_new(true).mode(FILE_MODE);
        let mut journal = options.open(self.directory.journal(number))?;
        journal.write_all(&text)?;
        journal.sync_all()?;
        self.directory.sync()?;
        let journal_bytes = text.len() as u64;

        text.clear();
        header.kind = FileKind::Snapshot;
        (header.members, header.isolated) = (snapshot.members.len() as u64, snapshot.is_isolated);
        header.sources.clone_from(sources);
        record::write(&mut text, &header)?;
        for member in snapshot.members.values() {
            record::write(&mut text, member)?;
        }
        atomic_write(&text, &self.directory.snapshot(number), FILE_MODE)?;
        Ok((journal, journal_bytes))
    }

    /// Removes the files of generations that aren't in use.
    fn remove_unused(&self) {
        for number in self.directory.generations().unwrap_or_default() {
            if !self.generations.contains_key(&number) {
                self.directory.remove(number);
            }
        }
    }

    /// Removes generations older than the retained events. The newest two are always kept, in case a snapshot is
    /// damaged.
    fn remove_old(&mut self, latest: Cursor) {
        let oldest = latest.revision.saturating_sub(self.limits.retention_events_max as u64);
        while self.generations.len() > 2
            && let Some(&first) = self.generations.keys().next()
            && let Some(&next) = self.generations.values().nth(1)
            && (next.epoch != latest.epoch
                || next.revision <= oldest
                || self.generations.len() > self.limits.generations_max)
        {
            self.directory.remove(first);
            self.generations.remove(&first);
        }
    }
}
