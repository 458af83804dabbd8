//! The users and groups that may have write access to a plugin.

use std::{fs, os::unix::fs::MetadataExt as _};

use nix::unistd::{Group, User};
use rustix::process::geteuid;

use crate::platform;

const ROOT: u32 = 0;
/// The user ID that the kernel shows for users outside the user namespace.
const OVERFLOW_UID: u32 = 65534;
const UID_MAP: &str = "/proc/self/uid_map";
const GID_MAP: &str = "/proc/self/gid_map";

/// The users who may be able to change a file, directly or through their private groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Writers {
    users: Vec<u32>,
    /// The group that gives access to the daemon's socket. It exists to be joined, and systemd's `SupplementaryGroups=`
    /// does that without a trace in the user database.
    pub(crate) socket_group: Option<u32>,
}

/// What the user database says about a user and a group.
#[derive(Debug)]
struct Entries {
    /// The user's name and primary group.
    user: Option<(String, u32)>,
    /// The group's name and supplementary members.
    group: Option<(String, Vec<String>)>,
    /// The text of `/etc/passwd`. A group's entry doesn't list the users whose primary group it is.
    passwd: String,
}

impl Writers {
    /// Returns root and this process's user.
    #[must_use]
    pub fn this_user() -> Self {
        let mut users = vec![ROOT, geteuid().as_raw()];
        if is_root_outside_namespace() {
            users.push(OVERFLOW_UID);
        }
        Self { users, socket_group: None }
    }

    /// Whether the user with this ID is one of them.
    #[must_use]
    pub fn has_user(&self, uid: u32) -> bool {
        self.users.contains(&uid)
    }

    /// Whether giving a group write access lets nobody else in.
    pub(super) fn has_group(&self, gid: u32) -> bool {
        if self.socket_group == Some(gid) {
            return false;
        }
        Some(gid) == platform::ADMIN_GROUP || self.users.iter().any(|uid| is_private_group(*uid, gid))
    }
}

impl Default for Writers {
    /// Returns who may choose the plugins: root, this process's user, and the program's owner, who could just as well
    /// replace the program.
    fn default() -> Self {
        let mut writers = Self::this_user();
        writers.users.extend(program_owner());
        writers
    }
}

impl Entries {
    /// Returns `None` if the database doesn't answer, which isn't the same as having no entry.
    fn look_up(uid: u32, gid: u32) -> Option<Self> {
        let user = User::from_uid(uid.into()).ok()?;
        let group = Group::from_gid(gid.into()).ok()?;
        let passwd = fs::read("/etc/passwd").unwrap_or_default();
        Some(Self {
            user: user.map(|user| (user.name, user.gid.as_raw())),
            group: group.map(|group| (group.name, group.mem)),
            passwd: String::from_utf8_lossy(&passwd).into_owned(),
        })
    }

    /// Whether the group was made for this user, and has no other member.
    fn is_private(&self, uid: u32, gid: u32) -> bool {
        let is_own = match (&self.user, &self.group) {
            // A directory service such as LDAP can't be asked who else has this primary group. A shared one isn't named
            // after one of its users, though.
            (Some((user, primary)), Some((group, members))) => {
                *primary == gid && group == user && members.iter().all(|member| member == user)
            }
            (None, Some(_)) => false,
            // Containers often run with IDs that have no entries.
            (_, None) => uid == gid,
        };

        let mut accounts = self.passwd.lines().filter_map(account_ids);
        is_own && !accounts.any(|(other, primary)| primary == gid && other != uid)
    }
}

/// Returns the user and group IDs in a line of passwd(5).
fn account_ids(line: &str) -> Option<(u32, u32)> {
    let mut fields = line.split(':').skip(2);
    let uid = fields.next()?.parse().ok()?;
    let gid = fields.next()?.parse().ok()?;
    Some((uid, gid))
}

/// Whether a group is a user's *private group*. Several distributions give each user one, along with a umask of 002,
/// which makes everything that the user builds or copies group-writable.
fn is_private_group(uid: u32, gid: u32) -> bool {
    let (Some(outer_uid), Some(outer_gid)) = (id_outside(UID_MAP, uid), id_outside(GID_MAP, gid)) else {
        return false;
    };

    // In a user namespace, anyone can be root, and any group can be root's. We can't see the user database outside,
    // so all we have to go by is that a private group usually has its user's ID.
    if outer_gid != gid && outer_gid != outer_uid {
        return false;
    }
    Entries::look_up(uid, gid).is_some_and(|entries| entries.is_private(uid, gid))
}

