//! The `--plugins` option, and the plugins that this program finds through it.

use std::{io::ErrorKind, path::PathBuf, sync::OnceLock};

use anyhow::{Result, ensure};
use cluster_plugin::{DirectoryError, PluginRegistry, connectors};
use cluster_sdk::{ExportKind, abi::PluginEntry};

use crate::{config::SYSTEM_DIRECTORY, platform};

/// Plugins that are linked into this program.
pub(in crate::cli) static BUILTINS: OnceLock<Vec<&'static PluginEntry>> = OnceLock::new();

// No doc comment here: it would replace the command's description.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::cli) struct DirectoryArgs {
    /// Directory with plugin files; can be repeated
    #[arg(long, value_name = "DIR", env = "CLUSTER_HOST_PLUGINS", default_values_os_t = [default_directory()])]
    pub(in crate::cli) plugins: Vec<PathBuf>,
}

impl DirectoryArgs {
    pub(in crate::cli) fn is_default(&self) -> bool {
        self.plugins == [default_directory()]
    }
}

/// Returns `PREFIX/lib/cluster-host/plugins` if this program is installed in `PREFIX/bin`, otherwise
/// `plugins` in the current directory.
fn default_directory() -> PathBuf {
    installed("plugins").filter(|directory| directory.is_dir()).unwrap_or_else(|| "plugins".into())
}

/// Returns a path in `PREFIX/lib/cluster-host`, assuming that this program is in `PREFIX/bin`.
fn installed(name: &str) -> Option<PathBuf> {
    Some(std::env::current_exe().ok()?.parent()?.parent()?.join("lib/cluster-host").join(name))
}

/// Returns the plugins in `directories` along with the built-in ones. Plugin processes run this same program.
pub(in crate::cli) fn registry(directories: &[PathBuf]) -> Result<PluginRegistry> {
    let mut registry = PluginRegistry::scan_all(directories);
    for plugin in BUILTINS.get_or_init(|| vec![connectors::plugin()]) {
        registry = registry.with_builtin(plugin)?;
    }
    if let Some(list) = shipped_list() {
        registry = registry.with_shipped_list(&list);
    }
    registry.hide(vec![SYSTEM_DIRECTORY.into()]);
    Ok(registry.with_plugin_process(&platform::this_program()?))
}

/// Returns the file that lists the shipped plugins' hashes. No option can move it, so it is as trusted as the program
/// itself. In a checkout, it sits next to the program.
fn shipped_list() -> Option<PathBuf> {
    const FILE: &str = "shipped.sha256";
    let installed = installed(FILE)?;
    let beside = std::env::current_exe().ok()?.with_file_name(FILE);
    Some(if !installed.exists() && beside.exists() { beside } else { installed })
}

/// Fails if a plugin directory can't be read. A program with built-in strategies may lack its default directory.
pub(super) fn require_plugins(registry: &PluginRegistry, is_default: bool) -> Result<()> {
    let Some(problem @ DirectoryError::Unreadable { error, .. }) = registry.directory_error() else {
        return Ok(());
    };
    let has_strategy = registry.exports().iter().any(|(export, _)| export.kind == ExportKind::Strategy);
    ensure!(has_strategy, "{problem}; {}", registry.missing_plugin_help());
    ensure!(error.kind() == ErrorKind::NotFound && is_default, "{problem}");
    Ok(())
}
