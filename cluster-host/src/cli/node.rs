//! `cluster-host drain` and `cluster-host attributes`: changes of the local node.

use std::io::Write;

use clap::Args;
use cluster_client::{NodeUpdate, UpdatedNode};

use super::{ApiArgs, CommandError, Exit, output::plain, print_error};

/// Announce that the local node is about to end
#[derive(Debug, Args)]
#[command(after_help = "\
The other nodes show the node as leaving, and /ready fails. Existing connections stay.
Draining outlasts a reload and a crash of the daemon. It ends when the node leaves or starts again.

Examples:
  cluster-host drain
  cluster-host drain --cancel")]
pub(super) struct DrainArgs {
    /// End draining
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    api: ApiArgs,
}

/// Change the attributes of the local node, and print all of them
#[derive(Debug, Args)]
#[command(after_help = "\
The changes take precedence over [node] in the configuration. They last until the node leaves or starts again.

Examples:
  cluster-host attributes role=primary version=1.4
  cluster-host attributes --remove role")]
pub(super) struct AttributesArgs {
    /// Attributes to set
    #[arg(value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Attribute to remove; can be repeated
    #[arg(long, value_name = "KEY")]
    remove: Vec<String>,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn drain(args: DrainArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let member = update(args.api, &NodeUpdate::draining(!args.cancel)).await?.member;
    let reason = member.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    writeln!(out, "{} is {}{}", member.name, member.state, plain(&reason))?;
    out.flush()?;
    Ok(Exit::Success)
}

pub(super) async fn attributes(args: AttributesArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let removed = args.remove.into_iter().map(|key| (key, None));
    let changes = removed.chain(args.set.into_iter().map(|(key, value)| (key, Some(value))));
    for (key, value) in update(args.api, &NodeUpdate::attributes(changes)).await?.member.attributes.iter() {
        writeln!(out, "{}={}", plain(key), plain(value))?;
    }
    out.flush()?;
    Ok(Exit::Success)
}

async fn update(api: ApiArgs, update: &NodeUpdate) -> Result<UpdatedNode, CommandError> {
    let updated = api.client()?.update_node(update).await?;
    if !updated.announced && *update != NodeUpdate::default() {
        print_error(
            &"warning: no strategy sends the change to the other nodes now; add [failure_detector] to the configuration",
        );
    }
    Ok(updated)
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write KEY=VALUE")
}
