//! `cluster-host plugins`: lists, installs, inspects, tests and approves plugin files, and creates new plugins.

mod download;
mod inspect;
mod install;
mod lock;
mod new;
mod scope;
mod store;
mod test;

use std::{
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::OnceLock,
};

use anyhow::{Result, ensure};
use cluster_plugin::{
    DirectoryError, InspectedPlugin, PluginFile, PluginManifest, PluginRegistry, RejectedPlugin, TrustLevel,
    connectors,
};
use cluster_sdk::{ExportKind, abi::PluginEntry};

use super::output::config_error;
use crate::{
    config::{PluginsConfig, load_plugin_settings},
    platform,
    status::plugin_list,
};

/// Plugins that are linked into this program.
pub(super) static BUILTINS: OnceLock<Vec<&'static PluginEntry>> = OnceLock::new();

/// List the plugin files, with their strategies and connectors, or the reason if a file is rejected
#[derive(Debug, Clone, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct PluginsArgs {
    #[command(flatten)]
    list: ListArgs,
    #[command(subcommand)]
    command: Option<PluginsCommand>,
}

#[derive(Debug, Clone, clap::Args)]
struct ListArgs {
    #[command(flatten)]
    scope: scope::ScopeArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum PluginsCommand {
    /// List the plugin files, as without a command
    List(ListArgs),
    /// Verify a plugin, and add it to the plugin directory or replace its old version
    #[command(after_help = install::EXAMPLES)]
    Install(Box<install::InstallArgs>),
    /// Return to the version of a plugin before its last installation
    Rollback(install::NameArgs),
    /// Remove a plugin that the configuration does not use
    Remove(install::NameArgs),
    New(new::NewArgs),
    /// Run a plugin file, and check that it follows the rules of the plugin interface
    #[command(after_help = test::EXAMPLES)]
    Test(test::TestArgs),
    /// Show the details of a plugin file without running it
    Inspect(inspect::InspectArgs),
    /// Write a lock file, so that only the current plugin files can be loaded
    #[command(after_help = lock::EXAMPLES)]
    Lock(lock::LockArgs),
}

// Without a doc comment, which would replace the description of the command.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct DirectoryArgs {
    /// Directory with plugin files; can be repeated
    #[arg(long, value_name = "DIR", env = "CLUSTER_HOST_PLUGINS", default_values_os_t = [default_directory()])]
    pub(super) plugins: Vec<PathBuf>,
}

/// Runs the command.
///
/// # Examples
///
/// ```
/// use clap::Parser as _;
/// use cluster_host::cli::plugins::{PluginsArgs, plugins};
///
/// #[derive(clap::Parser)]
/// struct Cli {
///     #[command(flatten)]
///     plugins: PluginsArgs,
/// }
///
/// let directory = tempfile::tempdir()?;
/// std::fs::write(directory.path().join("libnotes.so"), "not a library")?;
/// let arguments = ["plugins".as_ref(), "--plugins".as_ref(), directory.path().as_os_str()];
/// let mut out = Vec::new();
/// plugins(&Cli::try_parse_from(arguments)?.plugins, &mut out)?;
/// assert!(String::from_utf8(out)?.contains("libnotes.so: rejected: not a shared library"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// The directory or the configuration cannot be read, or a file or `out` cannot be written.
pub fn plugins(args: &PluginsArgs, out: &mut dyn Write) -> Result<ExitCode> {
    match &args.command {
        None => list(&args.list, out),
        Some(PluginsCommand::List(args)) => list(args, out),
        Some(PluginsCommand::Install(args)) => install::install(args, out),
        Some(PluginsCommand::Rollback(args)) => install::rollback(args, out),
        Some(PluginsCommand::Remove(args)) => install::remove(args, out),
        Some(PluginsCommand::New(args)) => new::new(args, out),
        Some(PluginsCommand::Test(args)) => test::test(args, out),
        Some(PluginsCommand::Inspect(args)) => inspect::inspect(args, out),
        Some(PluginsCommand::Lock(args)) => lock::lock(args, out),
    }
}

