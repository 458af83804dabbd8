//! Corrects the permissions of a file that an earlier release has written.

use std::{
    fs::{File, Permissions},
    io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use rustix::fs::{Mode, OFlags};

const PERMISSIONS: u32 = 0o7777;

/// Gives a regular file this mode. Any kind of link is left alone, because it could lead to another file.
pub(crate) fn correct_mode(file: &Path, mode: u32) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let opened = File::from(rustix::fs::open(file, flags, Mode::empty())?);
    let metadata = opened.metadata()?;

    if metadata.is_file() && metadata.nlink() == 1 && metadata.mode() & PERMISSIONS != mode {
        opened.set_permissions(Permissions::from_mode(mode))?;
    }
    Ok(())
}
