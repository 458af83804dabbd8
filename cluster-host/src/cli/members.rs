//! `cluster-host members`

use std::{io::Write, time::Duration};

use clap::Args;
use cluster_client::{MemberFilter, Members, Topology};
use cluster_core::{Health, ReasonCode};
use libcluster_engine::{ISOLATED_HELP, UNWATCHED};

use super::{
    ApiArgs, CommandError, Exit,
    filter::FilterArgs,
    member_table,
    output::{Colour, cause, few, plain},
    print_error, print_response,
};
use crate::clock;

/// List the members of the cluster
#[derive(Debug, Args)]
#[command(after_help = "\
States:
  discovered  a strategy reports the node, but it has never been up
  up          the node is connected; with connect = \"none\", it answers or sends heartbeats
              (without the failure detector, a strategy that lists it is enough)
  down        the connection is lost, its check fails, or the failure detector finds it dead
  leaving     the node has announced that it is leaving

Examples:
  cluster-host members
  cluster-host members --service web
  watch cluster-host members
  cluster-host members --state up --attribute role=api --json | jq -r '.members[].name'")]
pub(super) struct MembersArgs {
    /// Print one JSON object: {epoch, revision, self, complete, isolated, members}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: MembersArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client().await?;
    let filter = args.filter.parse()?;
    let response = client.get(format!("/v1/members?{}", filter.query()).trim_end_matches('?')).await?;
    let members: Members = response.json()?;
    let needs_topologies = !args.json || !members.complete;
    let topologies = if needs_topologies { client.topologies().await?.topologies } else { Vec::new() };
    if !members.complete {
        warn_about_unanswered(&topologies);
    }
    // Text output already mentions isolation, below the table.
    let needs_warning = if members.isolated {
        args.json
    } else {
        filter == MemberFilter::default() && has_reached_none(&members)
    };
    if needs_warning {
        print_error(&format!("warning: {ISOLATED_HELP}"));
    }
    if args.json {
        // Print the response itself, because parsing replaces the values of a newer daemon that we don't know.
        return print_response(out, &response);
    }

    member_table::print(
        out,
        &members.members,
        &client.daemon().await?.member_versions,
        clock::now().wall,
        Colour::detect(),
    )?;
    if members.isolated {
        writeln!(out, "\nisolated: {ISOLATED_HELP}")?;
    }
    if !members.unwatched.is_empty() {
        let names = few(&members.unwatched);
        writeln!(out, "\n{}: {}\n  {}", UNWATCHED.message, plain(&names), UNWATCHED.help)?;
    }
    for topology in &topologies {
        if let Some(timeout) = topology.status.heartbeat_timeout_ms.map(Duration::from_millis) {
            writeln!(out, "\nheartbeat time-out of {}: {timeout:?}", topology.name)?;
        }
    }
    Ok(Exit::Success)
}

fn warn_about_unanswered(topologies: &[Topology]) {
    // Gossip finds its nodes right away, but only counts as answered after a full interval.
    let has_found_nodes = |it: &Topology| it.members > 0 && it.status.health == Health::Running;
    for topology in topologies.iter().filter(|it| !it.status.answered && !has_found_nodes(it)) {
        let (name, reason) = (&topology.name, cause(&topology.status));
        print_error(&format!(
            "warning: members may be missing, because topology {name} has not answered yet{reason}"
        ));
    }
}

/// Whether there are other members, but none of them has answered since the daemon started.
fn has_reached_none(members: &Members) -> bool {
    let mut others = members.members.iter().filter(|member| !member.is_self).peekable();
    others.peek().is_some() && others.all(|member| member.reason_code() == Some(ReasonCode::Unanswered))
}
