//! Watches a path, including all symbolic links on the way.
//!
//! The watches are on directories, not on files, because a replaced file is a different inode. Each component
//! of the path is an entry of such a directory, and so is each component of a link target. Any of them can be
//! replaced, such as `..data` in a mounted `ConfigMap`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use cluster_sdk::Result;
use notify::{
    Config, Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher as _,
    event::{ModifyKind, RenameMode},
};
use tokio::sync::watch;

use crate::platform::{FILE_CHANGES, WATCHES_ANCESTORS};

/// Maximum number of symbolic links that are followed, as in Linux.
const LINKS_MAX: usize = 40;

/// Watcher of one path. Create another one after each change, as links may have changed.
#[derive(Debug)]
pub(super) struct FileWatcher {
    _watcher: RecommendedWatcher,
    strongest: watch::Receiver<Option<Change>>,
}

/// Kind of a change, ordered by how much it proves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    /// The file may be incomplete: the writer may continue.
    Written,
    /// A file or a link was renamed to a watched name. The file is complete.
    Replaced,
}

impl FileWatcher {
    /// Starts to watch. Returns an error if the system forbids it or has no watches left.
    pub(super) fn new(path: &Path) -> notify::Result<Self> {
        let entries = entries(path);
        let watched = entries.iter().filter(|entry| WATCHES_ANCESTORS || !entry.is_dir());
        let directories: BTreeSet<_> =
            watched.filter_map(|entry| entry.parent()).map(Path::to_owned).collect();
        let (sender, strongest) = watch::channel(None);
        let on_event = move |event| {
            if let Some(change) = change(event, &entries) {
                sender.send_modify(|strongest| *strongest = (*strongest).max(Some(change)));
            }
        };
        let mut watcher =
            RecommendedWatcher::new(on_event, Config::default().with_event_kinds(FILE_CHANGES))?;
        for directory in &directories {
            watcher.watch(directory, RecursiveMode::NonRecursive)?;
        }
        Ok(Self { _watcher: watcher, strongest })
    }

    /// Waits for a change of the file that the path leads to.
    pub(super) async fn changed(&mut self) -> Result<Change> {
        Ok(self.strongest.wait_for(Option::is_some).await?.unwrap_or(Change::Written))
    }

    /// Whether the file was replaced since the watch began.
    pub(super) fn is_replaced(&self) -> bool {
        *self.strongest.borrow() == Some(Change::Replaced)
    }
}

fn change(event: notify::Result<Event>, entries: &BTreeSet<PathBuf>) -> Option<Change> {
    let Some(event) = event.ok().filter(|event| !event.need_rescan()) else {
        // Events were lost, so anything may have changed.
        return Some(Change::Written);
    };
    let is_complete = event.kind == EventKind::Modify(ModifyKind::Name(RenameMode::To));
    let change = if is_complete { Change::Replaced } else { Change::Written };
    event.paths.iter().any(|path| entries.contains(path)).then_some(change)
}

/// Returns the directory entries that a path leads through at the moment, up to the first missing one.
fn entries(path: &Path) -> BTreeSet<PathBuf> {
    let mut entries = BTreeSet::new();
    let mut pending = vec![path.to_owned()];
    for _ in 0..=LINKS_MAX {
        let Some(path) = pending.pop() else { break };
        for step in path.ancestors() {
            let directory = step.parent().and_then(|parent| parent.canonicalize().ok());
            if let Some((directory, name)) = directory.zip(step.file_name()) {
                pending.extend(fs::read_link(step).map(|target| directory.join(target)));
                entries.insert(directory.join(name));
            }
        }
    }
    entries
}
