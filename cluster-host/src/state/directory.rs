//! The state directory's permissions, lock and file names.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
    process::geteuid,
};
use tracing::warn;

use super::{StateError, limits::DAMAGED_FILES_MAX};
use crate::io::{atomic_file::remove_if_present, retry};

const SNAPSHOT: &str = "snapshot";
const JOURNAL: &str = "journal";
pub(super) const DAMAGED: &str = "damaged";
/// The extension added to a file in a newer version's format.
pub(super) const NEWER: &str = "newer";
/// The extension that a snapshot has until it is complete.
const NEW: &str = "new";
const LOCK: &str = "lock";
const DIRECTORY_MODE: u32 = 0o700;
pub(super) const FILE_MODE: u32 = 0o600;
const OTHERS_WRITE: u32 = 0o022;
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
        let lock = options.open(&file).map_err(|error| unusable(&file, error))?;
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

    pub(super) fn snapshot(&self, generation: u64) -> PathBuf {
        self.path.join(format!("{generation:010}.{SNAPSHOT}"))
    }

    pub(super) fn journal(&self, generation: u64) -> PathBuf {
        self.path.join(format!("{generation:010}.{JOURNAL}"))
    }

    /// Returns the generations that have a file. Removes incomplete snapshots.
    pub(super) fn generations(&self) -> io::Result<BTreeSet<u64>> {
        let mut generations = BTreeSet::new();
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            let extension = path.extension().and_then(|extension| extension.to_str());
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            match (stem, extension) {
                (Some(stem), Some(SNAPSHOT | JOURNAL)) => generations.extend(stem.parse::<u64>().ok()),
                (Some(stem), Some(NEW)) if stem.ends_with(SNAPSHOT) => fs::remove_file(&path)?,
                _ => {}
            }
        }
        Ok(generations)
    }

    /// Removes a generation's files.
    pub(super) fn remove(&self, generation: u64) {
        for file in [self.snapshot(generation), self.journal(generation)] {
            if let Err(error) = remove_if_present(&file) {
                warn!(file = %file.display(), err = %error, "cannot remove a file of the state directory");
            }
        }
    }

    /// Renames an unreadable file by adding an extension, so that it can be inspected later. Returns the new path.
    pub(super) fn set_aside(&self, file: &Path, extension: &str) -> PathBuf {
        let aside = file.with_added_extension(extension);
        if let Err(error) = fs::rename(file, &aside) {
            warn!(file = %file.display(), err = %error, "cannot rename a file of the state directory");
        }
        self.limit_files(extension);
        aside
    }

    fn limit_files(&self, extension: &str) {
        let all = fs::read_dir(&self.path).into_iter().flatten().flatten().map(|entry| entry.path());
        // The names sort by age.
        let files: BTreeSet<PathBuf> =
            all.filter(|path| path.extension() == Some(extension.as_ref())).collect();
        for file in files.iter().take(files.len().saturating_sub(DAMAGED_FILES_MAX)) {
            let _tried_again_later = fs::remove_file(file);
        }
    }

    /// Flushes the directory's entries to disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }
}
