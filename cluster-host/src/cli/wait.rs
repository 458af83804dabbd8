//! `cluster-host wait`

use std::{collections::BTreeMap, fmt::Write as _, io::Write, sync::Arc, time::Duration};

use clap::Args;
use cluster_client::{Client, Error as ClientError, MemberFilter, Members, Update};
use cluster_core::{Health, Member, MemberState, MemberTopology, NodeName, Reason, TopologyName};
use cluster_sdk::ConfigDuration;
use serde::Serialize;

use super::{
    ApiArgs, CommandError, Exit,
    filter::FilterArgs,
    output::{count, headline},
};
use crate::text::{joined, prefixed};

/// How long to wait between attempts to reach the daemon.
const TRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the topologies' health after the command has timed out.
const HEALTH_REQUEST_MAX: Duration = Duration::from_secs(2);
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
#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct WaitResult {
    reached: bool,
    wanted: usize,
    up: usize,
    /// Members that are not up.
    missing: Vec<MissingMember>,
    /// Topologies that are not running. Only set after a timeout.
    topologies: Vec<UnhealthyTopology>,
}

#[derive(Debug, PartialEq, Serialize)]
struct MissingMember {
    name: String,
    state: String,
    reason: Option<String>,
}

#[derive(Debug, PartialEq, Serialize)]
struct UnhealthyTopology {
    name: String,
    health: String,
    reason: Option<String>,
}

/// Tracks the current members.
#[derive(Debug, Default)]
pub(super) struct MembershipTracker {
    /// For each member, `Ok` if it counts, and otherwise its state and the reason.
    members: BTreeMap<NodeName, Result<(), (String, Option<String>)>>,
    /// Whether it's enough for a member's daemon to answer.
    counts_peers: bool,
}

pub(super) async fn run(args: WaitArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let WaitArgs { api, members: wanted, filter, peers, timeout, json } = args;
    let (mut client, timeout) = (api.client().await?, timeout.get());
    let filter = &filter.parse()?;
    let mut members = MembershipTracker { counts_peers: peers, ..MembershipTracker::default() };
    let mut waiting =
        Waiting { api: &api, client: &mut client, filter, wanted, state: WaitState::Connecting };
    let reached = tokio::time::timeout(timeout, waiting.until_reached(&mut members)).await;
    let reached = match reached {
        Ok(reached) => reached.map(|()| true)?,
        // If the daemon isn't responding, we don't know the members.
        Err(_elapsed) => match waiting.state {
            WaitState::Connecting => return Err(CommandError::NoResponse(client.address().clone())),
            WaitState::Failed(error) => return Err(error.into()),
            WaitState::Following => false,
        },
    };
    let mut outcome = members.outcome(wanted, reached);
    if !reached {
        let unhealthy =
            tokio::time::timeout(HEALTH_REQUEST_MAX, unhealthy(&client, filter.topologies.first())).await;
        outcome.topologies = unhealthy.ok().and_then(Result::ok).unwrap_or_default();
    }
    if json {
        serde_json::to_writer(&mut *out, &outcome).map_err(std::io::Error::from)?;
        writeln!(out)?;
    } else {
        let states = joined(&filter.states, " or ");
        let condition = match states.as_str() {
            "" if peers => "answering",
            "" => "up",
            states => states,
        };
        writeln!(out, "{}", outcome.line(timeout, condition))?;
    }
    Ok(Exit::success_if(reached))
}

/// The state of the connection to the daemon.
enum WaitState {
    /// The daemon has not responded yet.
    Connecting,
    /// The daemon is sending events.
    Following,
    /// The last attempt to connect failed, or the connection was lost.
    Failed(ClientError),
}

struct Waiting<'a> {
    api: &'a ApiArgs,
    client: &'a mut Client,
    filter: &'a MemberFilter,
    wanted: usize,
    state: WaitState,
}

