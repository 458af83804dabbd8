//! What a running daemon says about itself, and what the kernel says about its process.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use cluster_client::{Address, Client};
use tokio::net::UnixStream;

use crate::cli::daemon_user::DaemonUser;
use crate::io::permissions::{RootGroup, check_protected};

/// A daemon that answers on a Unix socket.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::cli) struct DaemonProcess {
    socket: PathBuf,
    pub(in crate::cli) user: DaemonUser,
    /// Its config file. The daemon's user can claim any path here.
    pub(in crate::cli) config_file: Option<PathBuf>,
    pub(in crate::cli) plugin_directories: Vec<PathBuf>,
    /// The names of the tables and files that its services come from.
    pub(in crate::cli) services: BTreeSet<String>,
}

impl DaemonProcess {
    /// Returns `None` if no daemon answers. One that is reached over TCP doesn't count, as it may be on another machine.
    pub(super) async fn ask(client: &Client) -> Option<Self> {
        let Address::Unix(socket) = client.address() else { return None };
        let peer = UnixStream::connect(socket).await.ok()?.peer_cred().ok()?;
        let daemon = client.daemon().await.ok()?;

        Some(Self {
            socket: socket.clone(),
            user: DaemonUser::of_peer(peer),
            config_file: daemon.config_file.map(PathBuf::from),
            plugin_directories: daemon.plugin_directories.iter().map(PathBuf::from).collect(),
            services: daemon
                .instances
                .keys()
                .map(|name| daemon.found_by.get(name).unwrap_or(name).clone())
                .collect(),
        })
    }

    pub(in crate::cli) fn address(&self) -> Address {
        Address::Unix(self.socket.clone())
    }

    /// Whether this is its config file.
    pub(in crate::cli) fn has_config(&self, file: &Path) -> bool {
        self.config_file.as_ref().is_some_and(|own| is_same_file(own, file))
    }

    /// Returns the config file, if this process may act on it without giving the daemon's user its own rights.
    pub(in crate::cli) fn trusted_config(&self) -> Option<&Path> {
        let file = self.config_file.as_deref()?;
        (self.user.is_trusted() || check_protected(file, RootGroup::Untrusted).is_ok()).then_some(file)
    }
}

/// Whether two paths refer to the same file, which doesn't have to exist yet.
pub(in crate::cli) fn is_same_file(one: &Path, other: &Path) -> bool {
    let resolve = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
    resolve(one) == resolve(other)
}
