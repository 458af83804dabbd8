//! Reads a hold's file, which contains the hold's reason. Only a sidecar daemon writes these files.

use std::{
    fs::{self, Metadata},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use crate::{limits::ATTRIBUTE_BYTES_MAX, platform};

/// The reason for a hold that was given none.
pub const NO_REASON: &str = "no reason given";
/// The directory with the holds of a machine that runs our systemd units. They all share it.
pub const MACHINE_DIRECTORY: &str = "cluster-host-machine";

/// What a directory has under a hold's name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry {
    /// A hold with this reason.
    Hold(String),
    /// Anything but a regular file of this user, root or the directory's owner.
    Foreign,
}

/// Returns a file's entry, or `None` if there is none. One that can't be read is still a hold, with the `known` reason.
pub fn read(file: &Path, known: Option<&String>) -> Option<Entry> {
    match try_read(file) {
        Ok(entry) => Some(entry),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            let is_hold = fs::symlink_metadata(file).is_ok_and(|metadata| is_trusted(file, &metadata));
            let unknown = || is_hold.then(|| format!("cannot read {}: {error}", file.display()));
            known.cloned().or_else(unknown).map(Entry::Hold)
        }
    }
}

/// Returns a file's entry.
///
/// # Errors
/// Fails if the file doesn't exist, or can't be read.
pub fn try_read(file: &Path) -> io::Result<Entry> {
    // Others may be able to write to the directory, as they can to a Kubernetes volume.
    if !is_trusted(file, &fs::symlink_metadata(file)?) {
        return Ok(Entry::Foreign);
    }

    // The entry may have been replaced since.
    let opened = platform::open_entry(file)?;
    if !is_trusted(file, &opened.metadata()?) {
        return Ok(Entry::Foreign);
    }

    let mut bytes = Vec::new();
    opened.take(ATTRIBUTE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    if bytes.trim_ascii().is_empty() {
        return Ok(Entry::Hold(NO_REASON.to_owned()));
    }
    Ok(Entry::Hold(String::from_utf8_lossy(bytes.trim_ascii()).into_owned()))
}

/// Returns where a user's own daemons keep their holds and their state, if they aren't systemd services.
pub fn user_directory(env: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let directory = |name| env(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let home = directory("XDG_STATE_HOME").or_else(|| Some(directory("HOME")?.join(".local/state")))?;
    Some(home.join("cluster-host"))
}

fn is_trusted(file: &Path, metadata: &Metadata) -> bool {
    metadata.is_file() && platform::has_trusted_owner(file, metadata)
}