fn program_owner() -> Option<u32> {
    // Unlike the program's path, this link still works after an upgrade has replaced the file.
    let program = fs::metadata("/proc/self/exe").or_else(|_| std::env::current_exe()?.metadata());
    let owner = program.ok()?.uid();

    // An owner outside the user namespace looks the same as every other user there.
    id_outside(UID_MAP, owner).is_some().then_some(owner)
}

/// Whether the machine's root user has no ID in this user namespace. Its files then appear to belong to
/// [`OVERFLOW_UID`].
fn is_root_outside_namespace() -> bool {
    id_outside(UID_MAP, OVERFLOW_UID).is_none()
        && fs::metadata("/").is_ok_and(|root| root.uid() == OVERFLOW_UID)
}

/// Returns a user or group ID's value outside the user namespace, or `None` if it isn't mapped.
fn id_outside(map_file: &str, id: u32) -> Option<u32> {
    match fs::read_to_string(map_file) {
        Ok(map) => translate(&map, id),
        Err(_no_user_namespaces) => Some(id),
    }
}

/// Each line of `map` has the first ID inside, the first ID outside, and the number of IDs: see `user_namespaces(7)`.
fn translate(map: &str, id: u32) -> Option<u32> {
    map.lines().find_map(|line| {
        let mut numbers = line.split_whitespace().map(str::parse::<u32>);
        let inside = numbers.next()?.ok()?;
        let outside = numbers.next()?.ok()?;
        let count = numbers.next()?.ok()?;
        let index = id.checked_sub(inside)?;
        (index < count).then(|| outside.saturating_add(index))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the entries of the user 1000, whose primary group is 1007.
    fn alice(group: &str, members: &[&str]) -> Entries {
        Entries {
            user: Some(("alice".to_owned(), 1007)),
            group: Some((group.to_owned(), members.iter().map(|name| (*name).to_owned()).collect())),
            passwd: "root:x:0:0::/root:/bin/sh\nalice:x:1000:1007::/home/alice:/bin/sh\n".to_owned(),
        }
    }

    #[test]
    fn a_group_is_private_only_without_other_members() {
        assert!(alice("alice", &[]).is_private(1000, 1007));
        assert!(alice("alice", &["alice"]).is_private(1000, 1007));
        assert!(!alice("alice", &["www-data"]).is_private(1000, 1007));
        assert!(!alice("domain users", &[]).is_private(1000, 1007));
        assert!(!alice("docker", &[]).is_private(1000, 1000));

        let mut shared = alice("alice", &[]);
        shared.passwd.push_str("bob:x:1001:1007::/home/bob:/bin/sh\n");
        assert!(!shared.is_private(1000, 1007));
    }

    #[test]
    fn a_user_without_an_entry_has_the_unused_group_with_its_id() {
        let unknown = Entries { user: None, group: None, ..alice("alice", &[]) };
        assert!(unknown.is_private(1500, 1500));
        assert!(!unknown.is_private(1500, 2000));
        assert!(!unknown.is_private(1007, 1007));
        assert!(!Entries { user: None, ..alice("users", &[]) }.is_private(100, 100));
    }

    #[test]
    fn translates_ids_of_user_namespaces() {
        let initial = "         0          0 4294967295\n";
        assert_eq!(translate(initial, OVERFLOW_UID), Some(OVERFLOW_UID));

        let only_root = "         0       1000          1\n";
        assert_eq!(translate(only_root, 0), Some(1000));
        assert_eq!(translate(only_root, 1), None);
        assert_eq!(translate(only_root, OVERFLOW_UID), None);

        let two_ranges = "0 1000 1\n1 100000 65536\n";
        assert_eq!(translate(two_ranges, 0), Some(1000));
        assert_eq!(translate(two_ranges, 33), Some(100_032));
        assert_eq!(translate("", 0), None);
    }
}
