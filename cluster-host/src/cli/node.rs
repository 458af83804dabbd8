//! `cluster-host drain` and `cluster-host attributes`, which change the local node.

use std::io::Write;

use clap::Args;
use cluster_client::{Client, NodeUpdate, UpdatedNode};
use cluster_core::{SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE};

use super::{ApiArgs, CommandError, Exit, output::plain, print_error};
use crate::{
    config::{ROLE_HELP, role_like_tag},
    text::prefixed,
};

/// Take the local node out of service
#[derive(Debug, Args)]
#[command(after_help = "\
The other nodes show the node as leaving, and /ready fails. Existing connections stay.
A drain survives a restart of the daemon. It ends when the application restarts or the machine reboots, unless it is held.

Examples:
  cluster-host drain
  cluster-host drain --hold --reason 'replacing a disk'
  cluster-host drain --cancel")]
pub(super) struct DrainArgs {
    /// Keep the node drained until --cancel, even across restarts and reboots
    #[arg(long, conflicts_with = "cancel")]
    hold: bool,
    /// Why the node is held; every daemon shows it
    #[arg(long, value_name = "TEXT", requires = "hold")]
    reason: Option<String>,
    /// End the drain, even if it is held
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    api: ApiArgs,
}

/// Set or remove the local node's attributes, and print the result
#[derive(Debug, Args)]
#[command(after_help = "\
The changes take precedence over [node] in the configuration. They last until the machine reboots.

Examples:
  cluster-host attributes tags=canary version=1.4
  cluster-host attributes --remove tags")]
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
    let client = args.api.client()?;
    let change = if args.hold {
        NodeUpdate::hold(args.reason.as_deref().unwrap_or("no reason given"))
    } else {
        NodeUpdate::draining(!args.cancel)
    };
    let member = update(&client, &change).await?.member;

    // The drain has succeeded, so a stop hook must not fail because of the requests that follow.
    if args.hold {
        warn_of_restart_risks(&client).await;
    }
    if let (false, Some(service)) = (args.cancel, member.attributes.get(SERVICE_ATTRIBUTE))
        && let Ok(all) = client.members().await
        && !all.members.iter().any(|other| other.is_up() && other.has_same_service(&member))
    {
        print_error(&format!(
            "warning: no other instance of {service} is up, so the service has no endpoints"
        ));
    }

    let reason = prefixed(": ", member.reason.as_ref());
    writeln!(out, "{} is {}{}", member.name, member.state, plain(&reason))?;
    Ok(Exit::Success)
}

/// A hold is meant to outlast restarts, so the operator has to hear of anything that would go wrong in one.
async fn warn_of_restart_risks(client: &Client) {
    match client.status().await {
        Ok(status) => {
            for risk in status.checks.into_iter().filter(|check| check.name == "restart") {
                print_error(&format!("warning: {}; {}", risk.message, risk.help.unwrap_or_default()));
            }
        }
        Err(error) => print_error(&format!("warning: cannot tell whether a restart is safe: {error}")),
    }
}

pub(super) async fn attributes(args: AttributesArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    for (_, tags) in args.set.iter().filter(|(key, _)| key == TAGS_ATTRIBUTE) {
        if let Some(tag) = role_like_tag(tags) {
            print_error(&format!("warning: the tag {tag} looks like a role; {ROLE_HELP}"));
        }
    }

    let client = args.api.client()?;
    let removed = args.remove.into_iter().map(|key| (key, None));
    let changes = removed.chain(args.set.into_iter().map(|(key, value)| (key, Some(value))));
    for (key, value) in update(&client, &NodeUpdate::attributes(changes)).await?.member.attributes.iter() {
        writeln!(out, "{}={}", plain(key), plain(value))?;
    }
    Ok(Exit::Success)
}

async fn update(client: &Client, update: &NodeUpdate) -> Result<UpdatedNode, CommandError> {
    let updated = client.update_node(update).await?;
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
