//! Reads the journal.
//!
//! Each line describes a whole member, so a damaged one is simply skipped. The member's source will correct it.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufRead, BufReader, Read as _},
    path::Path,
    slice,
    sync::Arc,
};

use cluster_core::{Epoch, Event, Snapshot};
use libcluster_engine::Retention;
use serde::Deserialize;
use tracing::warn;

use super::{
    Sources, StateError,
    crashes::Crashes,
    directory::{JOURNAL, StateDirectory},
    record::{self, Entry, FORMAT, Header, StoreKey},
    restore::Interner,
};

/// How much of the file is read.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// A locked state directory, and what it held.
#[derive(Debug)]
pub(crate) struct RestoredState {
    pub(super) directory: StateDirectory,
    pub(crate) key: StoreKey,
    pub(crate) content: JournalContent,
}

/// What could be read of a journal.
#[derive(Debug, Default)]
pub(crate) struct JournalContent {
    /// The members as of the last saved event.
    pub(crate) snapshot: Snapshot,
    pub(crate) sources: Sources,
    /// Whether the last event was saved since the machine booted.
    pub(crate) is_same_boot: bool,
    /// `None` if nothing was restored.
    pub(super) epoch: Option<Epoch>,
    /// The latest events, without a gap up to the snapshot's revision.
    pub(super) events: VecDeque<Event>,
    /// The number of events in the file, including those that have expired.
    pub(super) file_events: usize,
    pub(super) crashes: Crashes,
    pub(super) retention: Retention,
    /// Whether the file is intact, and ends with the mark of a clean stop.
    pub(super) has_stopped: bool,
    /// Where its last complete line ends, not counting that mark.
    pub(super) length: u64,
    /// The first problem with the file.
    damage: Option<String>,
}

/// The part of the header that no format may change.
#[derive(Deserialize)]
struct FormatNumber {
    format: u32,
}

impl RestoredState {
    /// Locks a directory and reads it. The journal stays as it is, so a start that fails later loses nothing.
    pub(crate) fn open(path: &Path, key: StoreKey) -> Result<Self, StateError> {
        let directory = StateDirectory::lock(path)?;
        let content = match File::open(directory.journal()) {
            Ok(file) => read(BufReader::new(file.take(FILE_BYTES_MAX)), &directory, &key)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => JournalContent::default(),
            Err(error) => JournalContent::unreadable(error.to_string()),
        };

        if let Some(reason) = &content.damage {
            let copy = directory.keep_copy("damaged");
            warn!(err = reason, copy = %copy.display(), "saved state is damaged; restoring what can be read");
        }
        Ok(Self { directory, key, content })
    }

    /// Returns the directory.
    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }
}

fn read(
    mut file: impl BufRead,
    directory: &StateDirectory,
    key: &StoreKey,
) -> Result<JournalContent, StateError> {
    let mut line = Vec::new();
    if let Err(error) = file.read_until(b'\n', &mut line) {
        return Ok(JournalContent::unreadable(error.to_string()));
    }
    if record::parse::<FormatNumber>(&line).is_some_and(|header| header.format > FORMAT) {
        let copy = directory.keep_copy("newer");
        let help = "if this node was drained or had attributes set at run time, set them again";
        warn!(copy = %copy.display(), help, "saved state has a newer format; starting without it");
        return Ok(JournalContent::default());
    }
    let Some(header) = record::parse::<Header>(&line) else {
        return Ok(JournalContent::unreadable("the first line is not valid".to_owned()));
    };
    check_key(&header, key, directory.path())?;

    let mut content = JournalContent { length: line.len() as u64, ..JournalContent::default() };
    content.apply_header(header, key);
    if let Err(error) = content.read_entries(file, key) {
        content.damage = Some(error.to_string());
    }

    if content.damage.is_some() {
        content.has_stopped = false;
    }
    if content.events.back().is_some_and(|last| last.revision != content.snapshot.revision) {
        content.events.clear();
    }
    Ok(content)
}

