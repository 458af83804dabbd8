//! The user that a daemon runs as, for commands that shouldn't run its plugins with other rights.

use std::{borrow::Cow, env};

use nix::unistd::{Gid, Group, Uid, User};
use tokio::net::unix::UCred;

use crate::io::permissions::RootGroup;
use crate::{config::installation::SERVICE_USER, platform, text::joined};

/// A user and its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DaemonUser {
    pub(super) uid: Uid,
    pub(super) gid: Gid,
    /// Root's group can't be trusted if this user is in it, as on some container platforms.
    pub(super) root_group: RootGroup,
}

impl DaemonUser {
    /// Returns the user that the Debian package creates, if it exists.
    pub(super) fn of_package() -> Option<Self> {
        let User { uid, gid, .. } = User::from_name(SERVICE_USER).ok()??;
        let root_group = Group::from_gid(Gid::from_raw(0)).ok().flatten();
        let is_member = root_group.is_none_or(|group| group.mem.iter().any(|member| member == SERVICE_USER));
        Some(Self::new(uid, gid, is_member))
    }

    /// Returns the user of the process at the other end of a socket.
    pub(super) fn of_peer(peer: UCred) -> Self {
        let groups = peer.pid().and_then(platform::supplementary_groups);
        let may_be_member = groups.is_none_or(|groups| groups.contains(&0));
        Self::new(peer.uid().into(), peer.gid().into(), may_be_member)
    }

    fn new(uid: Uid, gid: Gid, has_root_group_too: bool) -> Self {
        let is_member = has_root_group_too || gid.as_raw() == 0;
        let root_group = if is_member { RootGroup::Untrusted } else { RootGroup::Trusted };
        Self { uid, gid, root_group }
    }

    /// Whether this is root or this process's user, neither of whom gains anything by having us run code.
    pub(super) fn is_trusted(self) -> bool {
        self.uid.is_root() || self.uid == Uid::effective()
    }

    /// Returns the shell command that runs the current command as this user.
    pub(super) fn current_command(self) -> String {
        let mut words = match User::from_uid(self.uid) {
            Ok(Some(user)) => vec!["sudo".to_owned(), "-u".to_owned(), user.name],
            // `sudo -u` refuses an ID that has no entry in the user database, as is usual in containers.
            _ => {
                let switch = format!("sudo setpriv --reuid {} --regid {} --clear-groups", self.uid, self.gid);
                switch.split(' ').map(str::to_owned).collect()
            }
        };

        // `sudo` drops the variables that stand for our options.
        let variables = env::vars_os().map(|(name, value)| format!("{}={}", name.display(), value.display()));
        let ours = Vec::from_iter(variables.filter(|variable| variable.starts_with("CLUSTER_HOST_")));
        if !ours.is_empty() {
            words.push("env".to_owned());
            words.extend(ours);
        }

        // `sudo` has its own `PATH`, so name the program by its full path.
        let program = env::current_exe().unwrap_or_else(|_| "cluster-host".into());
        words.push(program.display().to_string());
        words.extend(env::args_os().skip(1).map(|argument| argument.display().to_string()));

        // Quoting only fails for a NUL, which arguments and variables can't contain.
        joined(words.iter().map(|word| shlex::try_quote(word).unwrap_or(Cow::Borrowed(word))), " ")
    }
}
