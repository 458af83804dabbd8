//! What a running daemon says about itself, and what the kernel says about its process.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use cluster_client::{Address, Client};
use cluster_loader::check_protected;
use nix::unistd::Uid;
use tokio::net::UnixStream;

use crate::cli::account::Account;

/// The permission that a socket's group needs in order to connect.
const GROUP_WRITE: u32 = 0o020;

/// A daemon that answers on a Unix socket.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::cli) struct DaemonProcess {
    socket: PathBuf,
    pub(in crate::cli) account: Account,
    /// Its config file. The daemon's user can claim any path here.
    pub(super) config_file: Option<PathBuf>,
    pub(in crate::cli) plugin_directories: Vec<PathBuf>,
    /// Its environment variables, each terminated by a NUL. Only root can read them.
    pub(in crate::cli) environment: Option<String>,
}

impl DaemonProcess {
    /// Returns `None` if no daemon answers. One that is reached over TCP doesn't count, as it may be on another machine.
    pub(super) async fn ask(client: &Client) -> Option<Self> {
        let Address::Unix(socket) = client.address() else { return None };
        let peer = UnixStream::connect(socket).await.ok()?.peer_cred().ok()?;
        let daemon = client.daemon().await.ok()?;

        Some(Self {
            socket: socket.clone(),
            account: Account { uid: peer.uid().into(), gid: peer.gid().into() },
            config_file: daemon.config_file.map(PathBuf::from),
            plugin_directories: daemon.plugin_directories.iter().map(PathBuf::from).collect(),
            environment: peer.pid().and_then(|pid| fs::read_to_string(format!("/proc/{pid}/environ")).ok()),
        })
    }

    pub(in crate::cli) fn address(&self) -> Address {
        Address::Unix(self.socket.clone())
    }

    pub(in crate::cli) fn has_config_file(&self) -> bool {
        self.config_file.is_some()
    }

    /// Returns the config file, if this process may act on it without giving the daemon's user its own rights.
    pub(in crate::cli) fn trusted_config(&self) -> Option<&Path> {
        let file = self.config_file.as_deref()?;
        let uid = self.account.uid;
        (uid.is_root() || uid == Uid::effective() || check_protected(file).is_ok()).then_some(file)
    }

    /// Returns the ID of its `--socket-group`.
    pub(in crate::cli) fn socket_group(&self) -> Option<u32> {
        let socket = self.socket.metadata().ok()?;
        (socket.mode() & GROUP_WRITE != 0).then(|| socket.gid())
    }
}
