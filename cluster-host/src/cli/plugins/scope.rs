//! Finds the plugin directories that a command changes, and the configuration that applies to them.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_client::{Client, Instance};

use super::DirectoryArgs;
use crate::{cli::daemon_files::Files, config::SYSTEM_DIRECTORY};

// Without a doc comment, which would replace the description of the command.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct ScopeArgs {
    #[command(flatten)]
    pub(super) directory: DirectoryArgs,
    /// Configuration whose [plugins] applies. A change uses that of the daemon, or ./cluster.toml, by default
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
    /// Name of the daemon, if the machine has several
    #[arg(long, value_name = "NAME", env = "CLUSTER_HOST_INSTANCE")]
    instance: Option<Instance>,
}

impl ScopeArgs {
    /// Returns the plugin directories and their configuration. New plugins go into the last directory.
    pub(super) async fn locate(&self) -> Result<Files> {
        let given = |config| Files { config, plugins: self.directory.plugins.clone() };
        if self.config.is_some() {
            return Ok(given(self.config.clone()));
        }
        let address = std::env::var("CLUSTER_HOST_API").ok().map(|address| address.parse()).transpose()?;
        let client = address.map_or_else(|| Client::local(self.instance.as_ref()), Client::new);
        let Ok(daemon) = client.daemon().await else { return Ok(given(self.usual_config())) };
        let last = self.directory.plugins.last().and_then(|directory| directory.canonicalize().ok());
        let is_last = |directory: &Path| directory.canonicalize().is_ok_and(|it| Some(it) == last);
        if !self.directory.is_default() && !daemon.plugin_directories.iter().any(|it| is_last(it.as_ref())) {
            return Ok(given(self.usual_config()));
        }
        let mut files = Files::find(Some(&client), self.instance.as_ref()).await;
        ensure!(
            !files.plugins.is_empty(),
            "the files of the daemon at {} may belong to another user or machine; run this as its user with its socket, \
             or pass --config and --plugins",
            client.address()
        );
        if !self.directory.is_default() {
            files.plugins.sort_by_key(|directory| is_last(directory));
        }
        Ok(files)
    }

    fn usual_config(&self) -> Option<PathBuf> {
        let name = self.instance.as_ref().map_or_else(|| "cluster".to_owned(), ToString::to_string);
        let is_packaged = self.directory.plugins.iter().any(|directory| directory.starts_with("/usr"));
        let of_service = is_packaged.then(|| Path::new(SYSTEM_DIRECTORY).join(format!("{name}.toml")));
        of_service.into_iter().chain(["cluster.toml".into()]).find(|file| file.exists())
    }
}
