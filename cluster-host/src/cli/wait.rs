//! `cluster-host wait`

use std::{collections::BTreeSet, io::Write, time::Duration};

use clap::Args;
use cluster_client::{Client, Error as ClientError, MemberFilter, Members, Update};
use cluster_core::{Health, Member, MemberState, MemberTopology, NodeName, Reason, TopologyName};
use cluster_sdk::ConfigDuration;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::{
    ApiArgs, CommandError, Exit,
    filter::{FilterArgs, overview},
    output::{count, headline},
};
use crate::text::{joined, prefixed};

/// The shortest time between two requests for the member list.
const TRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the members, and for the topologies' health, after the command has timed out.
const LAST_REQUEST_MAX: Duration = Duration::from_secs(2);
/// The maximum number of missing members to name.
const NAMED_MAX: usize = 10;

/// Wait until a number of members are up
#[derive(Debug, Args)]
#[command(after_help = "\
The local node counts too. After the daemon restarts, a saved member only counts once it has answered.
With --state, other states count instead of up. With --peers, health doesn't matter.
The command also waits for the daemon to start. If time runs out, it prints
which members are missing and why, and the exit code is 1, or 3 if the daemon could not be reached.

Examples:
  cluster-host wait --members 3
  cluster-host wait --members 3 --peers --service db
  cluster-host wait --members 2 --topology office --timeout 5m --json")]
