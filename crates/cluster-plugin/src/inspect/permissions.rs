//! Checks that only root and the daemon's user can change a plugin file.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{FileType, Stat},
    process::geteuid,
};

use super::{
    PLUGIN_BYTES_MAX, RejectReason,
    error::{not_regular, unreadable},
};
use crate::platform;

/// Write permission for the group and for all other users.
const WRITABLE: u32 = 0o022;
const GROUP_WRITABLE: u32 = 0o020;
const STICKY: u32 = 0o1000;
const PERMISSIONS: u32 = 0o7777;
/// The user ID that the kernel shows for users outside the user namespace.
const OVERFLOW_UID: u32 = 65534;

/// Checks a plugin file's type and size.
pub(super) fn check_type(stat: &Stat) -> Result<(), RejectReason> {
    let kind = match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => return check_size(u64::try_from(stat.st_size).unwrap_or_default()),
        FileType::Directory => "a directory",
        FileType::Fifo => "a FIFO",
        FileType::Socket => "a socket",
        FileType::CharacterDevice | FileType::BlockDevice => "a device",
        FileType::Symlink | FileType::Unknown => "of an unknown type",
    };
    Err(not_regular(kind))
}

pub(super) fn check_size(bytes: u64) -> Result<(), RejectReason> {
    if bytes > PLUGIN_BYTES_MAX {
        let message = format!("too large: {bytes} bytes, the limit is {PLUGIN_BYTES_MAX}");
        return Err(RejectReason::new("too_large", message, "build it in release mode and strip it"));
    }
    Ok(())
}

/// Checks a plugin file's type, size, owner and permissions.
pub(super) fn check_file(stat: &Stat) -> Result<(), RejectReason> {
    check_type(stat)?;
    let euid = geteuid().as_raw();
    if stat.st_uid != 0 && stat.st_uid != euid {
        return Err(other_owner(stat.st_uid, euid));
    }
    let mode = platform::mode(stat);
    if mode & WRITABLE != 0 {
        let (problem, command) = describe_writable(mode);
        return Err(RejectReason::with_command("writable", problem, command));
    }
    Ok(())
}

/// Follows a path one name at a time, and checks each directory and each symbolic link on the way. Returns the path
/// without links, which only root and the daemon's user can redirect.
pub(super) fn resolve(path: &Path) -> Result<PathBuf, RejectReason> {
    // This reports a missing target, and rules out a loop of links.
    fs::metadata(path).map_err(unreadable)?;
    let mut resolved = PathBuf::new();
    follow(&mut resolved, &std::path::absolute(path).map_err(unreadable)?)?;
    Ok(resolved)
}

fn follow(resolved: &mut PathBuf, path: &Path) -> Result<(), RejectReason> {
    let euid = geteuid().as_raw();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }

        resolved.push(component);
        let metadata = resolved.symlink_metadata().map_err(unreadable)?;
        if metadata.is_dir() {
            check_directory(resolved, &metadata, euid)?;
        } else if metadata.is_symlink() {
            // Anyone can add a link to a sticky directory.
            if !is_trusted_owner(metadata.uid(), euid) {
                return Err(other_owner(metadata.uid(), euid));
            }
            let target = resolved.read_link().map_err(unreadable)?;
            resolved.pop();
            follow(resolved, &target)?;
        }
    }
    Ok(())
}

fn is_trusted_owner(uid: u32, euid: u32) -> bool {
    uid == 0 || uid == euid || (uid == OVERFLOW_UID && is_root_outside_namespace())
}

fn check_directory(directory: &Path, metadata: &fs::Metadata, euid: u32) -> Result<(), RejectReason> {
    let uid = metadata.uid();
    let mode = metadata.mode();
    let directory = directory.display();
    if !is_trusted_owner(uid, euid) {
        let message = format!("the directory {directory} {}", other_owner(uid, euid));
        let advice = "keep plugins in a directory that belongs to root or to the user of cluster-host";
        return Err(RejectReason::new("other_owner", message, advice));
    }

    let is_trusted_group =
        || Some(metadata.gid()) == platform::ADMIN_GROUP || is_private_group(metadata, euid);
    // In a sticky directory, users cannot remove or rename the files of other users.
    let is_protected = mode & STICKY != 0 || mode & WRITABLE == GROUP_WRITABLE && is_trusted_group();
    if mode & WRITABLE != 0 && !is_protected {
        let (problem, command) = describe_writable(mode);
        let message = format!("the directory {directory} is {problem}");
        return Err(RejectReason::new("writable", message, format!("{command} {directory}")));
    }
    Ok(())
}

fn other_owner(uid: u32, euid: u32) -> RejectReason {
    let message = format!("belongs to uid {uid}, but cluster-host runs as uid {euid}");
    RejectReason::with_command("other_owner", message, format!("if you trust it, run chown {euid}"))
}

/// Says who else can write with this mode, and returns the command that stops them.
fn describe_writable(mode: u32) -> (String, &'static str) {
    let mode = mode & PERMISSIONS;
    if mode & WRITABLE == GROUP_WRITABLE {
        (format!("group-writable (mode {mode:04o})"), "run chmod g-w")
    } else {
        (format!("world-writable (mode {mode:04o})"), "run chmod go-w")
    }
}

/// Whether the daemon's user is the only member of the group.
///
/// Several distributions give each user a group with the same ID and a umask of 002, which makes everything
/// in a home directory group-writable. The IDs are compared outside the user namespace, because anyone can be
/// root inside one.
fn is_private_group(metadata: &fs::Metadata, euid: u32) -> bool {
    let outside = |map: &str, id: u32| fs::read_to_string(map).ok().and_then(|map| id_outside(&map, id));
    metadata.uid() == euid
        && outside("/proc/self/uid_map", metadata.uid())
            .is_some_and(|uid| uid != 0 && outside("/proc/self/gid_map", metadata.gid()) == Some(uid))
}

/// Whether the machine's root user has no ID in this user namespace. Its directories then appear to belong to
/// [`OVERFLOW_UID`].
fn is_root_outside_namespace() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| id_outside(&map, OVERFLOW_UID).is_none())
        && fs::metadata("/").is_ok_and(|root| root.uid() == OVERFLOW_UID)
}

/// Translates a user or group ID to its value outside the user namespace. Each line of `map` has the first ID
/// inside, the first ID outside, and the number of IDs.
fn id_outside(map: &str, id: u32) -> Option<u64> {
    map.lines().find_map(|line| {
        let mut numbers = line.split_whitespace().map(str::parse::<u64>);
        let inside = numbers.next()?.ok()?;
        let outside = numbers.next()?.ok()?;
        let count = numbers.next()?.ok()?;
        let index = u64::from(id).checked_sub(inside)?;
        (index < count).then(|| outside.saturating_add(index))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn translates_ids_of_user_namespaces() {
        let initial = "         0          0 4294967295\n";
        assert_eq!(id_outside(initial, OVERFLOW_UID), Some(u64::from(OVERFLOW_UID)));
        let only_root = "         0       1000          1\n";
        assert_eq!(id_outside(only_root, 0), Some(1000));
        assert_eq!(id_outside(only_root, 1), None);
        assert_eq!(id_outside(only_root, OVERFLOW_UID), None);
        let two_ranges = "0 1000 1\n1 100000 65536\n";
        assert_eq!(id_outside(two_ranges, 0), Some(1000));
        assert_eq!(id_outside(two_ranges, 33), Some(100_032));
        assert_eq!(id_outside("", 0), None);
    }
}
