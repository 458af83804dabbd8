//! Looks up the user that a plugin process runs as.

use nix::unistd::{self, Uid};

/// A user ID and its group ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct User {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl User {
    /// Finds a user by its name, by `UID` or by `UID:GID`.
    pub(super) fn find(name: &str) -> Result<Self, String> {
        if !Uid::effective().is_root() {
            return Err("only root can run a plugin as another user; remove `user`".to_owned());
        }
        Self::lookup(name).ok_or_else(|| "is not a user, UID or UID:GID".to_owned())
    }

    fn lookup(name: &str) -> Option<Self> {
        if let Some((uid, gid)) = name.split_once(':') {
            return Some(Self { uid: uid.parse().ok()?, gid: gid.parse().ok()? });
        }
        let uid = name.parse().ok();
        let known = match uid {
            Some(uid) => unistd::User::from_uid(Uid::from_raw(uid)),
            None => unistd::User::from_name(name),
        };
        match known.ok().flatten() {
            Some(user) => Some(Self { uid: user.uid.as_raw(), gid: user.gid.as_raw() }),
            // A numeric ID doesn't need an entry in the user database. Its group then gets the same ID.
            None => uid.map(|uid| Self { uid, gid: uid }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_users_by_name_and_by_number() {
        let root = Some(User { uid: 0, gid: 0 });
        assert_eq!(User::lookup("root"), root);
        assert_eq!(User::lookup("0"), root);
        assert_eq!(User::lookup("3999999999"), Some(User { uid: 3_999_999_999, gid: 3_999_999_999 }));
        assert_eq!(User::lookup("1000:5"), Some(User { uid: 1000, gid: 5 }));
        assert_eq!(User::lookup("no such user"), None);
    }
}
