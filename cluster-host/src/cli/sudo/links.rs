//! Opens a file for root without following other users' symbolic links, which could lead to one of root's secrets.

use std::{
    ffi::OsStr,
    fs::File,
    io,
    os::{fd::OwnedFd, unix::ffi::OsStrExt as _},
    path::{Path, PathBuf},
};

use cluster_loader::Writers;
use rustix::{
    fs::{AtFlags, CWD, FileType, Mode, OFlags, fstat, openat, readlinkat, statat},
    io::Errno,
};

use crate::platform::SEARCH_DIRECTORY;

/// How many links one path may lead through, as on Linux: see `path_resolution(7)`.
const LINKS_MAX: usize = 40;

/// Why a file wasn't opened.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    #[error("root doesn't follow {}, because another user can change that link; pass the file's real path", .0.display())]
    ForeignLink(PathBuf),
    #[error("cannot open the file: {0}")]
    Io(#[from] io::Error),
}

/// A position on the way to a file. Each step starts from an open directory, so nobody can swap in a link behind it.
struct Walk {
    opened: OwnedFd,
    /// The path so far, for errors.
    path: PathBuf,
    links: usize,
}

/// Opens a regular file, or one of this process's own streams.
pub(super) fn open(path: &Path) -> Result<File, OpenError> {
    if is_own_stream(path) {
        return Ok(File::open(path)?);
    }

    let start = if path.is_absolute() { "/" } else { "." };
    let opened = openat(CWD, start, SEARCH_DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let mut walk = Walk { opened, path: PathBuf::new(), links: 0 };
    walk.follow(path)?;

    let file = File::from(walk.opened);
    if file.metadata()?.is_file() { Ok(file) } else { Err(not_regular()) }
}

/// Whether a path stands for a stream that the caller has chosen, such as a pipe into standard input.
pub(super) fn is_own_stream(path: &Path) -> bool {
    path == "/dev/stdin" || path == "/dev/null" || path.parent() == Some("/dev/fd".as_ref())
}

impl Walk {
    fn follow(&mut self, path: &Path) -> Result<(), OpenError> {
        for name in path {
            let entry = statat(&self.opened, name, AtFlags::SYMLINK_NOFOLLOW)?;
            match FileType::from_raw_mode(entry.st_mode) {
                FileType::Symlink => self.follow_link(name, entry.st_uid)?,
                FileType::Directory => self.enter(name, SEARCH_DIRECTORY)?,
                // It may have become a FIFO since, which must not block us.
                FileType::RegularFile => self.enter(name, OFlags::RDONLY | OFlags::NONBLOCK)?,
                _ => return Err(not_regular()),
            }
        }
        Ok(())
    }

    fn follow_link(&mut self, name: &OsStr, owner: u32) -> Result<(), OpenError> {
        // A directory's owner can replace any link in it.
        let root = Writers::this_user();
        if !root.has_user(owner) || !root.has_user(fstat(&self.opened)?.st_uid) {
            return Err(OpenError::ForeignLink(self.path.join(name)));
        }

        self.links += 1;
        if self.links > LINKS_MAX {
            return Err(Errno::LOOP.into());
        }
        let target = readlinkat(&self.opened, name, Vec::new())?;
        self.follow(OsStr::from_bytes(target.as_bytes()).as_ref())
    }

    fn enter(&mut self, name: &OsStr, flags: OFlags) -> Result<(), Errno> {
        self.opened = openat(&self.opened, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        self.path.push(name);
        Ok(())
    }
}

impl From<Errno> for OpenError {
    fn from(error: Errno) -> Self {
        Self::Io(error.into())
    }
}

fn not_regular() -> OpenError {
    io::Error::other("not a regular file").into()
}
