//! `cluster-host status`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{Client, Error as ClientError};
use cluster_sdk::{Check, CheckResult};
use serde_json::json;

use super::{
    ApiArgs, CommandError, Exit,
    output::{Colour, few, headline, members_summary, missing_text, plain},
    overview::{Overview, check_health},
    services::{self, Service},
};
use crate::{clock, controller::UNWATCHED_HELP};

/// Show this node, the services and every current warning
#[derive(Debug, Args)]
#[command(after_help = "\
The command only reports what the daemon already knows, so it is quick. To test the network and the
config file step by step, run 'cluster-host doctor'.

Examples:
  cluster-host status
  watch cluster-host status

Exit codes: 0 nothing is marked fail, 1 something is, 3 the daemon cannot be reached.")]
pub(super) struct StatusArgs {
    /// Print one JSON object: {self, services, warnings}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: StatusArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client()?;
    let overview = Overview::read(&client, client.members().await?).await?;
    let warnings = warnings(&client, &overview).await?;

    if args.json {
        let status =
            json!({ "self": overview.local_node(), "services": overview.services, "warnings": warnings });
        writeln!(out, "{status}")?;
    } else {
        print(out, &overview, &warnings)?;
    }

    let has_failure = warnings.iter().any(|check| check.result == CheckResult::Fail);
    Ok(if has_failure { Exit::Negative } else { Exit::Success })
}

/// Returns everything that needs attention. Causes tend to come before their effects.
async fn warnings(client: &Client, overview: &Overview) -> Result<Vec<Check>, ClientError> {
    let mut checks = overview.check_daemon();

    for plugin in client.plugins().await?.plugins {
        if let Some(rejected) = plugin.rejected {
            let details = format!("{} was rejected: {}", plugin.file.unwrap_or_default(), rejected.reason);
            checks.push(Check::warn("plugin", details, rejected.help.unwrap_or_default()));
        }
    }

    for topology in &overview.topologies {
        let name = format!("topology {}", topology.name);
        if let Some(first) = topology.status.missing.first() {
            let names = few(topology.status.missing.iter().map(|missing| &missing.name));
            let details = format!("{names}: {}", missing_text(first, clock::now().wall));
            checks.push(Check::warn(&name, details, "'cluster-host topologies' lists all missing nodes"));
        }

        let mut health = check_health(topology);
        health.name = name;
        checks.push(health);
    }

    let members = &overview.members;
    let not_up = few(members.members.iter().filter(|it| !it.is_up() && !it.is_self).map(|it| &it.name));
    if !not_up.is_empty() {
        checks.push(Check::warn(
            "members",
            format!("not up: {not_up}"),
            "'cluster-host explain NODE' shows why",
        ));
    }
    if !members.unwatched.is_empty() {
        let details = format!("not watched by the failure detector: {}", few(&members.unwatched));
        checks.push(Check::warn("members", details, UNWATCHED_HELP));
    }

    checks.extend(overview.services.iter().filter_map(Service::check));

    if let Err(error) = client.get("/ready").await {
        checks.push(Check::warn("readiness", error.to_string(), "the conditions are in [ready]"));
    }

    checks.retain(|check| check.result >= CheckResult::Warn);
    Ok(checks)
}

fn print(out: &mut dyn Write, overview: &Overview, warnings: &[Check]) -> io::Result<()> {
    let colour = Colour::of_stdout();
    match overview.local_node() {
        Some(node) => writeln!(out, "this node: {} is {}", node.name, colour.word(node.state.as_str()))?,
        None => writeln!(out, "this node: none, so the daemon only watches")?,
    }
    writeln!(out, "cluster:   {}\n", members_summary(&overview.members.members))?;

    if !overview.services.is_empty() {
        services::print_table(out, &overview.services)?;
        writeln!(out)?;
    }

    if warnings.is_empty() {
        writeln!(out, "no warnings")?;
    }
    for Check { name, result, message, help, .. } in warnings {
        writeln!(out, "{}  {}: {}", colour.word(result.as_str()), colour.bold(name), headline(message))?;
        for line in help.iter().flat_map(|help| help.lines()) {
            writeln!(out, "      {}", plain(line))?;
        }
    }
    Ok(())
}