pub(super) struct WaitArgs {
    /// Number of members
    #[arg(long, value_name = "N")]
    members: usize,
    #[command(flatten)]
    filter: FilterArgs,
    /// Count every member whose daemon answers, even if it fails its health check
    #[arg(long, conflicts_with = "state")]
    peers: bool,
    /// How long to wait, such as 90s or 5m
    #[arg(long, value_name = "TIME", default_value = "60s")]
    timeout: ConfigDuration,
    /// Print one JSON object: {reached, wanted, up, missing, topologies}
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

/// The command's result.
#[derive(Serialize)]
struct WaitResult {
    reached: bool,
    wanted: usize,
    up: usize,
    /// Members that are not up.
    missing: Vec<MissingMember>,
    /// Topologies that are not running. Only set after a timeout.
    topologies: Vec<UnhealthyTopology>,
}

#[derive(Serialize)]
struct MissingMember {
    name: NodeName,
    state: String,
    reason: Option<String>,
}

#[derive(Serialize)]
struct UnhealthyTopology {
    name: String,
    health: String,
    reason: Option<String>,
}

pub(super) async fn run(args: WaitArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let mut client = args.api.client_or(None).await?;
    let filter = args.filter.parse()?;

    // If the daemon isn't responding when time runs out, we don't know the members.
    let mut latest = Err(CommandError::NoResponse(client.address().clone()));
    let until_reached = async {
        loop {
            // Which socket is the right one depends on the daemons that have started so far.
            if let Ok(found) = args.api.client().await {
                client = found;
            }
            match check(&client, &args, &filter, &mut latest).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) if error.is_transient() => {
                    latest = Err(error.into());
                    sleep(TRY_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    };
    if let Ok(Err(error)) = timeout(args.timeout.get(), until_reached).await {
        return Err(error.into());
    }

    if latest.is_err() && args.api.instance.is_some() {
        args.api.client().await?;
    }
    let mut outcome = latest?;
    // The events since the last list were only counted, so ask who is missing now.
    if !outcome.reached
        && let Ok(Ok(list)) = timeout(LAST_REQUEST_MAX, client.members()).await
    {
        outcome = WaitResult::of(&list, &args, &filter);
    }
    if !outcome.reached
        && let Ok(Ok(topologies)) =
            timeout(LAST_REQUEST_MAX, unhealthy(&client, filter.topologies.first())).await
    {
        outcome.topologies = topologies;
    }

    if args.json {
        writeln!(out, "{}", serde_json::to_string(&outcome).map_err(std::io::Error::from)?)?;
    } else {
        let states = joined(&filter.states, " or ");
        let condition = match states.as_str() {
            "" if args.peers => "answering",
            "" => "up",
            states => states,
        };
        writeln!(out, "{}", outcome.line(args.timeout.get(), condition))?;
    }
    Ok(Exit::success_if(outcome.reached))
}

/// Counts the members into `latest`, and returns whether there are enough. If not, it first waits until there may be.
async fn check(
    client: &Client,
    args: &WaitArgs,
    filter: &MemberFilter,
    latest: &mut Result<WaitResult, CommandError>,
) -> Result<bool, ClientError> {
    // Only JSON names the members that can never count, unless time runs out.
    let mut relevant = MemberFilter::default();
    if !args.json {
        relevant.attributes.clone_from(&filter.attributes);
    }
    let list = client.members_matching(&relevant).await?;
    *latest = Ok(WaitResult::of(&list, args, filter));
    if latest.as_ref().is_ok_and(|outcome| outcome.reached) {
        return Ok(true);
    }

    let pause = sleep(TRY_INTERVAL);
    let counted = list.members.iter().filter(|member| counts(member, args, filter));
    let mut counted = BTreeSet::from_iter(counted.map(|member| member.name.clone()));
    if counted.len() >= args.members {
        wait_for_confirmation(client, &list).await?;
    }

    let mut events = client.events(Some(list.cursor()));
    while counted.len() < args.members {
        let Update::Event(event) = events.next().await? else { break };
        let Some(node) = event.node else { continue };
        if event.member.is_some_and(|member| counts(&member, args, filter)) {
            counted.insert(node);
        } else {
            counted.remove(&node);
        }
    }

    pause.await;
    Ok(false)
}

/// Polls until the list is out of date, because no event says that a saved member has been confirmed.
async fn wait_for_confirmation(client: &Client, list: &Members) -> Result<(), ClientError> {
    loop {
        sleep(TRY_INTERVAL).await;
        let latest = overview(client).await?;
        if latest.cursor() != list.cursor() || latest.unconfirmed != list.unconfirmed {
            return Ok(());
        }
    }
}

/// Whether a member counts, provided that it's confirmed.
fn counts(member: &Member, args: &WaitArgs, filter: &MemberFilter) -> bool {
    let is_peer = args.peers && member.answers() && filter.matches(member);
    is_peer || check_member(member, filter).is_ok()
}

async fn unhealthy(
    client: &Client,
    topology: Option<&TopologyName>,
) -> Result<Vec<UnhealthyTopology>, ClientError> {
    let mut topologies = client.topologies().await?.topologies;
    topologies.retain(|found| topology.is_none_or(|name| found.name == *name));
    if let Some(name) = topology
        && topologies.is_empty()
    {
        let (name, health) = (name.to_string(), "does not exist".to_owned());
        return Ok(vec![UnhealthyTopology { name, health, reason: None }]);
    }
    topologies.retain(|topology| topology.status.health != Health::Running);
    let unhealthy = topologies.into_iter().map(|topology| UnhealthyTopology {
        name: topology.name.to_string(),
        health: topology.status.health.to_string(),
        reason: topology.status.reason.as_ref().map(Reason::message).map(headline),
    });
    Ok(unhealthy.collect())
}

/// Returns `Ok` if a member is up, and otherwise its state and the reason. A member whose connection is unknown doesn't
/// count as up: its connector has only just started.
fn check_member(member: &Member, filter: &MemberFilter) -> Result<(), (String, Option<String>)> {
    if let Some((key, value)) = filter.missing_attribute(member) {
        return Err((format!("without {key}={value}"), None));
    }
    let is_up = member.is_up();
    let needs_connection = filter.states.is_empty() || (is_up && filter.states.contains(&MemberState::Up));
    if !needs_connection {
        return if filter.matches(member) { Ok(()) } else { Err((member.state.to_string(), None)) };
    }
    let is_selected =
        |reported: &&MemberTopology| filter.topologies.iter().all(|name| reported.name == *name);
    let selected: Vec<_> = member.topologies.iter().filter(is_selected).collect();
    if is_up && (member.is_self || selected.iter().any(|reported| reported.connection.is_certain())) {
        return Ok(());
    }
    let of_connections = || selected.iter().find_map(|reported| reported.reason.as_ref());
    let reason = member.reason.as_ref().or_else(of_connections).map(|reason| headline(reason.message()));
    let state = match (is_up, selected.first()) {
        (true, Some(reported)) => format!("connection {}", reported.connection),
        (true, None) => "not in the topology".to_owned(),
        (false, _) => member.state.to_string(),
    };
    Err((state, reason))
}

impl WaitResult {
    fn of(list: &Members, args: &WaitArgs, filter: &MemberFilter) -> Self {
        let unconfirmed = BTreeSet::from_iter(&list.unconfirmed);
        let mut missing = Vec::new();
        for member in &list.members {
            let (state, reason) = if let Err(obstacle) = check_member(member, filter)
                && !counts(member, args, filter)
            {
                obstacle
            } else if unconfirmed.contains(&member.name) {
                ("saved".to_owned(), Some("it has not answered since the daemon restarted".to_owned()))
            } else {
                continue;
            };
            missing.push(MissingMember { name: member.name.clone(), state, reason });
        }

        let up = list.members.len() - missing.len();
        Self { reached: up >= args.members, wanted: args.members, up, missing, topologies: Vec::new() }
    }

    /// Formats the result as one line, including which members are missing and why.
    fn line(&self, timeout: Duration, states: &str) -> String {
        let Self { reached, wanted, up, missing, topologies } = self;
        let verb = |number| if number == 1 { "is" } else { "are" };
        if *reached {
            return format!("{} {} {states}", count(*up, "member"), verb(*up));
        }

        let timeout = humantime::format_duration(timeout);
        let mut parts = vec![format!("{up} of {wanted} members {} {states} after {timeout}", verb(*up))];
        if !missing.is_empty() {
            let named = missing.iter().take(NAMED_MAX).map(|MissingMember { name, state, reason }| {
                format!("{name} ({state}{})", prefixed(": ", reason.as_ref()))
            });
            let more = match missing.len().saturating_sub(NAMED_MAX) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            parts.push(format!("not {states}: {}{more}", joined(named, ", ")));
        }
        let unknown = wanted.saturating_sub(up + missing.len());
        if unknown > 0 {
            parts.push(format!("{unknown} more {} not discovered", verb(unknown)));
        }
        for UnhealthyTopology { name, health, reason } in topologies {
            parts.push(format!("topology {name} ({health}{})", prefixed(": ", reason.as_ref())));
        }
        parts.join("; ")
    }
}

#[cfg(test)]
mod tests;
