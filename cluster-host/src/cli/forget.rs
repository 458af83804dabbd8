//! `cluster-host forget`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{Client, Forgotten, encode};
use cluster_core::{Member, host_and_port};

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
  cluster-host forget 10.0.0.7
  cluster-host forget app@10.0.0.7
  cluster-host topologies --json | jq -r '.topologies[].missing[].name' | xargs -n 1 cluster-host forget";

/// Remove a retired machine or node from the whole cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ForgetArgs {
    /// A machine's address, for all of its nodes, or a node's name: name@host
    #[arg(value_name = "ADDRESS|NODE")]
    node: String,
    /// Print one JSON object per node
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: ForgetArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client().await?;
    let is_there = |member: &&Member| {
        member.name.host() == args.node || member.addresses.iter().any(|it| host_and_port(it).0 == args.node)
    };
    let members = client.members().await?.members;
    let mut names =
        Vec::from_iter(members.iter().map(AsRef::as_ref).filter(is_there).map(|it| it.name.as_str()));
    if names.is_empty() {
        check_name(&client, &args.node).await?;
        names.push(&args.node);
    }

    let mut is_complete = true;
    for name in names {
        is_complete &= forget(&client, name, args.json, out).await? == Exit::Success;
    }
    Ok(Exit::success_if(is_complete))
}

async fn forget(
    client: &Client,
    name: &str,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<Exit, CommandError> {
    let response = match client.post(&format!("/v1/members/{}/forget", encode(name))).await {
        Err(error) if error.status() == Some(404) => {
            print_error(&format!("{error}{}", hint(client, name).await?));
            return Ok(Exit::Negative);
        }
        Err(error) if error.status() == Some(409) => {
            print_error(&error);
            return Ok(Exit::Negative);
        }
        response => response?,
    };
    show(out, &response, as_json, |out| Ok(print(out, &response.json()?)?))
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
