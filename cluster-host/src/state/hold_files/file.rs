//! Reads and writes one hold's file.

use std::{
    fs::{self, DirBuilder, File, Metadata},
    io::{self, Read as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::Path,
};

use libcluster_engine::limits::ATTRIBUTE_BYTES_MAX;
use rustix::{
    fs::{Mode, OFlags},
    process::geteuid,
};

use crate::{
    io::atomic_file::{atomic_write, remove_if_present},
    state::directory::{DIRECTORY_MODE, FILE_MODE},
};

/// The reason for a hold that was given none.
pub(crate) const NO_REASON: &str = "no reason given";

/// What the directory has under a hold's name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// A hold with this reason.
    Hold(String),
    /// Anything but a regular file of the daemon's user or root.
    Foreign,
}

/// Returns a file's entry, or `None` if there is none. One that can't be read is still a hold, with the `known` reason.
pub(super) fn read(file: &Path, known: Option<&String>) -> Option<Entry> {
    match try_read(file) {
        Ok(entry) => Some(entry),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            let is_hold = fs::symlink_metadata(file).is_ok_and(|metadata| is_trusted(&metadata));
            let unknown = || is_hold.then(|| format!("cannot read {}: {error}", file.display()));
            known.cloned().or_else(unknown).map(Entry::Hold)
        }
    }
}

fn try_read(file: &Path) -> io::Result<Entry> {
    // Others may be able to write to the directory, as they can to a Kubernetes volume.
    if !is_trusted(&fs::symlink_metadata(file)?) {
        return Ok(Entry::Foreign);
    }

    // The entry may have been replaced since, and opening a named pipe would hang.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let opened = File::from(rustix::fs::open(file, flags, Mode::empty())?);
    if !is_trusted(&opened.metadata()?) {
        return Ok(Entry::Foreign);
    }

    let mut bytes = Vec::new();
    opened.take(ATTRIBUTE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    if bytes.trim_ascii().is_empty() {
        return Ok(Entry::Hold(NO_REASON.to_owned()));
    }
    Ok(Entry::Hold(String::from_utf8_lossy(bytes.trim_ascii()).into_owned()))
}

fn is_trusted(metadata: &Metadata) -> bool {
    metadata.is_file() && (metadata.uid() == 0 || metadata.uid() == geteuid().as_raw())
}

/// Writes a hold, or removes it if there is no reason. Without a file, only that can succeed.
pub(super) fn save(file: Option<&Path>, reason: Option<&str>) -> Result<(), String> {
    match (file, reason) {
        (Some(file), _) => write(file, reason).map_err(|error| {
            format!(
                "cannot write {}: {error}; make its directory writable, or set $STATE_DIRECTORY to one that is",
                file.display()
            )
        }),
        (None, Some(_)) => Err("the daemon has neither $STATE_DIRECTORY nor $HOME".to_owned()),
        (None, None) => Ok(()),
    }
}

fn write(file: &Path, reason: Option<&str>) -> io::Result<()> {
    // Cancelling nothing has to work on a read-only file system too.
    if reason.is_none() && !file.exists() {
        return Ok(());
    }

    let directory = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(directory)?;
    // The daemons take turns, because they share the temporary file. Some network file systems can't lock a directory.
    let opened = File::open(directory)?;
    let _unsupported = opened.lock();

    match reason {
        // Another daemon has received the same request, and has saved it.
        Some(reason) if try_read(file).is_ok_and(|entry| entry == Entry::Hold(reason.to_owned())) => {}
        Some(reason) => return atomic_write(format!("{reason}\n").as_bytes(), file, FILE_MODE),
        None => remove_if_present(file)?,
    }
    let _unsupported = opened.unlock();
    opened.sync_all()
}
