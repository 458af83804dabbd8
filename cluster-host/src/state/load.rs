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

use cluster_core::{Epoch, Event, Member, Snapshot, TopologyName};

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
    pub(super) damaged: Vec<DamagedFile>,
    /// Files in a newer format. If there is one, nothing is restored, because the other files are out of date.
    pub(super) newer: Vec<PathBuf>,
}

/// What it takes to continue an epoch.
#[derive(Debug)]
pub(super) struct History {
    pub(super) epoch: Epoch,
    /// The latest events, up to the snapshot's revision.
    pub(super) events: Vec<Event>,
    /// For each generation in use, the revision before its first event.
    pub(super) generations: BTreeMap<u64, u64>,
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

#[derive(Debug)]
pub(super) struct DamagedFile {
    pub(super) path: PathBuf,
    pub(super) reason: String,
}

struct StoredSnapshot {
    generation: u64,
    epoch: Epoch,
    snapshot: Snapshot,
    sources: Sources,
}

struct Journal {
    epoch: Epoch,
    /// Revision before the first event.
    after: u64,
    events: Vec<Event>,
    bytes: u64,
    is_damaged: bool,
    is_same_boot: bool,
}

/// Reads a state directory's files.
struct StateReader<'a> {
    directory: &'a StateDirectory,
    key: &'a StoreKey,
    interner: Interner,
    damaged: Vec<DamagedFile>,
    newer: Vec<PathBuf>,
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
    let mut loaded =
        LoadedState { last_generation: generations.last().copied().unwrap_or(0), ..LoadedState::default() };
    let mut reader =
        StateReader { directory, key, interner: Interner::default(), damaged: Vec::new(), newer: Vec::new() };
    let mut earlier = reader.journals(&generations)?;

    // Empty journals don't count. If the first start after a reboot fails, it leaves one behind, next to a
    // snapshot that still describes the local node as it was before the reboot.
    let last_written = earlier.values().flatten().rfind(|journal| !journal.events.is_empty());
    loaded.is_same_boot = last_written.is_some_and(|journal| journal.is_same_boot);

