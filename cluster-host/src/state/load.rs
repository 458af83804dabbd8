//! Reads the state directory: the newest readable snapshot, and the journals after it.
//!
//! ```text
//! snapshot 7 ──► journal 7 ──► journal 8 ──► …     each starts at the revision where the previous one ends
//! ```
//!
//! If no journal is damaged or missing, the epoch continues. An incomplete last line doesn't count as damage, because
//! no subscriber has seen its event. Any other gap means that published events are lost, so a new epoch starts with the
//! members that can still be read.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use cluster_core::{Cursor, Epoch, Event, Snapshot};

use super::{
    Sources, StateError,
    directory::StateDirectory,
    limits::FILE_BYTES_MAX,
    record::{FORMAT, FileHeader, FileKind, Lines, ReadEnd, StoreKey},
    restore::Interner,
};

/// What a state directory contains.
#[derive(Debug, Default)]
pub(super) struct LoadedState {
    /// The members as of the last readable event, without topologies.
    pub(super) snapshot: Snapshot,
    pub(super) sources: Sources,
    /// `None` if published events are lost, or if the directory is new.
    pub(super) history: Option<History>,
    /// Whether the last event was saved since the machine booted.
    pub(super) is_same_boot: bool,
    /// The highest generation number, or 0 in a new directory.
    pub(super) last_generation: u64,
    /// The damaged files, each with the first problem found in it.
    pub(super) damaged: BTreeMap<PathBuf, String>,
    /// Files in a newer format. If there is one, nothing is restored, because the other files are out of date.
    pub(super) newer: Vec<PathBuf>,
}

/// What it takes to continue an epoch.
#[derive(Debug)]
pub(super) struct History {
    pub(super) epoch: Epoch,
    /// The latest events, up to the snapshot's revision.
    pub(super) events: Vec<Event>,
    /// For each generation in use, the position before its first event.
    pub(super) generations: BTreeMap<u64, Cursor>,
    pub(super) tail: JournalTail,
}

/// The end of the newest journal, where new events are appended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct JournalTail {
    pub(super) generation: u64,
    /// The journal's size, not counting an incomplete last line.
    pub(super) bytes: u64,
    pub(super) events: u64,
    /// Whether the journal was created since the machine booted.
    pub(super) is_same_boot: bool,
}

struct Journal {
    /// The position before the first event.
    after: Cursor,
    events: Vec<Event>,
    tail: JournalTail,
    is_damaged: bool,
}

/// Reads a state directory's files.
struct StateReader<'a> {
    directory: &'a StateDirectory,
    key: &'a StoreKey,
    interner: Interner,
    /// What has been read so far.
    loaded: LoadedState,
}

/// Why a file has no readable content.
enum Unreadable {
    Missing,
    Damaged(String),
    /// The host exited while writing the first line.
    Unfinished,
    NewerFormat,
    Rejected(StateError),
}

/// Reads a state directory. The history has at most `events_max` events.
pub(super) fn load(
    directory: &StateDirectory,
    key: &StoreKey,
    events_max: usize,
) -> Result<LoadedState, StateError> {
    let unusable = |error| StateError::Unusable { path: directory.path().to_owned(), error };
    let generations = directory.generations().map_err(unusable)?;
    let loaded =
        LoadedState { last_generation: generations.last().copied().unwrap_or(0), ..LoadedState::default() };
    let mut reader = StateReader { directory, key, interner: Interner::default(), loaded };
    let mut earlier = reader.journals(&generations)?;

    // Empty journals don't count. If the first start after a reboot fails, it leaves one behind, next to a
    // snapshot that still describes the local node as it was before the reboot.
    let last_written = earlier.values().flatten().rfind(|journal| !journal.events.is_empty());
    reader.loaded.is_same_boot = last_written.is_some_and(|journal| journal.tail.is_same_boot);

    for generation in generations.into_iter().rev() {
        let path = directory.snapshot(generation);
        match reader.snapshot(&path) {
            Ok(_) if !reader.loaded.newer.is_empty() => break,
            Ok((header, snapshot)) => {
                reader.loaded.snapshot = snapshot;
                reader.loaded.sources = header.sources;
                let history = reader.replay(header.epoch, generation, earlier.split_off(&generation));
                reader.loaded.history = history.map(|history| history.extend_back(earlier, events_max));
                break;
            }
            Err(unreadable) => reader.note_unreadable(path, unreadable)?,
        }
    }
    Ok(reader.loaded)
}

