//! `cluster-host plugins`: lists, inspects and tests plugin files, and creates new plugins.

mod directory;
mod inspect;
mod new;
mod setup;
mod test;

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Result;
use cluster_loader::{PluginFile, PluginManifest, RejectedPlugin};
use cluster_sdk::ExportKind;

pub(super) use self::{
    directory::{BUILTINS, DirectoryArgs},
    setup::{DaemonArgs, scan},
};
use super::output::print_json;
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
        Some(PluginsCommand::New(args)) => new::new(args, out),
        Some(PluginsCommand::Test(args)) => test::test(args, out),
        Some(PluginsCommand::Inspect(args)) => inspect::inspect(args, out),
    }
}

fn list(args: &ListArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let registry = args.daemon.registry(&args.daemon.machine()?, args.config.as_deref())?;
    if args.json {
        print_json(out, &plugin_list(&registry, None))?;
        return Ok(ExitCode::SUCCESS);
    }
    for builtin in registry.builtins() {
        writeln!(out, "(built in): {}", summary(&builtin.manifest))?;
    }
    for PluginFile { path, result } in registry.files() {
        match result {
            Ok(plugin) => {
                let pinned = if plugin.is_pinned { "; pinned" } else { "" };
                writeln!(out, "{}: {}{pinned}", path.display(), summary(&plugin.manifest))?;
            }
            Err(rejected) => writeln!(out, "{}: rejected: {}", path.display(), without_path(rejected))?,
        }
    }
    for name in registry.missing_pins() {
        writeln!(out, "[plugins.{name}]: no file has the pinned hash")?;
    }
    if let Some(problem) = registry.directory_error() {
        writeln!(out, "{problem}")?;
    }
    Ok(ExitCode::SUCCESS)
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