/// Checks that the file belongs to this host.
fn check_key(header: &Header, key: &StoreKey, path: &Path) -> Result<(), StateError> {
    let wrong_key = |key, found: &str, configured: &str| StateError::WrongKey {
        path: path.to_owned(),
        key,
        found: found.to_owned(),
        configured: configured.to_owned(),
    };
    if header.cluster != key.cluster {
        return Err(wrong_key("cluster", &header.cluster, &key.cluster));
    }

    // The host part may differ, because a machine that was cloned or got a new address must still start.
    if let (Some(found), Some(configured)) = (&header.node, &key.node)
        && found.as_str().split('@').next() != configured.as_str().split('@').next()
    {
        return Err(wrong_key("node", found.as_str(), configured.as_str()));
    }
    Ok(())
}

impl JournalContent {
    /// Reads another daemon's journal, without locking or changing anything. Returns `None` if there is none for this key.
    pub(crate) fn of_other_daemon(directory: &Path, key: &StoreKey) -> Option<Self> {
        let mut file = BufReader::new(File::open(directory.join(JOURNAL)).ok()?.take(FILE_BYTES_MAX));
        let mut line = Vec::new();
        file.read_until(b'\n', &mut line).ok()?;
        let header = record::parse::<Header>(&line).filter(|header| header.format <= FORMAT)?;
        check_key(&header, key, directory).ok()?;

        let mut content = Self::default();
        content.apply_header(header, key);
        let _damaged = content.read_entries(file, key);
        Some(content)
    }

    fn unreadable(reason: String) -> Self {
        Self { damage: Some(reason), ..Self::default() }
    }

    fn apply_header(&mut self, header: Header, key: &StoreKey) {
        self.snapshot.revision = header.revision;
        self.snapshot.is_isolated = header.isolated;
        self.sources = header.sources;
        self.is_same_boot = header.boot_id.is_some() && header.boot_id == key.boot_id;
        self.epoch = Some(header.epoch);
        self.crashes = header.crashes;
        self.retention = header.retention;
    }

    /// Reads the lines after the first.
    fn read_entries(&mut self, mut file: impl BufRead, key: &StoreKey) -> io::Result<()> {
        let mut offset = self.length;
        let mut interner = Interner::default();
        let mut line = Vec::new();

        while file.read_until(b'\n', &mut line)? > 0 {
            let entry = record::parse::<Entry>(&line);
            // An incomplete last line is normal after a crash.
            if entry.is_none() && line.ends_with(b"\n") {
                self.damage.get_or_insert_with(|| format!("the line at byte {offset} is not valid"));
            }

            let Entry { member, event, removed, header, stopped } = entry.unwrap_or_default();
            if let Some(member) = member {
                self.snapshot.members.insert(interner.member(Arc::unwrap_or_clone(member)));
            }
            if let Some(event) = event {
                self.add_event(interner.event(event));
            }
            if let Some(name) = removed {
                self.snapshot.members.remove(&name);
            }
            if let Some(header) = header {
                self.apply_header(*header, key);
            }
            self.has_stopped = stopped;

            offset += line.len() as u64;
            if line.ends_with(b"\n") && !stopped {
                self.length = offset;
            }
            line.clear();
        }
        Ok(())
    }

    fn add_event(&mut self, event: Event) {
        if event.revision > self.snapshot.revision {
            self.snapshot.apply(&event);
            self.retention.record(slice::from_ref(&event), &self.snapshot);
        }

        // A subscriber can't resume across a gap in the revisions, so the events before one are useless.
        if self.events.back().is_some_and(|last| last.revision.checked_add(1) != Some(event.revision)) {
            self.events.clear();
        }
        if self.events.len() >= self.retention.events_max() {
            self.events.pop_front();
        }
        self.events.push_back(event);
        self.file_events += 1;
    }
}
