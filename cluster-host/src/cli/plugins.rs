//! `cluster-host plugins`: lists, installs, inspects and tests plugin files, and creates new plugins.

mod directory;
mod download;
mod inspect;
mod install;
mod new;
mod setup;
mod store;
mod test;
mod trial;
mod versions;

use std::{collections::BTreeSet, io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use cluster_loader::{ContentHash, PluginFile, PluginManifest, RejectedPlugin};
use cluster_sdk::ExportKind;
use serde::Serialize;

pub(super) use self::{
    directory::{BUILTINS, DirectoryArgs, registry},
    setup::DaemonArgs,
};
use super::{output::print_json, sudo::Inputs};
use crate::{
    status::plugin_list,
    text::{joined, prefixed},
};

/// List the plugin files, with their strategies and connectors, or the reason if a file is rejected
#[derive(Debug, Clone, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct PluginsArgs {
    #[command(flatten)]
    list: ListArgs,
    #[command(subcommand)]
    command: Option<PluginsCommand>,
}

#[derive(Debug, Clone, clap::Args)]
struct ListArgs {
    #[command(flatten)]
    daemon: DaemonArgs,
    /// Config file whose pins apply [default: that of the daemon]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum PluginsCommand {
    /// List the plugin files, as without a command
    List(ListArgs),
    /// Install or upgrade a plugin, or install all plugins that the config file pins
    #[command(after_help = install::EXAMPLES)]
    Install(Box<install::InstallArgs>),
    /// Return to the last version of a plugin that ran
    Rollback(install::NameArgs),
    /// Remove a plugin that no daemon uses, with all its versions
    Remove(install::NameArgs),
    New(new::NewArgs),
    /// Run a plugin file, and check that it follows the rules of the plugin interface
    #[command(after_help = test::EXAMPLES)]
    Test(test::TestArgs),
    /// Show the details of a plugin file without running it
    Inspect(inspect::InspectArgs),
}

/// Runs the command.
///
/// # Errors
/// Fails if the directory or the configuration can't be read, or if writing to a file or to `out` fails.
pub(crate) fn plugins(args: &PluginsArgs, out: &mut dyn Write) -> Result<ExitCode> {
    match &args.command {
        None => list(&args.list, out),
        Some(PluginsCommand::List(args)) => list(args, out),
        Some(PluginsCommand::Install(args)) => install::install(args, out),
        Some(PluginsCommand::Rollback(args)) => install::rollback(args, out),
        Some(PluginsCommand::Remove(args)) => install::remove(args, out),
        Some(PluginsCommand::New(args)) => new::new(args, out),
        Some(PluginsCommand::Test(args)) => test::test(args, out),
        Some(PluginsCommand::Inspect(args)) => inspect::inspect(args, out),
    }
}

/// The output of `plugins list --json`.
#[derive(Serialize)]
struct Listing<P> {
    #[serde(flatten)]
    plugins: P,
    versions: Vec<versions::Version>,
}

fn list(args: &ListArgs, out: &mut dyn Write) -> Result<ExitCode> {
    // Whether a file is accepted depends on who loads it.
    let setup = args.daemon.enter(Inputs { given: args.config.as_deref(), ..Inputs::default() })?;
    let registry = args.daemon.registry(&setup, args.config.as_deref())?;
    let versions = versions::installed(registry.directories());
    if args.json {
        print_json(out, &Listing { plugins: plugin_list(&registry, None), versions })?;
        return Ok(ExitCode::SUCCESS);
    }
    for builtin in registry.builtins() {
        writeln!(out, "(built in): {}", summary(&builtin.manifest))?;
    }
    for PluginFile { path, result } in registry.files() {
        match result {
            Ok(plugin) => {
                let pinned = if plugin.is_pinned() { "; pinned" } else { "" };
                writeln!(out, "{}: {}{pinned}", path.display(), summary(&plugin.manifest))?;
            }
            Err(rejected) => writeln!(out, "{}: rejected: {}", path.display(), without_path(rejected))?,
        }
    }
    for name in registry.missing_pins() {
        writeln!(out, "[plugins.{name}]: not installed; run 'cluster-host plugins install'")?;
    }
    if let Some(problem) = registry.directory_error() {
        writeln!(out, "{problem}")?;
    }

    if !versions.is_empty() {
        writeln!(out, "\ninstalled versions of third-party plugins, and the pins that select them:")?;
    }
    for versions::Version { plugin, version, sha256 } in &versions {
        writeln!(out, "{plugin} {version}: sha256 = \"{sha256}\"")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the TOML that pins a plugin in the config file.
///
/// Each of its names gets a table, because once the file is gone, the config file is the only record of them.
fn pin_tables(manifest: &PluginManifest, url: Option<String>, sha256: ContentHash) -> String {
    let names = BTreeSet::from_iter(manifest.exports.iter().map(|export| &export.name));
    let source = url.map(|url| format!("source = {url:?}\n")).unwrap_or_default();
    joined(names.iter().map(|name| format!("[plugins.{name}]\n{source}sha256 = \"{sha256}\"")), "\n\n")
}

/// Formats a plugin's name, version and exports: `strategy-ec2 1.0.0: strategy ec2`.
fn summary(manifest: &PluginManifest) -> String {
    format!("{} {}: {}", manifest.name, manifest.version, exports(manifest))
}

/// Lists a plugin's strategies and connectors: `strategies a, b; connector c`.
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
    joined(parts.into_iter().flatten(), "; ")
}

fn without_path(rejected: &RejectedPlugin) -> String {
    format!("{}{}", rejected.reason, prefixed("; ", rejected.help()))
}