    if let Some(mut base) = reader.newest_snapshot(&generations)?
        && reader.newer.is_empty()
    {
        let later = earlier.split_off(&base.generation);
        loaded.history =
            reader.replay(&mut base, later).map(|history| history.extend_back(earlier, events_max));
        (loaded.snapshot, loaded.sources) = (base.snapshot, base.sources);
    }
    (loaded.damaged, loaded.newer) = (reader.damaged, reader.newer);
    Ok(loaded)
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
            let journal = match self.journal(&path) {
                Ok(journal) => Some(journal),
                // The host exited before this generation began: a snapshot is written after its journal.
                Err(Unreadable::Unfinished) if !self.directory.snapshot(*generation).exists() => continue,
                Err(unreadable) => {
                    self.note_unreadable(&path, unreadable)?;
                    None
                }
            };
            journals.insert(*generation, journal);
        }
        Ok(journals)
    }

    fn newest_snapshot(&mut self, generations: &BTreeSet<u64>) -> Result<Option<StoredSnapshot>, StateError> {
        for generation in generations.iter().rev() {
            let path = self.directory.snapshot(*generation);
            match self.snapshot(&path, *generation) {
                Ok(snapshot) => return Ok(Some(snapshot)),
                Err(unreadable) => self.note_unreadable(&path, unreadable)?,
            }
        }
        Ok(None)
    }

    /// Applies the journals to the snapshot. Returns `None` if published events are lost.
    fn replay(
        &mut self,
        base: &mut StoredSnapshot,
        journals: BTreeMap<u64, Option<Journal>>,
    ) -> Option<History> {
        let (mut events, mut generations, mut tail) = (Vec::new(), BTreeMap::new(), None);
        for (generation, journal) in journals {
            let path = self.directory.journal(generation);
            let Some(journal) = journal else {
                self.note_damage(&path, "missing");
                return None;
            };
            if (journal.epoch, journal.after) != (base.epoch, base.snapshot.revision) {
                if journal.events.is_empty() && generation != base.generation {
                    // The host exited before this generation's snapshot was complete.
                    continue;
                }
                self.note_damage(&path, "does not continue the previous journal");
                return None;
            }
            for event in &journal.events {
                base.snapshot.apply(event);
            }
            if journal.is_damaged {
                self.note_damage(&path, &format!("damaged after revision {}", base.snapshot.revision));
                return None;
            }
            tail = Some(JournalTail {
                generation,
                bytes: journal.bytes,
                events: journal.events.len() as u64,
                is_same_boot: journal.is_same_boot,
            });
            generations.insert(generation, journal.after);
            events.extend(journal.events);
        }
        Some(History { epoch: base.epoch, events, generations, tail: tail? })
    }

    fn note_unreadable(&mut self, path: &Path, unreadable: Unreadable) -> Result<(), StateError> {
        match unreadable {
            Unreadable::Missing => {}
            Unreadable::Damaged(reason) => self.note_damage(path, &reason),
            Unreadable::Unfinished => self.note_damage(path, "the first line is incomplete"),
            Unreadable::NewerFormat => self.newer.push(path.to_owned()),
            Unreadable::Rejected(error) => return Err(error),
        }
        Ok(())
    }

    fn note_damage(&mut self, path: &Path, reason: &str) {
        if !self.damaged.iter().any(|file| file.path == path) {
            self.damaged.push(DamagedFile { path: path.to_owned(), reason: reason.to_owned() });
        }
    }

    fn snapshot(&mut self, path: &Path, generation: u64) -> Result<StoredSnapshot, Unreadable> {
        let bytes = read(path)?;
        let mut lines = Lines::new(&bytes);
        let header = self.header(&mut lines, FileKind::Snapshot)?;
        let mut snapshot =
            Snapshot { revision: header.revision, is_isolated: header.isolated, ..Snapshot::default() };
        for line in lines.by_ref() {
            let member: Member = serde_json::from_slice(line).map_err(damaged)?;
            let member = self.interner.member(member);
            snapshot.members.insert(member);
        }
        let members = snapshot.members.len();
        if lines.end != ReadEnd::Complete || members as u64 != header.members {
            return Err(Unreadable::Damaged(format!("{members} of {} members are readable", header.members)));
        }
        let mut sources = Sources::new();
        for (name, source) in &header.sources {
            sources.insert(TopologyName::try_new(name).map_err(damaged)?, source.clone());
        }
        Ok(StoredSnapshot { generation, epoch: header.epoch, snapshot, sources })
    }

    fn journal(&mut self, path: &Path) -> Result<Journal, Unreadable> {
        let bytes = read(path)?;
        let mut lines = Lines::new(&bytes);
        let header = self.header(&mut lines, FileKind::Journal)?;
        let (epoch, after) = (header.epoch, header.revision);
        let mut events: Vec<Event> = Vec::new();
        let mut readable = lines.read;
        while let Some(line) = lines.next() {
            let event: Option<Event> = serde_json::from_slice(line).ok();
            let event = event.map(|event| self.interner.event(event));
            let next = after.saturating_add(events.len() as u64).saturating_add(1);
            let Some(event) = event.filter(|event| event.revision == next) else {
                lines.end = ReadEnd::Damaged;
                break;
            };
            events.push(event);
            readable = lines.read;
        }
        Ok(Journal {
            epoch,
            after,
            events,
            bytes: readable as u64,
            is_damaged: lines.end == ReadEnd::Damaged,
            is_same_boot: header.boot_id.is_some() && header.boot_id == self.key.boot_id,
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
                ReadEnd::Damaged => Unreadable::Damaged("the first line is damaged".to_owned()),
                ReadEnd::Complete | ReadEnd::Incomplete => Unreadable::Unfinished,
            });
        };
        let FormatNumber { format } = serde_json::from_slice(line).map_err(damaged)?;
        if format > FORMAT {
            return Err(Unreadable::NewerFormat);
        }
        let header: FileHeader = serde_json::from_slice(line).map_err(damaged)?;
        if header.kind != kind {
            return Err(Unreadable::Damaged("it is a file of another kind".to_owned()));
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
        let mut first = self.generations.first_key_value().map_or(0, |(_, after)| *after);
        for (generation, journal) in earlier.into_iter().rev() {
            let Some(mut journal) = journal else { continue };
            let end = journal.after.saturating_add(journal.events.len() as u64);
            if journal.epoch != self.epoch || end != first {
                break;
            }
            first = journal.after;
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
    let content = || -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
        }
        Ok(bytes)
    };
    content().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Unreadable::Missing,
        _ => damaged(error),
    })
}
