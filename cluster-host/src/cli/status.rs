//! `cluster-host status`

use std::{
    collections::BTreeMap,
    io::{self, Write},
    sync::Arc,
};

use clap::Args;
use cluster_client::{Service, Status, StatusCheck, Verdict};
use serde_json::json;

use super::{
    ApiArgs, CommandError, Exit,
    machine::LocalDaemon,
    output::{Colour, counts_summary, headline, plain},
    services,
};

/// How many of the machine's own nodes are printed.
const NODES_MAX: usize = 16;
/// How many services fit on a screen together with the warnings.
const SERVICES_MAX: usize = 20;
/// The maximum number of warnings to print. During an outage, every service may have one.
const WARNINGS_MAX: usize = 20;

/// Show this machine's nodes, the services and every current warning
#[derive(Debug, Args)]
#[command(after_help = "\
The command answers at once, except that it can take a second or two while a secret is being
rotated. To test the network step by step, run 'cluster-host doctor'.

Examples:
  cluster-host status
  watch cluster-host status

Exit codes: 0 nothing is marked fail, 1 something is, 3 the daemon cannot be reached.")]
pub(super) struct StatusArgs {
    /// Print one JSON object: {self, nodes, services, warnings}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: StatusArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let colour = Colour::detect();
    let daemons = args.api.daemons().await?;
    let mut nodes = Vec::new();
    let (mut overview, mut checks) = (None, Vec::new());

    for daemon in &daemons {
        if let Err(error) = &daemon.node {
            checks.push(
                StatusCheck::builder()
                    .name(daemon.label())
                    .topology(None)
                    .result(Verdict::Warn)
                    .message(format!("its daemon doesn't answer: {}", error.message))
                    .help(Some(daemon.advice(error)))
                    .build(),
            );
            continue;
        }

        nodes.extend(daemon.member().cloned().map(Arc::new));
        nodes.extend(daemon.services().await?);

        // The daemons share their view of the cluster, and so most of their warnings.
        let Status { member_counts, services, checks: found, .. } = daemon.client.status().await?;
        for check in found {
            let is_same =
                |other: &StatusCheck| (&other.topology, &other.message) == (&check.topology, &check.message);
            if check.result != Verdict::Pass && !checks.iter().any(is_same) {
                checks.push(check);
            }
        }
        if overview.is_none() {
            overview = Some((daemon, member_counts, services));
        }
    }

    let (first, member_counts, services) = match overview {
        Some((daemon, member_counts, services)) => (Some(daemon), member_counts, services),
        None => (None, BTreeMap::new(), Vec::new()),
    };
    if args.json {
        let local = first.and_then(LocalDaemon::member);
        writeln!(
            out,
            "{}",
            json!({ "self": local, "nodes": nodes, "services": services, "warnings": checks })
        )?;
    } else {
        if nodes.is_empty() {
            writeln!(out, "this node: none, so the daemon only watches")?;
        }
        // The nodes that are in trouble are the last to be cut off.
        if nodes.len() > NODES_MAX {
            nodes.sort_by_key(|node| node.is_up());
        }
        for node in nodes.iter().take(NODES_MAX) {
            writeln!(out, "this node: {} is {}", node.name, colour.word(node.state.as_str()))?;
        }
        if nodes.len() > NODES_MAX {
            writeln!(out, "           --json has all {} of this machine's nodes", nodes.len())?;
        }
        let summary = counts_summary(|state| member_counts.get(state.as_str()).copied().unwrap_or(0));
        writeln!(out, "cluster:   {summary}\n")?;
        print_services(out, services, colour)?;
        print_warnings(out, &checks, colour)?;
    }

    let has_failure = checks.iter().any(|check| check.result == Verdict::Fail);
    Ok(Exit::success_if(!has_failure))
}

fn print_services(out: &mut dyn Write, mut services: Vec<Service>, colour: Colour) -> io::Result<()> {
    if services.is_empty() {
        return Ok(());
    }

    // Sort the services that are in trouble first, so they are the last to be cut off.
    let total = services.len();
    services.sort_by_key(|service| (service.up > 0, service.not_up.is_empty()));
    services.truncate(SERVICES_MAX);

    services::print_table(out, &services, colour)?;
    if total > SERVICES_MAX {
        writeln!(out, "'cluster-host services' lists all {total} services")?;
    }
    writeln!(out)
}

fn print_warnings(out: &mut dyn Write, warnings: &[StatusCheck], colour: Colour) -> io::Result<()> {
    if warnings.is_empty() {
        return writeln!(out, "no warnings");
    }

    for StatusCheck { name, topology, result, message, help, .. } in warnings.iter().take(WARNINGS_MAX) {
        let result = colour.word(if *result == Verdict::Fail { "fail" } else { "warn" });
        let subject = match topology {
            Some(topology) => format!("topology {topology}"),
            None => plain(name),
        };
        writeln!(out, "{result}  {}: {}", colour.bold(&subject), headline(message))?;

        for line in help.iter().flat_map(|help| help.lines()) {
            writeln!(out, "      {}", plain(line))?;
        }
    }
    if warnings.len() > WARNINGS_MAX {
        writeln!(out, "--json has all {} warnings", warnings.len())?;
    }
    Ok(())
}
