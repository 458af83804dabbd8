//! `cluster-host check`: reports the errors in a config file.

mod snippet;

use std::{
    collections::BTreeSet,
    fmt,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Result;
use cluster_core::TopologyName;
use cluster_loader::PluginRegistry;
use serde::Serialize;

use super::{Exit, output, plugins::DaemonArgs};
use crate::{
    config::{self, Config, Diagnostic, address::state_home_of},
    platform,
    state::SavedServices,
    text::{count, joined},
};

const EXAMPLES: &str = "\
Examples:
  cluster-host check --config cluster.toml
  cluster-host check --config cluster.toml --plugins /usr/lib/cluster-host/plugins
  cluster-host check --config cluster.toml --json

On a terminal, each error is shown with its place in the file. Otherwise it is one line on
standard output: FILE:LINE: message. Warnings go to standard error.
The exit code is 0 if the configuration is valid, and 1 if it is not.";

/// Check a configuration file and print its errors
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CheckArgs {
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    daemon: DaemonArgs,
    /// Print one JSON object: {valid, errors, warnings, summary}
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Format {
    Json,
    /// One line per error, for programs and editors to parse.
    Lines,
    Snippets,
}

/// The output of `--json`.
#[derive(Debug, Serialize)]
struct CheckedJson<'a> {
    /// Whether the daemon accepts the configuration.
    valid: bool,
    /// The errors, sorted by line.
    errors: Vec<DiagnosticJson<'a>>,
    /// The warnings. Empty if there are errors.
    warnings: Vec<DiagnosticJson<'a>>,
    /// What the configuration contains, or null if it is invalid.
    summary: Option<Summary<'a>>,
}

#[derive(Debug, Serialize)]
struct DiagnosticJson<'a> {
    file: String,
    /// The 1-based line number, or null if this is about the whole file.
    line: Option<usize>,
    /// A key such as `topologies.office.config.hosts[1]`, or null if this is about the whole file.
    path: Option<&'a str>,
    message: &'a str,
    /// Suggested fix.
    help: Option<&'a str>,
}

/// The topologies, strategies, connectors and hooks that a configuration names.
#[derive(Debug, Serialize)]
struct Summary<'a> {
    topologies: Vec<&'a str>,
    strategies: BTreeSet<&'a str>,
    connectors: BTreeSet<&'a str>,
    hooks: BTreeSet<&'a str>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    services: BTreeSet<&'a str>,
}

pub(super) fn check(args: &CheckArgs, out: &mut dyn Write) -> Result<ExitCode> {
    // A problem with the plugin directory is only reported if a topology needs a plugin.
    let mut registry = args.daemon.scan(&args.daemon.machine()?, &args.config)?;
    let format = match (args.json, output::is_for_terminal()) {
        (true, _) => Format::Json,
        (false, true) => Format::Snippets,
        (false, false) => Format::Lines,
    };
    report(&args.config, &mut registry, format, out)
}

fn report(
    path: &Path,
    registry: &mut PluginRegistry,
    format: Format,
    out: &mut dyn Write,
) -> Result<ExitCode> {
    let checked = load(path, registry);
    let (diagnostics, summary) = match &checked {
        Ok((config, warnings)) => (warnings, Some(Summary::of(config))),
        Err(errors) => (errors, None),
    };
    let valid = summary.is_some();

    if format == Format::Json {
        let found = diagnostics.iter().map(DiagnosticJson::from).collect();
        let (errors, warnings) = if valid { (Vec::new(), found) } else { (found, Vec::new()) };
        output::print_json(out, &CheckedJson { valid, errors, warnings, summary })?;
        return Ok(Exit::success_if(valid).into());
    }

    for diagnostic in diagnostics {
        let text = if format == Format::Snippets {
            // An error about a whole file has no line to show, and that file may not be readable.
            let source = diagnostic.line.and_then(|_| config::read(&diagnostic.file).ok());
            snippet::render(diagnostic, &source.unwrap_or_default(), output::Colour::detect()) + "\n"
        } else {
            diagnostic.to_string()
        };
        // Standard output has only the result, and warnings aren't part of it.
        if valid {
            writeln!(io::stderr(), "{text}")?;
        } else {
            writeln!(out, "{text}")?;
        }
    }
    if let Some(summary) = summary {
        writeln!(out, "ok: {summary}")?;
    }
    Ok(Exit::success_if(valid).into())
}

/// Returns a configuration with its warnings. Unlike the daemon, this also fails for a bad service or plugin.
fn load(path: &Path, registry: &mut PluginRegistry) -> Result<(Config, Vec<Diagnostic>), Vec<Diagnostic>> {
    let saved = SavedServices::to_check(path, state_home_of(path, &platform::variable));
    let loaded = config::load_file(path, &saved, &platform::variable, Some(registry))?;
    let warnings = config::warnings(&loaded);

    let mut errors = loaded.plugin_errors;
    errors.extend(loaded.service_errors.into_iter().map(|it| it.error));
    if errors.is_empty() { Ok((loaded.config, warnings)) } else { Err(errors) }
}

impl<'a> From<&'a Diagnostic> for DiagnosticJson<'a> {
    fn from(diagnostic: &'a Diagnostic) -> Self {
        let Diagnostic { file, line, path, message, help, .. } = diagnostic;
        let path = (!path.is_empty()).then_some(path.as_str());
        Self { file: file.display().to_string(), line: *line, path, message, help: help.as_deref() }
    }
}

impl<'a> Summary<'a> {
    fn of(config: &'a Config) -> Self {
        let topologies = config.topologies.values();
        let connectors = topologies.clone().filter_map(|topology| topology.connect.connector());
        Self {
            topologies: config.topologies.keys().map(TopologyName::as_str).collect(),
            strategies: topologies
                .filter_map(|topology| topology.strategy.as_deref())
                .chain(config.finders().map(|(_, finder)| finder.strategy.as_str()))
                .collect(),
            connectors: connectors.map(|connector| connector.name.as_str()).collect(),
            hooks: config.on_event.iter().map(|hook| hook.name.as_str()).collect(),
            services: config.services.keys().map(String::as_str).collect(),
        }
    }
}

impl fmt::Display for Summary<'_> {
    /// Writes `2 topologies, strategies: gossip, kubernetes, connectors: tcp`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&count(self.topologies.len(), "topology"))?;
        let Self { strategies, connectors, hooks, services, .. } = self;
        for (what, names) in
            [("strategies", strategies), ("connectors", connectors), ("hooks", hooks), ("services", services)]
        {
            if !names.is_empty() {
                write!(f, ", {what}: {}", joined(names, ", "))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
