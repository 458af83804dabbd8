//! Watches files and directories, including all symbolic links on the way to them.
//!
//! The watches are on directories, not on files, because a replaced file is a different inode. Each component
//! of the path is an entry of such a directory, and so is each component of a link target. Any of them can be
//! replaced, such as `..data` in a mounted `ConfigMap`.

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

use crate::platform::{FILE_CHANGES, WATCHES_ANCESTORS};

/// Maximum number of symbolic links that are followed, as in Linux.
const LINKS_MAX: usize = 40;

/// Watcher of some paths. Create another one after each change, because links and directories may have been
/// replaced. To miss no change, create it before you read the files.
///
/// It uses inotify on Linux, and `FSEvents` on macOS. Both miss changes that other machines make on a network
/// file system.
#[derive(Debug)]
pub struct FileWatcher {
    _watcher: RecommendedWatcher,
    strongest: watch::Receiver<Change>,
}

/// Kind of a change, ordered by how much it proves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The file may be incomplete: the writer may continue.
    Written,
    /// A file or a link was renamed to a watched name. The file is complete.
    Replaced,
}

impl FileWatcher {
    /// Starts to watch paths, which need not exist. If a path is a directory, its entries are watched too.
    /// This call blocks for some file operations.
    ///
    /// # Errors
    /// The system has no watches left, or forbids to watch the directory of a file.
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
        // Parents come first, so they report a directory that is removed meanwhile. An ancestor may be
        // unreadable.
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
    /// The thread of the watcher has ended.
    pub async fn changed(&mut self) -> io::Result<Change> {
        self.strongest.changed().await.map_err(io::Error::other)?;
        Ok(*self.strongest.borrow())
    }

    /// Whether a file was replaced since the watch began.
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
