//! `cluster-host drain` and `cluster-host attributes`, which change the local node.

use std::io::Write;

use clap::Args;
use cluster_client::{Client, NodeUpdate, UpdatedNode};
use cluster_core::{MAINTENANCE_ATTRIBUTE, SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE};
use futures_util::future::join_all;

use super::{
    ApiArgs, CommandError, Exit,
    machine::{LocalDaemon, choices},
    output::plain,
    print_error,
};
use crate::{
    config::{ROLE_HELP, role_like_tag},
    text::prefixed,
};

/// Take the local node out of service
#[derive(Debug, Args)]
#[command(after_help = "\
The other nodes show the node as leaving, and /ready fails. Existing connections stay.
A drain survives a restart of the daemon. It ends when the application restarts or the machine reboots, unless it is held.
Without --instance, --hold holds all of this machine's services, and --cancel releases those holds.

Examples:
  cluster-host drain --instance web
  cluster-host drain --hold --reason 'replacing a disk'
  cluster-host drain --cancel")]
pub(super) struct DrainArgs {
    /// Keep the services drained until --cancel, even across restarts and reboots
    #[arg(long, conflicts_with = "cancel")]
    hold: bool,
    /// Why the node is held; every daemon shows it
    #[arg(long, value_name = "TEXT", requires = "hold")]
    reason: Option<String>,
    /// Release the holds, or else end the drain. With --instance, end both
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
    let reason = args.reason.as_deref().filter(|it| !it.is_empty()).unwrap_or("no reason given");
    let change = if args.hold { NodeUpdate::hold(reason) } else { NodeUpdate::draining(!args.cancel) };
    if args.api.selects_one() || !(args.hold || args.cancel) {
        let client = args.api.client().await?;
        let updated = update(&args.api, &client, &change).await?;
        return report_drain(&args, &client, updated, out).await;
    }

    let daemons = args.api.daemons().await?;
    let is_held =
        |it: &LocalDaemon| it.member().is_some_and(|it| it.attributes.get(MAINTENANCE_ATTRIBUTE).is_some());
    let mut targets = Vec::from_iter(
        daemons.iter().filter(|it| if args.hold { it.member().is_some() } else { is_held(it) }),
    );
    let change = if args.cancel && !targets.is_empty() { NodeUpdate::release() } else { change };
    let mut exit = Exit::Success;

    // One daemon's failure must not keep the others from following.
    let mut fail = |daemon: &LocalDaemon, error: &dyn std::fmt::Display| {
        print_error(&format_args!("{} is unchanged: {error}", daemon.label()));
        exit = Exit::Unreachable;
    };
    for daemon in &daemons {
        if let Err(error) = &daemon.node {
            fail(daemon, &format_args!("{}; {}", error.message, daemon.advice(error)));
        }
    }
    // A daemon that doesn't answer may be the one that is held.
    if targets.is_empty() && daemons.iter().all(|it| it.node.is_ok()) {
        targets.extend(daemons.iter().find(|it| it.instance.is_none() && it.member().is_some()));
    }

    // Each daemon may wait for the disk before it answers, which must not delay the others' drains.
    let results = join_all(targets.iter().map(|daemon| update(&args.api, &daemon.client, &change))).await;
    let mut has_unsaved_hold = false;
    for (daemon, result) in targets.iter().zip(results) {
        match result {
            Ok(updated) => {
                has_unsaved_hold |= report_drain(&args, &daemon.client, updated, out).await? != Exit::Success;
            }
            Err(error) => fail(daemon, &error),
        }
    }
    if has_unsaved_hold && exit == Exit::Success {
        exit = Exit::Negative;
    }

    if targets.is_empty() && exit == Exit::Success {
        let what = if args.hold { "this machine has no node" } else { "nothing is held" };
        return Err(anyhow::anyhow!("{what}{}", prefixed("; ", choices().await)).into());
    }
    Ok(exit)
}

/// Prints the result of a drain. A hold fails unless it's saved, because the operator is about to reboot.
async fn report_drain(
    args: &DrainArgs,
    client: &Client,
    updated: UpdatedNode,
    out: &mut dyn Write,
) -> Result<Exit, CommandError> {
    let member = updated.member;

    // The drain has succeeded, so a stop hook must not fail because of the requests that follow.
    if args.hold {
        warn_of_restart_risks(client).await;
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

    if args.hold && updated.save_error.is_some() {
        print_error(&format_args!(
            "the hold of {} may not survive a reboot; fix the disk, and run this command again",
            member.name
        ));
        return Ok(Exit::Negative);
    }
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

    let client = args.api.client().await?;
    let removed = args.remove.into_iter().map(|key| (key, None));
    let changes = removed.chain(args.set.into_iter().map(|(key, value)| (key, Some(value))));
    for (key, value) in
        update(&args.api, &client, &NodeUpdate::attributes(changes)).await?.member.attributes.iter()
    {
        writeln!(out, "{}={}", plain(key), plain(value))?;
    }
    Ok(Exit::Success)
}

async fn update(api: &ApiArgs, client: &Client, update: &NodeUpdate) -> Result<UpdatedNode, CommandError> {
    let updated = client.update_node(update).await;
    // The unnamed daemon is a watcher, so the operator has to say which service is meant.
    if updated.as_ref().is_err_and(|error| error.status() == Some(409))
        && !api.selects_one()
        && let Some(choices) = choices().await
    {
        return Err(anyhow::anyhow!("the unnamed daemon has no node; {choices}").into());
    }

    let updated = updated?;
    if !updated.announced && *update != NodeUpdate::default() {
        print_error(
            &"warning: no strategy sends the change to the other nodes now; add [failure_detector] to the configuration",
        );
    }
    if let Some(reason) = &updated.save_error {
        print_error(&format_args!("warning: the change has taken effect, but isn't saved yet: {reason}"));
    }
    Ok(updated)
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("write KEY=VALUE")
}
