//! `cluster-host status`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{Members, Service, Status, StatusCheck, Verdict};
use serde_json::json;

use super::{
    ApiArgs, CommandError, Exit,
    output::{Colour, headline, members_summary, plain},
    services,
};

/// How many services fit on a screen together with the warnings.
const SERVICES_MAX: usize = 20;
/// The maximum number of warnings to print. During an outage, every service may have one.
const WARNINGS_MAX: usize = 20;

/// Show this node, the services and every current warning
#[derive(Debug, Args)]
#[command(after_help = "\
The command answers at once, except that it can take a second or two while a secret is being
rotated. To test the network step by step, run 'cluster-host doctor'.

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
    let members = client.members().await?;
    let Status { services, mut checks, .. } = client.status().await?;
    checks.retain(|check| check.result != Verdict::Pass);

    if args.json {
        let local = members.members.iter().find(|member| member.is_self);
        writeln!(out, "{}", json!({ "self": local, "services": services, "warnings": checks }))?;
    } else {
        print_members(out, &members)?;
        print_services(out, services)?;
        print_warnings(out, &checks)?;
    }

    let has_failure = checks.iter().any(|check| check.result == Verdict::Fail);
    Ok(Exit::success_if(!has_failure))
}

fn print_members(out: &mut dyn Write, members: &Members) -> io::Result<()> {
    let colour = Colour::of_stdout();
    match members.members.iter().find(|member| member.is_self) {
        Some(node) => writeln!(out, "this node: {} is {}", node.name, colour.word(node.state.as_str()))?,
        None => writeln!(out, "this node: none, so the daemon only watches")?,
    }
    writeln!(out, "cluster:   {}\n", members_summary(&members.members))
}

fn print_services(out: &mut dyn Write, mut services: Vec<Service>) -> io::Result<()> {
    if services.is_empty() {
        return Ok(());
    }

    // Sort the services that are in trouble first, so they are the last to be cut off.
    let total = services.len();
    services.sort_by_key(|service| (service.up > 0, service.not_up.is_empty()));
    services.truncate(SERVICES_MAX);

    services::print_table(out, &services)?;
    if total > SERVICES_MAX {
        writeln!(out, "'cluster-host services' lists all {total} services")?;
    }
    writeln!(out)
}

fn print_warnings(out: &mut dyn Write, warnings: &[StatusCheck]) -> io::Result<()> {
    if warnings.is_empty() {
        return writeln!(out, "no warnings");
    }

    let colour = Colour::of_stdout();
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
