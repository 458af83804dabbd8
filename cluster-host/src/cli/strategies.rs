//! `cluster-host strategies`: lists the available strategies and connectors, and describes their options.

use std::{collections::BTreeMap, io::Write, process::ExitCode};

use anyhow::{Context as _, Result};
use cluster_loader::{LookupError, LookupErrorCause, PluginManifest, PluginRegistry, Source, open_plugin};
use cluster_sdk::ExportKind;
use serde_json::json;

use super::{
    Exit,
    options::OptionTable,
    output::{Colour, Table, print_json},
    plugins::DaemonArgs,
    print_error,
};
use crate::config::IsolationConfig;

/// Lists the strategies and connectors that plugins offer, or describes one of them.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct StrategiesArgs {
    /// Strategy or connector whose options are shown
    name: Option<String>,
    #[command(flatten)]
    daemon: DaemonArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command.
///
/// # Errors
/// Fails if the directory can't be read, the plugin can't be loaded, or writing to `out` fails.
pub(crate) fn strategies(args: &StrategiesArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let registry = args.daemon.registry(&args.daemon.machine()?, None)?;
    let Some(name) = &args.name else {
        list(&registry, args.json, out)?;
        warn_about_rejected_files(&registry);
        if !registry.exports().iter().any(|(export, _)| export.kind == ExportKind::Strategy) {
            print_error(&format_args!("warning: there is no strategy; {}", registry.missing_plugin_help()));
        }
        return Ok(ExitCode::SUCCESS);
    };

    match find(&registry, name) {
        Ok(sources) => describe(&registry, sources, name, args.json, out)?,
        Err(error) => {
            print_error(&error);
            return Ok(Exit::Negative.into());
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn list(registry: &PluginRegistry, json: bool, out: &mut dyn Write) -> Result<()> {
    let mut table = Table::new(&[], Colour::detect());
    let mut listing = BTreeMap::new();
    for (kind, key) in [(ExportKind::Strategy, "strategies"), (ExportKind::Connector, "connectors")] {
        let mut offers = Vec::new();
        for (export, source) in registry.exports().into_iter().filter(|(export, _)| export.kind == kind) {
            let PluginManifest { name: plugin, version, .. } = source.manifest();
            let file = source.path().map(|path| path.display().to_string());
            table.row(&[
                &kind,
                &export.name,
                &format!("{plugin} {version}"),
                &file.as_deref().unwrap_or("(built in)"),
            ]);
            offers.push(json!({ "name": export.name, "plugin": plugin, "version": version, "file": file }));
        }
        listing.insert(key, offers);
    }
    if json { print_json(out, &listing) } else { Ok(table.print(out)?) }
}

/// Explains why a file's strategies are missing from the list.
fn warn_about_rejected_files(registry: &PluginRegistry) {
    for rejected in registry.files().iter().filter_map(|file| file.result.as_ref().err()) {
        let path = rejected.path.display();
        let help = rejected.help().map(|help| format!("; {help}")).unwrap_or_default();
        print_error(&format_args!("warning: {path} is not loaded: {}{help}", rejected.reason));
    }
}

/// Prints a strategy's or connector's options. If there is one of each with this name, both are described.
fn describe(
    registry: &PluginRegistry,
    sources: Vec<Source<'_>>,
    name: &str,
    json: bool,
    out: &mut dyn Write,
) -> Result<()> {
    let mut described = Vec::new();
    for source in sources {
        let plugin = open_plugin(registry, source, &IsolationConfig::ByPlugin)?;
        let offers = plugin.describe().with_context(|| format!("describing {source}"))?;
        let offers = offers.into_iter().filter(|offer| offer.name == name);
        described.extend(offers.map(|offer| (source, offer)));
    }
    if json {
        let described: Vec<_> = described.iter().map(|(_, offer)| offer).collect();
        return print_json(out, &described);
    }
    for (index, (source, offer)) in described.iter().enumerate() {
        if index > 0 {
            writeln!(out)?;
        }
        let (manifest, kind) = (source.manifest(), offer.kind);
        let file = source.path().map_or_else(|| "built in".to_owned(), |path| path.display().to_string());
        writeln!(out, "{kind} {name}, plugin {} {} ({file})", manifest.name, manifest.version)?;
        if !offer.description.is_empty() {
            writeln!(out, "\n{}", offer.description)?;
        }
        writeln!(out)?;
        OptionTable::new(&offer.schema).print(out, Colour::detect())?;
    }
    Ok(())
}

/// Returns the plugins that have a strategy or a connector with this name.
fn find<'a>(registry: &'a PluginRegistry, name: &str) -> Result<Vec<Source<'a>>, LookupError> {
    let strategy = registry.find(ExportKind::Strategy, name);
    let connector = registry.find(ExportKind::Connector, name);
    Ok(match (strategy, connector) {
        (Err(error), Ok(only)) | (Ok(only), Err(error)) if error.cause != LookupErrorCause::Ambiguous => {
            vec![only]
        }
        (Err(_), Err(error)) if error.cause == (LookupErrorCause::Unknown { has_similar: true }) => {
            return Err(error);
        }
        (strategy, connector) => {
            let (strategy, connector) = (strategy?, connector?);
            // A plugin that provides both is only described once.
            let same = strategy.to_string() == connector.to_string();
            if same { vec![strategy] } else { vec![strategy, connector] }
        }
    })
}