fn list(args: &ListArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let mut directory = args.scope.directory.clone();
    if directory.is_default() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        if let Ok(files) = runtime.block_on(args.scope.locate())
            && files.plugins.iter().all(|it| it.exists())
        {
            directory.plugins = files.plugins;
        }
    }
    let mut registry = directory.scan()?;
    if let Some(config) = &args.scope.config {
        registry.apply_config(&configured(config)?)?;
    }
    if args.json {
        serde_json::to_writer_pretty(&mut *out, &plugin_list(&registry, None))?;
        writeln!(out)?;
        return Ok(ExitCode::SUCCESS);
    }
    for builtin in registry.builtins() {
        writeln!(out, "(built in): {}", summary(&builtin.manifest))?;
    }
    for file @ PluginFile { path, result } in registry.files() {
        let replaced = registry.replaced_by(file).map(|names| format!("; replaces the built-in {names}"));
        let replaced = replaced.unwrap_or_default();
        let trust_text = |trust: &TrustLevel| match args.scope.config {
            Some(_) => format!("; {trust}"),
            None => String::new(),
        };
        match result {
            Ok(InspectedPlugin { path, manifest, trust, .. }) => {
                writeln!(out, "{}: {}{replaced}{}", path.display(), summary(manifest), trust_text(trust))?;
            }
            Err(rejected) => writeln!(out, "{}: rejected: {}", path.display(), without_path(rejected))?,
        }
    }
    if let Some(problem) = registry.directory_error() {
        writeln!(out, "{problem}")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads the section `[plugins]` of a configuration file.
fn configured(path: &Path) -> Result<PluginsConfig> {
    let loaded = load_plugin_settings(path, &|name| std::env::var(name).ok());
    let loaded = loaded.map_err(|errors| config_error(&errors))?;
    Ok(loaded.plugins)
}

/// Returns the name, the version and the exports of a plugin: `strategy-ec2 1.0.0: strategy ec2`.
fn summary(manifest: &PluginManifest) -> String {
    format!("{} {}: {}", manifest.name, manifest.version, exports(manifest))
}

/// Returns the names of the strategies and connectors of a plugin: `strategies a, b; connector c`.
fn exports(manifest: &PluginManifest) -> String {
    let part = |kind, one: &str, many: &str| match &*manifest.names(kind) {
        [] => None,
        [name] => Some(format!("{one} {name}")),
        names => Some(format!("{many} {}", names.join(", "))),
    };
    let parts = [
        part(ExportKind::Strategy, "strategy", "strategies"),
        part(ExportKind::Connector, "connector", "connectors"),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

fn without_path(rejected: &RejectedPlugin) -> String {
    match rejected.help() {
        Some(help) => format!("{}; {help}", rejected.reason),
        None => rejected.reason.to_string(),
    }
}

/// Returns `PREFIX/lib/cluster-host/plugins` if this program is installed in `PREFIX/bin`, otherwise
/// `plugins` in the current directory.
fn default_directory() -> PathBuf {
    let installed =
        || Some(std::env::current_exe().ok()?.parent()?.parent()?.join("lib/cluster-host/plugins"));
    installed().filter(|directory| directory.is_dir()).unwrap_or_else(|| "plugins".into())
}

/// Returns the plugins of a directory and of this program. Plugin processes run this program too.
pub(super) fn registry(directories: &[PathBuf]) -> Result<PluginRegistry> {
    let mut registry = PluginRegistry::scan_all(directories);
    for plugin in BUILTINS.get_or_init(|| vec![connectors::plugin()]) {
        registry = registry.with_builtin(plugin)?;
    }
    if let Some(list) = shipped_list() {
        registry = registry.with_shipped_list(&list);
    }
    Ok(registry.with_plugin_process(&platform::this_program()?))
}

/// Returns the file with the hashes of the shipped plugins. No option moves it, so it has the trust of the program. In a
/// checkout, it is next to the program.
fn shipped_list() -> Option<PathBuf> {
    const FILE: &str = "shipped.sha256";
    let program = std::env::current_exe().ok()?;
    let installed = program.parent()?.parent()?.join("lib/cluster-host").join(FILE);
    Some(
        [installed.clone(), program.with_file_name(FILE)]
            .into_iter()
            .find(|it| it.exists())
            .unwrap_or(installed),
    )
}

impl DirectoryArgs {
    pub(super) fn is_default(&self) -> bool {
        self.plugins == [default_directory()]
    }

    /// Returns the plugins of the directory and of this program. An unreadable directory is an error, except
    /// for a missing default directory of a program with built-in strategies.
    pub(super) fn scan(&self) -> Result<PluginRegistry> {
        let registry = registry(&self.plugins)?;
        let Some(problem @ DirectoryError::Unreadable { error, .. }) = registry.directory_error() else {
            return Ok(registry);
        };
        let has_strategy = registry.exports().iter().any(|(export, _)| export.kind == ExportKind::Strategy);
        ensure!(has_strategy, "{problem}; {}", registry.missing_plugin_help());
        ensure!(error.kind() == ErrorKind::NotFound && self.is_default(), "{problem}");
        Ok(registry)
    }
}
