//! Locates the daemon's config file and plugins, for commands run without `--config`.

use std::path::{Path, PathBuf};

use cluster_client::{Address, Client, Instance};

use cluster_plugin::check_protected;
use nix::unistd::Uid;
use tokio::net::{UnixStream, unix::UCred};

use super::user::Account;
use crate::config::system_file;

const CONFIG_DEFAULT: &str = "cluster.toml";

#[derive(Debug, Default)]
pub(super) struct Files {
    /// `None` if only the running daemon can be checked.
    pub(super) config: Option<PathBuf>,
    pub(super) plugins: Vec<PathBuf>,
    /// The user of the running daemon, if these are the files that it has named.
    pub(super) account: Option<Account>,
}

impl Files {
    /// Returns the running daemon's files, falling back to the default config file.
    pub(super) async fn find(client: Option<&Client>, instance: Option<&Instance>) -> Self {
        let local = Some(PathBuf::from(CONFIG_DEFAULT)).filter(|path| path.exists());
        if let Some(client) = client
            && let Ok(daemon) = client.daemon().await
        {
            let account = process_at(client.address()).await.map(|it| Account::new(it.uid(), it.gid()));
            return match daemon.config_file.map(PathBuf::from) {
                // Root switches to the daemon's user before it reads the file.
                Some(path)
                    if account.is_some_and(|it| Uid::effective().is_root() || is_trusted(&path, it)) =>
                {
                    Self {
                        config: Some(path),
                        plugins: daemon.plugin_directories.iter().map(PathBuf::from).collect(),
                        account,
                    }
                }
                Some(_) => Self { config: local, ..Self::default() },
                None => Self::default(),
            };
        }
        if local.is_none() && client.is_some_and(|it| it.address() != Client::local(instance).address()) {
            return Self::default();
        }
        let of_service = system_file(instance);
        let is_service = instance.is_some() || (local.is_none() && of_service.exists());
        let config = if is_service { of_service } else { CONFIG_DEFAULT.into() };
        Self { config: Some(config), ..Self::default() }
    }
}

/// Identifies the process behind a Unix socket. A daemon reached over TCP has none, as it may be on another machine.
pub(super) async fn process_at(address: &Address) -> Option<UCred> {
    let Address::Unix(socket) = address else { return None };
    UnixStream::connect(socket).await.ok()?.peer_cred().ok()
}

/// Whether this process may act on a path that a daemon has named, without giving that daemon's user its own rights.
pub(super) fn is_trusted(path: &Path, daemon: Account) -> bool {
    daemon.uid.is_root() || daemon.uid == Uid::effective() || check_protected(path).is_ok()
}
