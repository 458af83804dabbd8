//! The `--plugins` option, and the plugins that this program finds through it.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::{Result, ensure};
use cluster_loader::{DirectoryError, PluginRegistry, connectors};
use cluster_sdk::{ExportKind, abi::PluginEntry};
use nix::unistd::Group;

use crate::{
    cli::machine::DaemonProcess,
    config::{SYSTEM_DIRECTORY, installation::SERVICE_USER},
    platform,
};

/// The plugin directory of a program that isn't installed, relative to the current directory.
const LOCAL_DIRECTORY: &str = "plugins";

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

    /// Returns the plugins as `daemon` would find them, unless the command line names other directories.
    pub(in crate::cli) fn scan(&self, daemon: Option<&DaemonProcess>) -> Result<PluginRegistry> {
        let directories = match daemon {
            Some(daemon) if self.is_default() => &daemon.plugin_directories,
            _ => &self.plugins,
        };
        registry(directories, daemon.and_then(DaemonProcess::socket_group))
    }
}

/// Returns `PREFIX/lib/cluster-host/plugins` if this program is installed in `PREFIX/bin`, otherwise
/// `plugins` in the current directory.
fn default_directory() -> PathBuf {
    installed_directory().filter(|directory| directory.is_dir()).unwrap_or_else(|| LOCAL_DIRECTORY.into())
}

fn installed_directory() -> Option<PathBuf> {
    let program = std::env::current_exe().ok()?;
    let prefix = program.parent()?.parent()?;
    Some(prefix.join("lib/cluster-host/plugins"))
}

/// Returns the plugins in `directories` along with the built-in ones. Plugin processes run this same program.
pub(in crate::cli) fn registry(directories: &[PathBuf], socket_group: Option<u32>) -> Result<PluginRegistry> {
    let mut registry = PluginRegistry::scan_all(directories).with_likely_directory(LOCAL_DIRECTORY.as_ref());
    for plugin in BUILTINS.get_or_init(|| vec![connectors::plugin()]) {
        registry = registry.with_builtin(plugin)?;
    }

    // The systemd units give their sockets the package's group, which `check` has to know even while they're stopped.
    let package_group = || Some(Group::from_name(SERVICE_USER).ok()??.gid.as_raw());
    if let Some(group) = socket_group.or_else(package_group) {
        registry = registry.with_socket_group(group);
    }
    registry.hide(vec![SYSTEM_DIRECTORY.into()]);
    Ok(registry.with_plugin_process(&platform::this_program()?))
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

/// Returns the paths in a directory, sorted. An unreadable directory has none.
pub(super) fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    paths.sort();
    paths
}
