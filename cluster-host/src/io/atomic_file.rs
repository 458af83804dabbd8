//! Writes files so that a crash never leaves one half-written.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

/// Atomically replaces a file's content.
///
/// If the machine crashes, the file has either the old content or the new. A process that has the old file open can
/// still read it.
pub(crate) fn atomic_write(content: &[u8], path: &Path, mode: u32) -> io::Result<()> {
    atomic_write_with(|file| file.write_all(content), path, mode).map(drop)
}

/// Like [`atomic_write`], but `fill` writes the content. Returns the file, which is still open at its end.
pub(crate) fn atomic_write_with(
    fill: impl FnOnce(&mut File) -> io::Result<()>,
    path: &Path,
    mode: u32,
) -> io::Result<File> {
    let mut temporary = OsString::from(path);
    temporary.push(".new");
    let write = || {
        let mut options = fs::OpenOptions::new();
        // In a shared directory, an existing entry could be a link to another file.
        remove_if_present(temporary.as_ref())?;
        let mut file = options.write(true).create_new(true).mode(mode).open(&temporary)?;
        // Root's umask must not hide the file from the daemon. Some file systems don't support modes.
        let _unsupported = file.set_permissions(fs::Permissions::from_mode(mode));
        fill(&mut file)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        // The rename only survives a crash once the directory is synced.
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(directory.unwrap_or_else(|| Path::new(".")))?.sync_all()?;
        Ok(file)
    };
    let written = write();
    if written.is_err() {
        let _nothing_to_remove = fs::remove_file(&temporary);
    }
    written
}

pub(crate) fn remove_if_present(file: &Path) -> io::Result<()> {
    fs::remove_file(file)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
