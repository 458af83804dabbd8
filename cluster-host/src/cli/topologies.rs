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
    output::{Colour, Table, age, headline, missing_text, pairs, plain, plain_lines},
    print_response,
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
    let response = args.api.client().await?.get("/v1/topologies").await?;
    if args.json {
        return print_response(out, &response);
    }
    print(out, &response.json::<Topologies>()?.topologies, clock::now().wall, Colour::detect())?;
    Ok(Exit::Success)
}

/// Prints a table, followed by each topology's details.
pub(super) fn print(
    out: &mut dyn Write,
    topologies: &[Topology],
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    let mut table = Table::new(
        &[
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
        ],
        colour,
    );
    for topology in topologies {
        let status = &topology.status;
        table.row(&[
            &topology.name,
            &topology.strategy,
            &topology.connector,
            &status.health,
            &age(status.since, now),
            &topology.members,
            &topology.last_report.map(|at| age(at, now)).unwrap_or_default(),
            &topology.restarts,
            &isolation(topology),
            &joined(topology.plugin.iter().chain(&topology.plugin_version), " "),
            &headline(status.reason.as_ref().map_or("", Reason::message)),
        ]);
    }
    table.print(out)?;

    for Topology { name, status, counters, .. } in topologies {
        let mut details =
            Vec::from_iter(status.missing.iter().map(|it| format!("{}: {}", it.name, missing_text(it, now))));
        if !status.unmanaged.is_empty() {
            details.push(format!("unmanaged connections: {}", joined(&status.unmanaged, " ")));
        }
        if !counters.is_empty() {
            details.push(format!("counters: {}", pairs(counters)));
        }

        if !details.is_empty() {
            writeln!(out, "\n{}", colour.bold(name.as_str()))?;
        }
        for line in details {
            writeln!(out, "  {}", plain(&line))?;
        }
    }

    for Topology { name, status, .. } in topologies {
        if let Some(help) = status.reason.as_ref().and_then(Reason::help) {
            writeln!(out, "\n{}\n{}", colour.bold(&format!("Suggested fix for {name}:")), plain_lines(help))?;
        }
    }
    Ok(())
}

/// Returns where the strategy runs, and where the connector runs if that differs.
fn isolation(topology: &Topology) -> String {
    let name = |isolation| if isolation == Isolation::Process { "process" } else { "in-process" };
    match topology.connector_isolation.filter(|of_connector| *of_connector != topology.isolation) {
        Some(of_connector) => format!("{}, connector {}", name(topology.isolation), name(of_connector)),
        None => name(topology.isolation).to_owned(),
    }
}
