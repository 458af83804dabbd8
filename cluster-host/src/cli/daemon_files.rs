//! Locates the daemon's config file and plugins, for commands run without `--config`.

use std::{
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use cluster_client::{Address, Client, Instance};

use crate::config::SYSTEM_DIRECTORY;

const CONFIG_DEFAULT: &str = "cluster.toml";

#[derive(Debug)]
pub(super) struct Files {
    /// `None` if only the running daemon can be checked.
    pub(super) config: Option<PathBuf>,
    pub(super) plugins: Vec<PathBuf>,
}

impl Files {
    /// Returns the running daemon's files, falling back to the default config file.
    pub(super) async fn find(client: Option<&Client>, instance: Option<&Instance>) -> Self {
        let local = Some(PathBuf::from(CONFIG_DEFAULT)).filter(|path| path.exists());
        if let Some(client) = client
            && let Ok(daemon) = client.daemon().await
        {
            // A daemon reached over TCP may be on another machine.
            let is_here = matches!(client.address(), Address::Unix(_));
            return match daemon.config_file.map(PathBuf::from) {
                Some(path) if is_here && is_trusted(&path) => Self {
                    config: Some(path),
                    plugins: daemon.plugin_directories.iter().map(PathBuf::from).collect(),
                },
                Some(_) => Self { config: local, plugins: Vec::new() },
                None => Self { config: None, plugins: Vec::new() },
            };
        }
        if local.is_none() && client.is_some_and(|it| it.address() != Client::local(instance).address()) {
            return Self { config: None, plugins: Vec::new() };
        }
        let of_service = |name: &str| Path::new(SYSTEM_DIRECTORY).join(name);
        let config = match instance {
            Some(instance) => of_service(&format!("{instance}.toml")),
            None if local.is_none() && of_service(CONFIG_DEFAULT).exists() => of_service(CONFIG_DEFAULT),
            None => CONFIG_DEFAULT.into(),
        };
        Self { config: Some(config), plugins: Vec::new() }
    }
}

/// `doctor` runs the commands in a config file, often as root, so another user must not be able to choose them.
pub(super) fn is_trusted(file: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    let is_own = |path: &Path| path.symlink_metadata().is_ok_and(|it| it.uid() == 0 || it.uid() == user);
    is_own(file) && file.parent().is_some_and(is_own)
}