impl Waiting<'_> {
    /// Follows the events until enough members are up, even across daemon restarts.
    async fn until_reached(&mut self, members: &mut MembershipTracker) -> Result<(), ClientError> {
        loop {
            // Which socket is the right one depends on the daemons that have started so far.
            if let Ok(client) = self.api.client().await {
                *self.client = client;
            }
            let error = match self.client.members().await {
                Ok(current) => {
                    self.state = WaitState::Following;
                    match self.follow(&current, members).await {
                        Ok(true) => return Ok(()),
                        Ok(false) => continue,
                        Err(error) => error,
                    }
                }
                Err(error) => error,
            };
            if !error.is_transient() {
                return Err(error);
            }
            self.state = WaitState::Failed(error);
            tokio::time::sleep(TRY_INTERVAL).await;
        }
    }

    /// Returns whether enough members are up. If not, it first waits until that may have changed. Only the member list
    /// shows which members are unconfirmed, so it has the last word.
    async fn follow(&self, current: &Members, members: &mut MembershipTracker) -> Result<bool, ClientError> {
        members.replace(&current.members, self.filter);
        for name in &current.unconfirmed {
            if let Some(member @ Ok(())) = members.members.get_mut(name) {
                *member = Err((
                    "saved".to_owned(),
                    Some("it has not answered since the daemon restarted".to_owned()),
                ));
            }
        }
        if members.up() >= self.wanted {
            return Ok(true);
        }
        if current.unconfirmed.is_empty() {
            let mut events = self.client.events(Some(current.cursor()));
            while members.up() < self.wanted {
                members.apply(&events.next().await?, self.filter);
            }
        } else {
            tokio::time::sleep(TRY_INTERVAL).await;
        }
        Ok(false)
    }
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

impl MembershipTracker {
    fn replace(&mut self, members: &[Arc<Member>], filter: &MemberFilter) {
        self.members.clear();
        for member in members {
            self.insert(member, filter);
        }
    }

    fn insert(&mut self, member: &Member, filter: &MemberFilter) {
        let is_peer = self.counts_peers && member.answers() && filter.matches(member);
        let verdict = if is_peer { Ok(()) } else { check_member(member, filter) };
        self.members.insert(member.name.clone(), verdict);
    }

    /// Applies an event.
    pub(super) fn apply(&mut self, update: &Update, filter: &MemberFilter) {
        match update {
            Update::Resync(resync) => self.replace(&resync.members, filter),
            Update::Event(event) => match (&event.member, &event.node) {
                (Some(member), _) => self.insert(member, filter),
                (None, Some(node)) => drop(self.members.remove(node)),
                (None, None) => {}
            },
        }
    }

    fn up(&self) -> usize {
        self.members.values().filter(|member| member.is_ok()).count()
    }

    pub(super) fn outcome(&self, wanted: usize, reached: bool) -> WaitResult {
        let missing = self.members.iter().filter_map(|(name, member)| {
            let (state, reason) = member.as_ref().err()?.clone();
            Some(MissingMember { name: name.to_string(), state, reason })
        });
        WaitResult { reached, wanted, up: self.up(), missing: missing.collect(), topologies: Vec::new() }
    }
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
    /// Formats the result as one line, including which members are missing and why.
    pub(super) fn line(&self, timeout: Duration, states: &str) -> String {
        let is_up = |number: usize| format!("{} {states}", if number == 1 { "is" } else { "are" });
        if self.reached {
            return format!("{} {}", count(self.up, "member"), is_up(self.up));
        }
        let Self { wanted, up, missing, topologies, .. } = self;
        let timeout = humantime::format_duration(timeout);
        let mut line = format!("{up} of {wanted} members {} after {timeout}", is_up(*up));
        if !missing.is_empty() {
            let named = missing.iter().take(NAMED_MAX).map(|MissingMember { name, state, reason }| {
                format!("{name} ({state}{})", prefixed(": ", reason.as_ref()))
            });
            let _written = write!(line, "; not {states}: {}", joined(named, ", "));
        }
        if let Some(more) = missing.len().checked_sub(NAMED_MAX).filter(|more| *more > 0) {
            let _written = write!(line, " and {more} more");
        }
        let unknown = wanted.saturating_sub(up.saturating_add(missing.len()));
        if unknown > 0 {
            let _written =
                write!(line, "; {unknown} more {} not discovered", if unknown == 1 { "is" } else { "are" });
        }
        for UnhealthyTopology { name, health, reason } in topologies {
            let _written = write!(line, "; topology {name} ({health}{})", prefixed(": ", reason.as_ref()));
        }
        line
    }
}

#[cfg(test)]
mod tests;