impl StateReader<'_> {
    /// Reads each generation's journal. The value is `None` if the journal is missing or unreadable.
    fn journals(
        &mut self,
        generations: &BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, Option<Journal>>, StateError> {
        let mut journals = BTreeMap::new();
        for generation in generations {
            let path = self.directory.journal(*generation);
            let journal = match self.journal(&path, *generation) {
                Ok(journal) => Some(journal),
                // The host exited before this generation began: a snapshot is written after its journal.
                Err(Unreadable::Unfinished) if !self.directory.snapshot(*generation).exists() => continue,
                Err(unreadable) => {
                    self.note_unreadable(path, unreadable)?;
                    None
                }
            };
            journals.insert(*generation, journal);
        }
        Ok(journals)
    }

    /// Applies the journals to the loaded snapshot, which is from generation `first`. Returns `None` if published
    /// events are lost.
    fn replay(
        &mut self,
        epoch: Epoch,
        first: u64,
        journals: BTreeMap<u64, Option<Journal>>,
    ) -> Option<History> {
        let mut events = Vec::new();
        let mut generations = BTreeMap::new();
        let mut tail = None;

        for (generation, journal) in journals {
            let path = self.directory.journal(generation);
            let Some(journal) = journal else {
                self.note_damage(path, "missing");
                return None;
            };
            let position = Cursor { epoch, revision: self.loaded.snapshot.revision };
            if journal.after != position {
                if journal.events.is_empty() && generation != first {
                    // The host exited before this generation's snapshot was complete.
                    continue;
                }
                self.note_damage(path, "does not continue the previous journal");
                return None;
            }

            for event in &journal.events {
                self.loaded.snapshot.apply(event);
            }
            if journal.is_damaged {
                self.note_damage(path, &format!("damaged after revision {}", self.loaded.snapshot.revision));
                return None;
            }
            tail = Some(journal.tail);
            generations.insert(generation, journal.after);
            events.extend(journal.events);
        }
        Some(History { epoch, events, generations, tail: tail? })
    }

    fn note_unreadable(&mut self, path: PathBuf, unreadable: Unreadable) -> Result<(), StateError> {
        match unreadable {
            Unreadable::Missing => {}
            Unreadable::Damaged(reason) => self.note_damage(path, &reason),
            Unreadable::Unfinished => self.note_damage(path, "the first line is incomplete"),
            Unreadable::NewerFormat => self.loaded.newer.push(path),
            Unreadable::Rejected(error) => return Err(error),
        }
        Ok(())
    }

    fn note_damage(&mut self, path: PathBuf, reason: &str) {
        self.loaded.damaged.entry(path).or_insert_with(|| reason.to_owned());
    }

    fn snapshot(&mut self, path: &Path) -> Result<(FileHeader, Snapshot), Unreadable> {
        let bytes = read(path)?;
        let mut lines = Lines::new(&bytes);
        let header = self.header(&mut lines, FileKind::Snapshot)?;

        let mut snapshot = Snapshot::builder().revision(header.revision).is_isolated(header.isolated).build();
        for line in lines.by_ref() {
            let member = serde_json::from_slice(line).map_err(damaged)?;
            snapshot.members.insert(self.interner.member(member));
        }

        let members = snapshot.members.len();
        if lines.end != ReadEnd::Complete || members as u64 != header.members {
            return Err(damaged(format!("{members} of {} members are readable", header.members)));
        }
        Ok((header, snapshot))
    }

    fn journal(&mut self, path: &Path, generation: u64) -> Result<Journal, Unreadable> {
        let bytes = read(path)?;
        let mut lines = Lines::new(&bytes);
        let FileHeader { epoch, revision, boot_id, .. } = self.header(&mut lines, FileKind::Journal)?;

        let mut events = Vec::new();
        while let Some(line) = lines.next() {
            let next = revision.saturating_add(events.len() as u64 + 1);
            match serde_json::from_slice::<Event>(line) {
                Ok(event) if event.revision == next => events.push(self.interner.event(event)),
                _ => {
                    lines.end = ReadEnd::Damaged;
                    break;
                }
            }
        }

        // Nothing is appended to a damaged journal, so its size doesn't matter.
        let is_same_boot = boot_id.is_some() && boot_id == self.key.boot_id;
        let tail =
            JournalTail { generation, bytes: lines.read as u64, events: events.len() as u64, is_same_boot };
        Ok(Journal {
            after: Cursor { epoch, revision },
            events,
            tail,
            is_damaged: lines.end == ReadEnd::Damaged,
        })
    }

    /// Reads the first line, and checks that the file belongs to this host.
    fn header(&self, lines: &mut Lines<'_>, kind: FileKind) -> Result<FileHeader, Unreadable> {
        #[derive(serde::Deserialize)]
        struct FormatNumber {
            format: u32,
        }
        let Some(line) = lines.next() else {
            return Err(match lines.end {
                ReadEnd::Damaged => damaged("the first line is damaged"),
                ReadEnd::Complete | ReadEnd::Incomplete => Unreadable::Unfinished,
            });
        };
        let FormatNumber { format } = serde_json::from_slice(line).map_err(damaged)?;
        if format > FORMAT {
            return Err(Unreadable::NewerFormat);
        }
        let header: FileHeader = serde_json::from_slice(line).map_err(damaged)?;
        if header.kind != kind {
            return Err(damaged("it is a file of another kind"));
        }
        let wrong_key = |key, found: &str, configured: &str| {
            let (found, configured) = (found.to_owned(), configured.to_owned());
            let path = self.directory.path().to_owned();
            Unreadable::Rejected(StateError::WrongKey { path, key, found, configured })
        };
        if header.cluster != self.key.cluster {
            return Err(wrong_key("cluster", &header.cluster, &self.key.cluster));
        }
        // The host part may differ, because a machine that was cloned or got a new address must still start.
        if let (Some(found), Some(configured)) = (&header.node, &self.key.node)
            && found.split('@').next() != configured.as_str().split('@').next()
        {
            return Err(wrong_key("node", found, configured.as_str()));
        }
        Ok(header)
    }
}

impl History {
    /// Prepends events from earlier journals as long as there is no gap, keeping at most `events_max` events.
    fn extend_back(mut self, earlier: BTreeMap<u64, Option<Journal>>, events_max: usize) -> Self {
        let mut first = self.generations.first_key_value().map_or(0, |(_, after)| after.revision);
        for (generation, journal) in earlier.into_iter().rev() {
            let Some(mut journal) = journal else { continue };
            let end = journal.after.revision.saturating_add(journal.tail.events);
            if journal.after.epoch != self.epoch || end != first {
                break;
            }
            first = journal.after.revision;
            self.generations.insert(generation, journal.after);
            journal.events.append(&mut self.events);
            self.events = journal.events;
        }
        self.events.drain(..self.events.len().saturating_sub(events_max));
        self
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn damaged(error: impl ToString) -> Unreadable {
    Unreadable::Damaged(error.to_string())
}

fn read(path: &Path) -> Result<Vec<u8>, Unreadable> {
    let file = File::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Unreadable::Missing,
        _ => damaged(error),
    })?;

    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(damaged)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(damaged(format!("it has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}
