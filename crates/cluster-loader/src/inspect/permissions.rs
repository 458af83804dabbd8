//! Checks that only the expected [`Writers`] can change a file, or redirect its path.

use std::{
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Component, Path, PathBuf},
};

use super::{RejectReason, Writers};

const GROUP_WRITE: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;
const PERMISSIONS: u32 = 0o7777;

/// Follows a path one name at a time, and checks each directory, link and file on the way. Returns the path without
/// links, which only `writers` can redirect.
pub(super) fn resolve(path: &Path, writers: &Writers) -> Result<PathBuf, RejectReason> {
    // This reports a missing target, and rules out a loop of links.
    fs::metadata(path)?;

    let mut resolved = PathBuf::new();
    follow(&mut resolved, &std::path::absolute(path)?, writers)?;
    Ok(resolved)
}

fn follow(resolved: &mut PathBuf, path: &Path, writers: &Writers) -> Result<(), RejectReason> {
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }

        resolved.push(component);
        let metadata = resolved.symlink_metadata()?;
        check_entry(resolved, &metadata, writers)?;

        if metadata.is_symlink() {
            let target = resolved.read_link()?;
            resolved.pop();
            follow(resolved, &target, writers)?;
        }
    }
    Ok(())
}

/// Checks the owner and the mode of one file, directory or link.
pub(super) fn check_entry(path: &Path, metadata: &Metadata, writers: &Writers) -> Result<(), RejectReason> {
    if !writers.has_user(metadata.uid()) {
        return Err(RejectReason::OtherOwner { path: path.to_owned(), uid: metadata.uid() });
    }

    // A link's mode means nothing. In a sticky directory, other users can only add entries, which then belong to them.
    let mode = metadata.mode() & PERMISSIONS;
    if metadata.is_symlink() || (metadata.is_dir() && mode & STICKY != 0) {
        return Ok(());
    }

    if mode & OTHERS_WRITE != 0 {
        return Err(RejectReason::WorldWritable { path: path.to_owned(), mode });
    }
    if mode & GROUP_WRITE != 0 && (!writers.has_group(metadata.gid()) || has_access_list(path)) {
        return Err(RejectReason::GroupWritable { path: path.to_owned(), mode });
    }
    Ok(())
}

/// Whether a file has a POSIX access control list. Its mode's group bits then stand for everyone on the list: see acl(5).
fn has_access_list(path: &Path) -> bool {
    // With an empty buffer, this only asks for the attribute's size.
    rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0]).is_ok()
}
