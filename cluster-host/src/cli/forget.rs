//! `cluster-host forget`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{Forgotten, encode};

use super::{
    ApiArgs, CommandError, Exit,
    explain::{check_name, hint},
    print_error, show,
};
use crate::text::joined;

const EXAMPLES: &str = "\
Use this command for a machine that you have retired, as soon as it is down. One call is enough for all daemons
that the failure detector reaches. If the node turns out to be alive, it returns.
A node that a list or a registry still reports can't be removed: remove it there.

Examples:
  cluster-host forget app@10.0.0.7
  cluster-host topologies --json | jq -r '.topologies[].missing[].name' | xargs -n 1 cluster-host forget";

/// Remove a retired node from the whole cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ForgetArgs {
    /// Node name: name@host
    #[arg(value_name = "NODE")]
    node: String,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: ForgetArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client()?;
    check_name(&client, &args.node).await?;
    let response = match client.post(&format!("/v1/members/{}/forget", encode(&args.node))).await {
        Err(error) if error.status() == Some(404) => {
            print_error(&format!("{error}{}", hint(&client, &args.node).await?));
            return Ok(Exit::Negative);
        }
        Err(error) if error.status() == Some(409) => {
            print_error(&error);
            return Ok(Exit::Negative);
        }
        response => response?,
    };
    show(out, &response, args.json, |out| Ok(print(out, &response.json()?)?))
}

/// Prints the topologies that removed the node, and those that still report it.
pub(super) fn print(out: &mut dyn Write, forgotten: &Forgotten) -> io::Result<()> {
    let name = &forgotten.name;
    if !forgotten.removed_from.is_empty() {
        writeln!(out, "{name} was removed from {}", joined(&forgotten.removed_from, ", "))?;
    }
    if !forgotten.reported_by.is_empty() {
        writeln!(out, "{name} stays a member: still reported by {}", joined(&forgotten.reported_by, ", "))?;
    }
    Ok(())
}
