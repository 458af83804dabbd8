//! `cluster-host check`: reports the errors in a config file.

mod scope;
mod snippet;

use std::{
    collections::BTreeSet,
    fmt,
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::Result;
use cluster_core::TopologyName;
use serde::Serialize;

use self::scope::{Checked, Scope};
use super::{
    Exit,
    machine::{DaemonProcess, check_found_file, unnamed_file_error},
    output,
    plugins::DaemonArgs,
};
use crate::{
    config::{self, Config, Diagnostic},
    text::{count, joined},
};

const EXAMPLES: &str = "\
Examples:
  cluster-host check --config cluster.toml
  cluster-host check --config cluster.toml --plugins /usr/lib/cluster-host/plugins
  cluster-host check --config cluster.toml --json
  cluster-host check --service /tmp/web.toml.new
  cluster-host check --restart

On a terminal, each error is shown with its place in the file. Otherwise it is one line on
standard output: FILE:LINE: message. Warnings go to standard error.
The exit code is 0 if the configuration is valid, and 1 if it is not.";

/// Check a configuration file and print its errors
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CheckArgs {
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE", required_unless_present_any = ["service", "restart"])]
    config: Option<PathBuf>,
    /// Check one service's file instead, whatever its name. The config file and the other services aren't read
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "restart"])]
    service: Option<PathBuf>,
    /// Only fail if the running daemon wouldn't start again with this program, or would lose a service
    #[arg(long)]
    restart: bool,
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

/// Checks the configuration with this process's rights. Root can read a secret that the daemon's user can't, so only
/// `doctor`, which runs as that user, is sure to notice that problem.
pub(super) fn check(args: &CheckArgs, out: &mut dyn Write) -> Result<ExitCode> {
    let machine = args.daemon.machine()?;
    let daemon = machine.selected_with_file(args.config.as_deref());
    let path = match (&args.config, daemon.and_then(DaemonProcess::trusted_config)) {
        (Some(given), _) => given.clone(),
        (None, Some(running)) => running.to_owned(),
        (None, None) => machine.default_file(),
    };
    if args.config.is_none() && args.restart && daemon.is_none() {
        check_found_file(&path).map_err(|exposure| unnamed_file_error(&path, &exposure))?;
    }
    let scope = match &args.service {
        Some(file) => Scope::Service(file),
        None if args.restart => Scope::Restart(daemon.map(|it| it.services.clone()).unwrap_or_default()),
        None => Scope::Everything,
    };

    // A problem with the plugin directory is only reported if a topology needs a plugin.
    let mut registry = args.daemon.scan(&machine, &path)?;
    let format = match (args.json, output::is_for_terminal()) {
        (true, _) => Format::Json,
        (false, true) => Format::Snippets,
        (false, false) => Format::Lines,
    };
    report(&scope.check(&path, &mut registry), format, out)
}

fn report(checked: &Checked, format: Format, out: &mut dyn Write) -> Result<ExitCode> {
    let (diagnostics, summary) = match checked {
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
