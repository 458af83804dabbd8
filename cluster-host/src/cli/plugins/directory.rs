//! The `--plugins` option, and where this program looks for plugins without it.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::Result;
use cluster_core::Reason;
use cluster_loader::{PluginRegistry, connectors};
use cluster_sdk::abi::PluginEntry;

use crate::{
    io::permissions::{check_owner, has_trusted_owner, is_world_writable},
    platform,
};

/// The name of the plugin directory beside a config file.
const LOCAL_DIRECTORY: &str = "plugins";

/// Plugins that are linked into this program.
pub(in crate::cli) static BUILTINS: OnceLock<Vec<&'static PluginEntry>> = OnceLock::new();

// No doc comment here: it would replace the command's description.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::cli) struct DirectoryArgs {
    /// Directory with plugin files; can be repeated [default: the installation's, then plugins/ beside the config file]
    #[arg(long, value_name = "DIR", env = "CLUSTER_HOST_PLUGINS")]
    plugins: Vec<PathBuf>,
}

impl DirectoryArgs {
    /// Whether the command line names the directories.
    pub(in crate::cli) fn is_given(&self) -> bool {
        !self.plugins.is_empty()
    }

    /// Returns the directories that a daemon with this config file searches.
    pub(in crate::cli) fn for_config(&self, config: Option<&Path>) -> Vec<PathBuf> {
        if self.is_given() {
            return self.plugins.clone();
        }
        installed().into_iter().chain(config.and_then(beside)).collect()
    }

    /// Returns the plugins in `directories` along with the built-in ones. Plugin processes run this same program.
    pub(in crate::cli) fn scan(
        &self,
        directories: &[PathBuf],
        config: Option<&Path>,
    ) -> Result<PluginRegistry> {
        let mut registry = if self.is_given() {
            PluginRegistry::scan_all(directories)
        } else {
            PluginRegistry::scan_existing(directories)
        };

        for plugin in BUILTINS.get_or_init(|| vec![connectors::plugin()]) {
            registry = registry.with_builtin(plugin)?;
        }
        if let Some(config) = config
            && !self.is_given()
        {
            registry = filter_shared_directory(registry, config);
            if let Some(reason) = skipped(config) {
                registry = registry.with_skipped_directory(reason);
            }
        }

        let registry = registry.with_likely_directory(LOCAL_DIRECTORY.as_ref());
        Ok(registry.with_plugin_process(&platform::this_program()?))
    }
}

/// Keeps a registry from loading from `plugins` beside a config file while that belongs to a stranger. Once a deploy has
/// removed the directory, anyone can create the next one.
pub(super) fn filter_shared_directory(registry: PluginRegistry, config: &Path) -> PluginRegistry {
    let config = config.to_owned();
    let directory = config.with_file_name(LOCAL_DIRECTORY);

    registry.with_load_filter(move |file| {
        if file.parent() == Some(&directory) && !has_trusted_owner(&directory, &config) {
            return Err(created_by_stranger(&directory));
        }
        Ok(())
    })
}

/// Returns `plugins` beside a config file, unless someone who can't change the file could have created it.
pub(super) fn beside(config: &Path) -> Option<PathBuf> {
    // A stream may be redirected from a regular file, but that's somewhere else.
    let is_stream = config == "/dev/stdin" || config.starts_with("/dev/fd");
    let directory = config.with_file_name(LOCAL_DIRECTORY);
    (config.is_file() && !is_stream && has_trusted_owner(&directory, config)).then_some(directory)
}

/// Returns why `plugins` beside a config file isn't searched, if it exists.
fn skipped(config: &Path) -> Option<Reason> {
    let directory = config.with_file_name(LOCAL_DIRECTORY);
    if !config.is_file() || !directory.is_dir() || beside(config).is_some() {
        return None;
    }
    Some(created_by_stranger(&directory))
}

fn created_by_stranger(directory: &Path) -> Reason {
    let message = format!(
        "{} was skipped, because another user has created it in a shared directory",
        directory.display()
    );
    Reason::new(message).with_help("if you trust it, name each directory to search with --plugins")
}

/// Returns `./plugins` for a command that has no config file, unless it's somebody else's or everybody's.
pub(super) fn local() -> Option<PathBuf> {
    let directory = Path::new(LOCAL_DIRECTORY);
    (check_owner(directory).is_ok() && !is_world_writable(directory)).then(|| directory.to_owned())
}

/// Returns `PREFIX/lib/cluster-host/plugins` if this program is installed in `PREFIX/bin`.
fn installed() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let directory = program.parent()?.parent()?.join("lib/cluster-host/plugins");
    directory.is_dir().then_some(directory)
}
