//! Keeps root from running another user's code.
//!
//! A config file names commands and plugins, and whoever can change one of them decides what runs. So under `sudo`, a
//! command that acts on the file first starts itself again, as the user that the daemon has or would have.

use std::{
    fmt,
    fs::File,
    os::unix::{fs::MetadataExt as _, process::CommandExt as _},
    path::Path,
    process::Command,
};

use anyhow::{Context as _, Result};
use cluster_plugin::check_protected;
use nix::unistd::{Gid, Uid, User};

use super::print_error;
use crate::{
    config::{INHERITED_FILE, SYSTEM_DIRECTORY, installation::SERVICE_USER},
    platform,
};

/// A user and its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) uid: Uid,
    pub(super) gid: Gid,
}

impl Account {
    pub(super) fn new(uid: u32, gid: u32) -> Self {
        Self { uid: uid.into(), gid: gid.into() }
    }

    /// Returns who would run a daemon with this file: the package's user for its directory, and otherwise the file's
    /// owner. Returns `None` if that's root.
    pub(super) fn of_file(file: &Path) -> Option<Self> {
        // The path may lead there through `..` or a link, and the file there may be a link itself.
        let directory = std::path::absolute(file).ok()?.with_file_name("");
        let system = Path::new(SYSTEM_DIRECTORY).canonicalize();
        let is_packaged = |path: &Path| {
            path.canonicalize().is_ok_and(|it| system.as_ref().is_ok_and(|system| it.starts_with(system)))
        };
        if (is_packaged(file) || is_packaged(&directory))
            && let Ok(Some(User { uid, gid, .. })) = User::from_name(SERVICE_USER)
        {
            return Some(Self { uid, gid });
        }

        // The owner of a link decides where it leads.
        let owner =
            [file.symlink_metadata(), file.metadata()].into_iter().flatten().find(|it| it.uid() != 0)?;
        // The file's group may be root's, so it isn't used.
        let gid = User::from_uid(owner.uid().into())
            .ok()
            .flatten()
            .map_or_else(|| owner.uid(), |user| user.gid.as_raw());
        Some(Self::new(owner.uid(), gid))
    }

    /// Replaces this process with the same command, run as this user. `file` stays readable even if only root can open
    /// it. Only returns if that fails.
    pub(super) fn run_again(self, file: Option<&Path>) -> Result<()> {
        let mut arguments = std::env::args_os();
        let mut command = Command::new(platform::this_program()?);
        command.arg0(arguments.next().unwrap_or_default()).args(arguments);

        // A file of the other user could be a link to one that it mustn't read.
        if let Some(file) = file.filter(|file| check_protected(file).is_ok())
            && let Ok(opened) = File::open(file)
        {
            command.stdin(opened).env(INHERITED_FILE, file);
        }

        let name = User::from_uid(self.uid)?.map_or_else(|| self.uid.to_string(), |user| user.name);
        print_error(&format_args!("running as the user {name}, like the daemon, instead of as root"));
        platform::switch_user(&mut command, self.uid, self.gid)
            .and_then(|()| Err(command.exec()))
            .with_context(|| format!("cannot run as the user {name}"))
    }
}

impl fmt::Display for Account {
    /// Writes `UID:GID`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.uid, self.gid)
    }
}

/// If this process is root, switches to the user of the running `daemon`, or else to the one who would run a daemon with
/// this `file`, which isn't on the command line.
pub(super) fn drop_root(daemon: Option<Account>, file: Option<&Path>) -> Result<()> {
    match (daemon.or_else(|| Account::of_file(file?)), file) {
        (Some(account), _) if account.uid.is_root() || !Uid::effective().is_root() => Ok(()),
        (Some(account), _) => account.run_again(None),
        (None, Some(file)) if file.exists() => check_implicit(file, "--config"),
        (None, _) => Ok(()),
    }
}

/// If this process is root, checks that no other user can change a path that isn't on its command line.
pub(super) fn check_implicit(path: &Path, option: &str) -> Result<()> {
    if !Uid::effective().is_root() {
        return Ok(());
    }
    let shown = path.display();
    check_protected(path).with_context(|| {
        format!("another user can change {shown}, so root doesn't use it; run the command as that user, or pass `{option} {shown}`")
    })
}
