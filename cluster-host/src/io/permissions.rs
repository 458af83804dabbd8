//! Finds out whether another user can change a file.
//!
//! The daemon trusts the files that it's pointed at. This is for files that it or a command finds by itself,
//! or that belong to another user's daemon. Config files and plugins run code, so whoever can change them would get the
//! caller's rights.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Component, Path, PathBuf},
};

use nix::unistd::Uid;

use crate::platform;

const GROUP_WRITE: u32 = 0o020;
const OTHERS_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;
const PERMISSIONS: u32 = 0o7777;
/// The user ID that the kernel shows for users outside the user namespace.
const OVERFLOW_UID: u32 = 65534;

/// How another user can change a file, or redirect its path.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Exposure {
    #[error("{} belongs to another user (uid {uid})", path.display())]
    OtherOwner { path: PathBuf, uid: u32 },
    #[error("other users can write to {} (mode {mode:04o})", path.display())]
    Writable { path: PathBuf, mode: u32 },
    #[error("it can't be examined: {0}")]
    Unknown(#[from] io::Error),
}

/// Whether the members of root's group may change a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RootGroup {
    /// For plugins, which root often installs with a umask of 002.
    Trusted,
    Untrusted,
}

/// Checks that only root and this process's user can change a file or a directory, or any link or directory in its path.
pub(crate) fn check_protected(path: &Path, root_group: RootGroup) -> Result<(), Exposure> {
    // This reports a missing target, and rules out a loop of links.
    fs::metadata(path)?;
    follow(&mut PathBuf::new(), &std::path::absolute(path)?, root_group)
}

/// Checks that a file belongs to root or this process's user. For a link, both ends must.
pub(crate) fn check_owner(path: &Path) -> Result<(), Exposure> {
    check_entry_owner(path, &path.symlink_metadata()?)?;
    check_entry_owner(path, &path.metadata()?)
}

/// Whether only someone who can change a config file can have created a directory beside it.
///
/// Anyone can add an entry to a sticky directory, such as `/tmp` or a Kubernetes Secret's volume. So there, the directory
/// has to exist, and have the right owner.
pub(crate) fn has_trusted_owner(directory: &Path, config: &Path) -> bool {
    let is_shared = is_sticky(&config.with_file_name("."));
    !is_shared || check_owner(directory).is_ok() || share_owner(directory, config)
}

/// Whether a file belongs to the owner of another. For a link, both ends must.
fn share_owner(path: &Path, other: &Path) -> bool {
    let Ok(other) = other.metadata() else { return false };
    [path.symlink_metadata(), path.metadata()]
        .into_iter()
        .all(|it| it.is_ok_and(|it| it.uid() == other.uid()))
}

/// Whether a directory is sticky, like `/tmp`. Anyone can usually create files there, but not replace those of others.
pub(crate) fn is_sticky(directory: &Path) -> bool {
    directory.metadata().is_ok_and(|metadata| metadata.mode() & STICKY != 0)
}

/// Whether every user may write to a file or a directory.
pub(crate) fn is_world_writable(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.mode() & OTHERS_WRITE != 0)
}

/// Follows a path one name at a time, and checks each directory, link and file on the way.
fn follow(resolved: &mut PathBuf, path: &Path, root_group: RootGroup) -> Result<(), Exposure> {
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }

        resolved.push(component);
        let metadata = resolved.symlink_metadata()?;
        check_entry_owner(resolved, &metadata)?;
        check_entry_mode(resolved, &metadata, root_group)?;

        if metadata.is_symlink() {
            let target = resolved.read_link()?;
            resolved.pop();
            follow(resolved, &target, root_group)?;
        }
    }
    Ok(())
}

fn check_entry_owner(path: &Path, metadata: &Metadata) -> Result<(), Exposure> {
    let uid = metadata.uid();
    let is_root = uid == 0 || (uid == OVERFLOW_UID && is_root_outside_namespace());
    if is_root || uid == Uid::effective().as_raw() {
        return Ok(());
    }
    Err(Exposure::OtherOwner { path: path.to_owned(), uid })
}

fn check_entry_mode(path: &Path, metadata: &Metadata, root_group: RootGroup) -> Result<(), Exposure> {
    // A link's mode means nothing. In a sticky directory, other users can only add entries, which then belong to them.
    let mode = metadata.mode() & PERMISSIONS;
    if metadata.is_symlink() || (metadata.is_dir() && mode & STICKY != 0) {
        return Ok(());
    }

    // The group's bits also stand for everyone on an access control list: see acl(5).
    let is_group_trusted =
        root_group == RootGroup::Trusted && metadata.gid() == 0 && !platform::may_have_acl(path);
    let exposing = if is_group_trusted { OTHERS_WRITE } else { GROUP_WRITE | OTHERS_WRITE };
    if mode & exposing != 0 {
        return Err(Exposure::Writable { path: path.to_owned(), mode });
    }
    Ok(())
}

/// Whether the machine's root user has no ID in this user namespace. Its files then appear to belong to
/// [`OVERFLOW_UID`]: see `user_namespaces(7)`.
fn is_root_outside_namespace() -> bool {
    fs::metadata("/").is_ok_and(|root| root.uid() == OVERFLOW_UID)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn every_file_link_and_directory_on_the_way_counts() {
        let root = tempfile::tempdir().unwrap();
        let [store, profile] = ["store", "profile"].map(|name| root.path().join(name));
        let file = store.join("file");
        let link = profile.join("link");
        fs::create_dir(&store).unwrap();
        fs::create_dir(&profile).unwrap();
        fs::write(&file, "").unwrap();
        symlink("../store/file", &link).unwrap();

        let entries = [root.path(), &store, &profile, &file];
        for entry in entries {
            set_mode(entry, 0o755);
        }
        check_protected(&link, RootGroup::Untrusted).unwrap();

        for entry in entries {
            for open in [0o775, 0o757] {
                set_mode(entry, open);
                let exposure = check_protected(&link, RootGroup::Untrusted).unwrap_err();
                assert!(matches!(exposure, Exposure::Writable { mode, .. } if mode == open), "{exposure}");
            }

            // The sticky bit only protects directories.
            set_mode(entry, 0o1777);
            assert_eq!(check_protected(&link, RootGroup::Untrusted).is_ok(), entry.is_dir());
            set_mode(entry, 0o755);
        }
    }
}
