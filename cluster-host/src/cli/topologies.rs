//! `cluster-host topologies`

use std::{
    io::{self, Write},
    time::SystemTime,
};

use clap::Args;
use cluster_client::{Isolation, Topologies, Topology};
use cluster_core::Reason;

use super::{
    ApiArgs, CommandError, Exit,
    output::{Cell, Colour, Table, age, headline, missing_text, pairs, plain},
    show,
};
use crate::{clock, text::joined};

/// Show each topology's health and counters
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  cluster-host topologies\n  cluster-host topologies --json")]
pub(super) struct TopologiesArgs {
    /// Print one JSON object: {epoch, revision, topologies}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: TopologiesArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client().await?;
    let response = client.get("/v1/topologies").await?;
    show(out, &response, args.json, |out| {
        let topologies: Topologies = response.json()?;
        Ok(print(out, &topologies.topologies, clock::now().wall, Colour::of_stdout())?)
    })
}

/// Prints a table, followed by each topology's details.
pub(super) fn print(
    out: &mut dyn Write,
    topologies: &[Topology],
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    let mut table = Table::new([
        "NAME",
        "STRATEGY",
        "CONNECTOR",
        "HEALTH",
        "SINCE",
        "MEMBERS",
        "LAST REPORT",
        "RESTARTS",
        "ISOLATION",
        "PLUGIN",
        "REASON",
    ]);
    for topology in topologies {
        let status = &topology.status;
        table.row([
            Cell::from(topology.name.as_str()),
            Cell::from(&*topology.strategy),
            Cell::from(&*topology.connector),
            Cell::word(status.health.as_str()),
            age(status.since, now).into(),
            topology.members.to_string().into(),
            topology.last_report.map(|at| age(at, now)).unwrap_or_default().into(),
            topology.restarts.to_string().into(),
            isolation(topology).into(),
            joined(topology.plugin.iter().chain(&topology.plugin_version), " ").into(),
            headline(status.reason.as_ref().map_or("", Reason::message)).into(),
        ]);
    }
    table.print(out, colour)?;
    for topology in topologies {
        let details = [
            ("unmanaged connections", joined(&topology.status.unmanaged, " ")),
            ("counters", pairs(topology.counters.iter())),
        ];
        let details: Vec<_> = details.into_iter().filter(|(_, text)| !text.is_empty()).collect();
        if !(details.is_empty() && topology.status.missing.is_empty()) {
            writeln!(out, "\n{}", colour.bold(topology.name.as_str()))?;
        }
        for missing in &topology.status.missing {
            writeln!(out, "  {}: {}", missing.name, plain(&missing_text(missing, now)))?;
        }
        for (title, text) in details {
            writeln!(out, "  {title}: {}", plain(&text))?;
        }
    }
    topologies.iter().try_for_each(|topology| print_help(out, topology, colour))
}

/// Returns where the strategy runs, and where the connector runs if that differs.
fn isolation(topology: &Topology) -> String {
    let name = |isolation| if isolation == Isolation::Process { "process" } else { "in-process" };
    match topology.connector_isolation.filter(|of_connector| *of_connector != topology.isolation) {
        Some(of_connector) => format!("{}, connector {}", name(topology.isolation), name(of_connector)),
        None => name(topology.isolation).to_owned(),
    }
}

/// Prints a topology's suggested fix. It isn't indented, so that a manifest can be copied as it is.
fn print_help(out: &mut dyn Write, topology: &Topology, colour: Colour) -> io::Result<()> {
    let Some(help) = topology.status.reason.as_ref().and_then(Reason::help) else {
        return Ok(());
    };
    writeln!(out, "\n{}", colour.bold(&format!("Suggested fix for {}:", topology.name)))?;
    help.trim_end().lines().try_for_each(|line| writeln!(out, "{}", plain(line)))
}
