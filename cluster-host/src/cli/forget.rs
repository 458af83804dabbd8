//! `cluster-host forget`

use std::io::{self, Write};

use clap::Args;
use cluster_client::{Forgotten, encode};
use cluster_core::{NodeName, host_and_port};

use super::{
    ApiArgs, CommandError, Exit,
    explain::{check_name, hint},
    print_error, print_response,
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
    // Only an address has to be looked for among all members.
    let is_name = NodeName::try_new(&args.node).is_ok();
    let mut members = if is_name { Vec::new() } else { client.members().await?.members };
    members.retain(|member| {
        member.name.host() == args.node || member.addresses.iter().any(|it| host_and_port(it).0 == args.node)
    });
    // Forgetting a daemon's node takes its services with it, so they go first.
    members.sort_by_key(|member| member.daemon_node().is_none());
    let mut names = Vec::from_iter(members.iter().map(|member| member.name.as_str()));
    if names.is_empty() {
        check_name(&client, &args.node).await?;
        names.push(&args.node);
    }

    let mut exit = Exit::Success;
    for name in names {
        match client.post(&format!("/v1/members/{}/forget", encode(name))).await {
            Ok(response) if args.json => {
                print_response(out, &response)?;
            }
            Ok(response) => print(out, &response.json()?)?,
            Err(error) => {
                let hint = match error.status() {
                    Some(404) => hint(&client, name).await?,
                    Some(409) => String::new(),
                    _ => return Err(error.into()),
                };
                print_error(&format!("{error}{hint}"));
                exit = Exit::Negative;
            }
        }
    }
    Ok(exit)
}

/// Prints the topologies that removed the node, and those that still report it.
fn print(out: &mut dyn Write, forgotten: &Forgotten) -> io::Result<()> {
    let Forgotten { name, removed_from, reported_by, .. } = forgotten;
    if !removed_from.is_empty() {
        writeln!(out, "{name} was removed from {}", joined(removed_from, ", "))?;
    }
    if !reported_by.is_empty() {
        writeln!(out, "{name} stays a member: still reported by {}", joined(reported_by, ", "))?;
    }
    Ok(())
}
