//! The state directory's permissions, lock and file names.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
    process::geteuid,
};
use tracing::warn;

use super::StateError;
use crate::{config::Config, io::retry};

pub(super) const JOURNAL: &str = "journal";
pub(super) const SERVICES: &str = "services.json";
/// What takes the place of the node's name in the directory of a daemon without `[node]`, followed by a hash.
const WATCHER: &str = "watcher-";
const LOCK: &str = "lock";
pub(super) const DIRECTORY_MODE: u32 = 0o700;
pub(super) const FILE_MODE: u32 = 0o600;
pub(super) const OTHERS_WRITE: u32 = 0o022;
const PERMISSIONS: u32 = 0o7777;

/// A state directory that this process has locked.
#[derive(Debug)]
pub(super) struct StateDirectory {
    path: PathBuf,
    /// The operating system releases the lock when the process exits.
    _lock: File,
}

impl StateDirectory {
    /// Locks a directory, creating it if necessary.
    pub(super) fn lock(path: &Path) -> Result<Self, StateError> {
        let unusable = |path: &Path, error| StateError::Unusable { path: path.to_owned(), error };
        DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(path)
            .map_err(|error| unusable(path, error))?;
        let metadata = fs::metadata(path).map_err(|error| unusable(path, error))?;
        let (uid, euid, mode) = (metadata.uid(), geteuid().as_raw(), metadata.mode() & PERMISSIONS);
        if uid != euid && uid != 0 {
            return Err(StateError::WrongOwner { path: path.to_owned(), uid, euid });
        }
        if mode & OTHERS_WRITE != 0 {
            return Err(StateError::Writable { path: path.to_owned(), mode });
        }
        let file = path.join(LOCK);
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(false).mode(FILE_MODE);
        let lock = options.open(&file).or_else(|error| open_read_only(path).ok_or(error));
        let lock = lock.map_err(|error| unusable(&file, error))?;
        let attempt = || flock(&lock, FlockOperation::NonBlockingLockExclusive);
        match retry::retry_while_busy(attempt, |error| *error == Errno::WOULDBLOCK) {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock }),
            Err(Errno::WOULDBLOCK) => Err(StateError::Locked { path: path.to_owned() }),
            Err(error) => Err(unusable(&file, error.into())),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn journal(&self) -> PathBuf {
        self.path.join(JOURNAL)
    }

    /// Copies a journal that can't be read in full, so that it can be inspected later. Returns the copy's path.
    pub(super) fn keep_copy(&self, extension: &str) -> PathBuf {
        let copy = self.journal().with_extension(extension);
        if let Err(error) = fs::copy(self.journal(), &copy) {
            warn!(file = %copy.display(), err = %error, "cannot keep a copy of the saved state");
        }
        copy
    }
}

/// Opens something to lock on a disk that is read-only or full. The saved state may have a hold, so it has to be read,
/// and the saver will report that it can't write. Returns `None` if there is nothing to read.
fn open_read_only(directory: &Path) -> Option<File> {
    File::open(directory.join(LOCK)).or_else(|_missing| File::open(directory.join(JOURNAL))).ok()
}

/// Returns where a daemon saves its state unless the configuration says otherwise. Each node gets its own directory in `home`, so
/// that several daemons can run on one machine.
pub(crate) fn default_directory(home: &Path, cluster: &str, node: &str) -> PathBuf {
    home.join(format!("{cluster}-{node}").replace('/', "_"))
}

/// Returns what may be the default directories of a cluster's daemons.
pub(super) fn default_directories(home: &Path, cluster: &str) -> Vec<PathBuf> {
    let prefix = format!("{cluster}-").replace('/', "_");
    let entries = fs::read_dir(home).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
        .map(|entry| entry.path())
        .collect()
}

/// Returns the [default directory](default_directory) of the daemon that has read `config` from `file`.
pub(crate) fn default_directory_of(home: &Path, config: &Config, file: &Path) -> PathBuf {
    let node = config.node.as_ref().map_or_else(|| watcher_name(file), |node| node.name.to_string());
    default_directory(home, &config.cluster, &node)
}

/// Names the state of a daemon without `[node]`. Only their config files tell those on one machine apart, and the name must not
/// change as services come and go.
pub(crate) fn watcher_name(file: &Path) -> String {
    let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    format!("{WATCHER}{:08x}", crc32fast::hash(file.as_os_str().as_encoded_bytes()))
}

/// Whether a default directory has a [`watcher_name`].
pub(super) fn is_named_after_a_file(directory: &Path, cluster: &str) -> bool {
    let prefix = default_directory(&directory.with_file_name(""), cluster, WATCHER);
    directory.as_os_str().as_encoded_bytes().starts_with(prefix.as_os_str().as_encoded_bytes())
}

/// Whether a daemon is running with this state directory.
pub(super) fn is_in_use(directory: &Path) -> bool {
    let lock = File::open(directory.join(LOCK));
    lock.is_ok_and(|lock| flock(&lock, FlockOperation::NonBlockingLockShared).is_err())
}
