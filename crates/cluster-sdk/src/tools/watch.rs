//! Watches files and directories, including every symlink on the way to them (feature `watch`).
//!
//! The watches are placed on directories rather than files, because replacing a file gives it a new inode. Every
//! component of the path, and of each link target, is an entry in a watched directory. Any of them can be replaced,
//! like `..data` in a mounted `ConfigMap`.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{self, Path, PathBuf},
};

use notify::{
    Config, Event, EventKind, RecommendedWatcher, RecursiveMode, Watcher as _,
    event::{ModifyKind, RenameMode},
};
use tokio::sync::watch;

use super::platform::{FILE_CHANGES, WATCHES_ANCESTORS};

/// How many symlinks to follow, which is the same limit as in Linux.
const LINKS_MAX: usize = 40;

/// Watches a set of paths for changes.
///
/// Create the watcher before you read the files, so that you don't miss a change. Create a new one after each change,
/// because links and directories may have been replaced.
///
/// It uses inotify on Linux and `FSEvents` on macOS. Neither sees changes that other machines make on a
/// network file system.
#[derive(Debug)]
pub struct FileWatcher {
    _watcher: RecommendedWatcher,
    strongest: watch::Receiver<Change>,
}

/// The kind of change, ordered from the weakest guarantee to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The file may be incomplete, because the writer may not be done yet.
    Written,
    /// A file or link was renamed to a watched name, so the file is complete.
    Replaced,
}

impl FileWatcher {
    /// Starts watching `paths`, which don't have to exist. If a path is a directory, its entries are watched too. This
    /// blocks on a few file system calls.
    ///
    /// # Errors
    /// Fails if the system has run out of watches, or doesn't permit watching a file's directory.
    pub fn new<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> io::Result<Self> {
        let paths = paths.into_iter().map(path::absolute).collect::<io::Result<Vec<_>>>()?;
        let entries: BTreeSet<_> = paths.iter().flat_map(|path| entries(path)).collect();
        let listed: BTreeSet<_> =
            paths.iter().filter(|path| path.is_dir()).filter_map(|path| path.canonicalize().ok()).collect();
        let parents = |of_directories: bool| {
            let entries = entries.iter().filter(move |entry| entry.is_dir() == of_directories);
            entries.filter_map(|entry| entry.parent()).map(Path::to_owned)
        };
        let required: BTreeSet<_> = parents(false).chain(listed.iter().cloned()).collect();
        let mut all = required.clone();
        if WATCHES_ANCESTORS {
            all.extend(parents(true));
        }

        let (sender, strongest) = watch::channel(Change::Written);
        let is_watched = move |path: &PathBuf| {
            entries.contains(path) || path.parent().is_some_and(|it| listed.contains(it))
        };
        let on_event = move |event| {
            if let Some(change) = change(event, &is_watched) {
                sender.send_modify(|strongest| *strongest = (*strongest).max(change));
            }
        };
        let config = Config::default().with_event_kinds(FILE_CHANGES);
        let mut watcher = RecommendedWatcher::new(on_event, config).map_err(io::Error::other)?;
        // Watch parents first, so that they report any directory that is removed in the meantime. An unreadable
        // ancestor is fine.
        for directory in &all {
            if let Err(error) = watcher.watch(directory, RecursiveMode::NonRecursive)
                && required.contains(directory)
                && directory.exists()
            {
                return Err(io::Error::other(error));
            }
        }
        Ok(Self { _watcher: watcher, strongest })
    }

    /// Waits for the next change, and returns the strongest one since the watch began.
    ///
    /// # Errors
    /// Fails if the watcher's thread has exited.
    pub async fn changed(&mut self) -> io::Result<Change> {
        self.strongest.changed().await.map_err(io::Error::other)?;
        Ok(*self.strongest.borrow())
    }

    /// Whether a file has been replaced since the watch began.
    #[must_use]
    pub fn is_replaced(&self) -> bool {
        *self.strongest.borrow() == Change::Replaced
    }
}

fn change(event: notify::Result<Event>, is_watched: impl Fn(&PathBuf) -> bool) -> Option<Change> {
    let Some(event) = event.ok().filter(|event| !event.need_rescan()) else {
        // Events were lost, so anything may have changed.
        return Some(Change::Written);
    };
    let is_complete = event.kind == EventKind::Modify(ModifyKind::Name(RenameMode::To));
    let change = if is_complete { Change::Replaced } else { Change::Written };
    event.paths.iter().any(is_watched).then_some(change)
}

/// Returns the directory entries that a path currently passes through, up to the first missing one.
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
