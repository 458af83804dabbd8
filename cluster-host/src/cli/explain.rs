//! `cluster-host explain`: a node's state in one sentence, followed by the details.

mod history;

use std::{
    collections::BTreeSet,
    io::{self, Write},
    net::IpAddr,
    sync::Arc,
    time::SystemTime,
};

use anyhow::anyhow;
use clap::Args;
use cluster_client::{Client, Topology, encode};
use cluster_core::{
    Attempt, ConnectionDetails, ConnectionState, DisconnectObstacle, Event, Explanation, Health, Member,
    MemberState, NodeName, Reason, ReportDetails, Suspicion, TopologyName, host_and_port,
};
use libcluster_engine::{ISOLATED_HELP, ONLY_TCP, UNSUPPORTED_HELP};

use super::{
    ApiArgs, CommandError, Exit,
    filter::overview,
    output::{Colour, age, cause, count, due, missing_text, pairs, plain, quoted, until},
    print_error, print_response,
};
use crate::{
    clock,
    host::HostHandle,
    text::{joined, prefixed},
};

/// The maximum number of names that a hint suggests.
const HINTS_MAX: usize = 3;
/// How similar a name must be to be suggested, from 0 to 1.
const SIMILARITY_MIN: f64 = 0.75;

/// Explain why a node is, or is not, in the cluster
#[derive(Debug, Args)]
#[command(after_help = "\
The first line is the answer. Below it are the topologies that report the node, its connections,
the result of each recent connection attempt, and its last events. Those remain after it has left.
For an address, each node that is or was there is explained.

Examples:
  cluster-host explain app@10.0.0.7
  cluster-host explain 10.0.0.7
  cluster-host explain app@10.0.0.7 --json")]
pub(super) struct ExplainArgs {
    /// Node name, such as app@10.0.0.7, or just an address
    #[arg(value_name = "NODE")]
    node: String,
    /// Print one JSON object for each member
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: ExplainArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client().await?;
    let events = client.last_events(&args.node).await?.events;
    // Only an address has to be looked for among all members.
    let is_name = NodeName::try_new(&args.node).is_ok();
    let members = if is_name { overview(&client).await? } else { client.members().await? };

    let nodes = nodes_meant(&args.node, members.members.iter(), &events);
    if nodes.is_empty() && host_and_port(&args.node).0.parse::<IpAddr>().is_ok() {
        print_error(&format!(
            "no node is at {}, and no event mentions one; see 'cluster-host members'",
            args.node
        ));
        return Ok(Exit::Negative);
    }
    if nodes.is_empty() {
        check_name(&client, &args.node).await?;
    }

    let mut is_any_known = false;
    for (index, node) in nodes.iter().enumerate() {
        if index > 0 && !args.json {
            writeln!(out)?;
        }
        is_any_known |= explain_node(&client, node, &events, args.json, out).await?;
    }
    if members.isolated && is_any_known && !args.json {
        writeln!(out, "\nisolated: {ISOLATED_HELP}")?;
    }
    Ok(Exit::success_if(is_any_known))
}

/// Returns the node that the user has named, or those that are or were at the address that they have given.
fn nodes_meant<'a>(
    text: &str,
    members: impl Iterator<Item = &'a Arc<Member>>,
    events: &[Event],
) -> BTreeSet<NodeName> {
    if let Ok(name) = NodeName::try_new(text) {
        return BTreeSet::from([name]);
    }
    let present = members.filter(|member| member.is_at(text)).map(|member| member.name.clone());
    present.chain(events.iter().filter_map(|event| event.node.clone())).collect()
}

/// Explains one node. Returns whether the daemon still knows it.
async fn explain_node(
    client: &Client,
    node: &NodeName,
    events: &[Event],
    json: bool,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    let (now, colour) = (clock::now().wall, Colour::detect());
    let response = match client.get(&format!("/v1/members/{}", encode(node.as_str()))).await {
        Err(error) if error.status() == Some(404) => {
            match history::departure(node, events, now) {
                Some(departure) if json => print_error(&departure),
                Some(departure) => {
                    writeln!(out, "{}", colour.bold(&departure))?;
                    history::print(out, node, events, now, colour)?;
                }
                None => {
                    let hint = hint(client, node.as_str()).await?;
                    print_error(&format!(
                        "{}{hint}\n{}",
                        error.message,
                        unknown(client, node.as_str()).await?
                    ));
                }
            }
            return Ok(false);
        }
        response => response?,
    };
    if json {
        print_response(out, &response)?;
        return Ok(true);
    }

    let known: Explanation = response.json()?;
    print(out, &known, &client.topologies().await?.topologies, now, colour)?;
    history::print(out, node, events, now, colour)?;
    if known.member.is_none() {
        writeln!(out, "\n{}", unknown(client, node.as_str()).await?)?;
    }
    Ok(true)
}

/// Returns what the command would print about a node, without connecting to the daemon.
pub(super) async fn explain(host: &HostHandle, node: &str) -> String {
    let name = match NodeName::try_new(node) {
        Ok(name) => name,
        Err(error) => return error.to_string(),
    };
    let (known, now) = (host.engine.explain(name.clone()).await, clock::now().wall);
    let events = host.last_events(node);

    let mut text = Vec::new();
    // Writing to memory cannot fail.
    if let Some(known) = &known {
        drop(print(&mut text, known, &host.topologies(), now, Colour::Off));
    } else if let Some(departure) = history::departure(&name, &events, now) {
        drop(writeln!(text, "{departure}"));
    }
    drop(history::print(&mut text, &name, &events, now, Colour::Off));
    if known.is_none_or(|known| known.member.is_none()) {
        let members: Vec<_> = host.members().members.values().cloned().collect();
        text.extend(surroundings(node, &host.topologies(), &members, now).bytes());
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Says which topologies could report an unknown node, and what to do next.
async fn unknown(client: &Client, node: &str) -> Result<String, CommandError> {
    let topologies = client.topologies().await?.topologies;
    let members = client.members().await?.members;
    let surroundings = surroundings(node, &topologies, &members, clock::now().wall);
    Ok(format!(
        "{surroundings}run 'cluster-host doctor --config FILE --node {}' to look for the cause",
        quoted(node)
    ))
}

/// Lists the topologies whose strategies do not report a node, and the members on the same host.
pub(super) fn surroundings(
    node: &str,
    topologies: &[Topology],
    members: &[Arc<Member>],
    now: SystemTime,
) -> String {
    let mut lines = vec!["no topology reports it:".to_owned()];
    for Topology { name, strategy, status, last_report, members, .. } in topologies {
        let last = match *last_report {
            Some(at) => format!("last report {} ago", age(at, now)),
            // A list of seeds has no strategy that could report.
            None if status.seeds_answer == Some(true) => "seeds answer".to_owned(),
            None if status.seeds_answer == Some(false) => "no seed answers".to_owned(),
            None => "no report yet".to_owned(),
        };
        let names = count(usize::try_from(*members).unwrap_or(usize::MAX), "member");
        lines.push(format!("  {name}  {strategy}, {}; {last}; {names}{}", status.health, cause(status)));
    }

    let host = node.rsplit('@').next().unwrap_or_default();
    let there = members.iter().filter(|member| member.name.host() == host);
    let there = joined(there.map(|member| format!("{} ({})", member.name, member.state)), ", ");
    if !there.is_empty() {
        lines.push(format!("members on the same host: {}", plain(&there)));
    }
    lines.join("\n") + "\n"
}

/// Suggests similar names, as in `; did you mean app@10.0.0.7?`. Returns an empty string if there are none.
pub(super) async fn hint(client: &Client, name: &str) -> Result<String, CommandError> {
    let members = client.members().await?.members;
    let nearest = nearest(name, members.iter().map(|member| member.name.as_str()));
    Ok(if nearest.is_empty() { String::new() } else { format!("; did you mean {}?", nearest.join(" or ")) })
}

/// Refuses an invalid node name as wrong usage, and suggests the members that it resembles.
pub(super) async fn check_name(client: &Client, name: &str) -> Result<(), CommandError> {
    match NodeName::check(name) {
        Ok(()) => Ok(()),
        Err(error) => Err(anyhow!("{error}{}", hint(client, name).await?).into()),
    }
}

/// Returns the most similar names, best match first.
pub(super) fn nearest<'a>(name: &str, members: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let whole = name.contains('@');
    let similarity = |member: &str| {
        // Compare a name without an `@` against both halves of each member's name.
        let halves = match member.split_once('@') {
            Some(halves) if !whole => halves,
            _ => (member, member),
        };
        strsim::jaro_winkler(name, halves.0).max(strsim::jaro_winkler(name, halves.1))
    };
    let mut similar: Vec<(f64, &str)> = members.map(|member| (similarity(member), member)).collect();
    similar.retain(|(similarity, _)| *similarity >= SIMILARITY_MIN);
    similar.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    similar.into_iter().map(|(_, member)| member).take(HINTS_MAX).collect()
}

pub(super) fn print(
    out: &mut dyn Write,
    known: &Explanation,
    topologies: &[Topology],
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    writeln!(out, "{}", colour.bold(&plain(&summary(known, now))))?;
    for Topology { name, status, .. } in topologies {
        if status.health != Health::Running && known.reported_by.iter().any(|report| report.topology == *name)
        {
            let long = age(status.since, now);
            writeln!(out, "Its topology {name} has been {} for {long}{}", status.health, cause(status))?;
        }
    }
    if let Some(member) = &known.member {
        writeln!(
            out,
            "\n  state        {} since {}",
            colour.word(member.state.as_str()),
            when(member.since, now)
        )?;
        for (title, text) in [
            ("incarnation", member.incarnation.map(|number| number.to_string()).unwrap_or_default()),
            ("addresses", member.addresses.join(" ")),
            ("attributes", pairs(member.attributes.iter())),
        ] {
            if !text.is_empty() {
                writeln!(out, "  {title:<11}  {}", plain(&text))?;
            }
        }
    }
    if is_left_out(known, topologies) {
        writeln!(out, "\nIt takes no Erlang connections, so it isn't dialed.")?;
    }
    print_failure_detector(out, known, now)?;
    if let Some(obstacles) = &known.disconnect_obstacles {
        writeln!(out, "\ndisconnect_after\n  {}in effect", if obstacles.is_empty() { "" } else { "not " })?;
        for DisconnectObstacle { node, reason, help, .. } in obstacles {
            writeln!(out, "    {}", plain(&format!("{node}: {reason}; {help}")))?;
        }
    }
    if !known.reported_by.is_empty() {
        writeln!(out, "\nreported by")?;
    }
    for report in &known.reported_by {
        print_report(out, report, now)?;
    }
    if !known.connections.is_empty() {
        writeln!(out, "\nconnections")?;
    }
    for connection in &known.connections {
        print_connection(out, connection, now, colour)?;
    }
    Ok(())
}

/// Whether a topology has a connector, but doesn't use it for this node.
fn is_left_out(known: &Explanation, topologies: &[Topology]) -> bool {
    let has_connector = |name: &TopologyName| {
        topologies.iter().any(|it| it.name == *name && it.connector_isolation.is_some())
    };
    let mut reports = known.member.iter().flat_map(|member| member.topologies.iter());
    reports.any(|report| report.connection == ConnectionState::None && has_connector(&report.name))
}

fn print_failure_detector(out: &mut dyn Write, known: &Explanation, now: SystemTime) -> io::Result<()> {
    let Some(liveness) = known.failure_detector else { return Ok(()) };
    writeln!(out, "\nfailure detector\n  {liveness}{}", prefixed(" at ", known.failure_detector_address))?;
    if known.answers_only_by_tcp {
        writeln!(out, "    it answers only by TCP: {}", ONLY_TCP.help)?;
    }
    if let Some(wait) = known.damped_until.and_then(|at| until(at, now)) {
        writeln!(out, "    it was unreachable repeatedly; if it keeps answering, it is up in {wait}")?;
    }
    if let Some(version) = &known.daemon_version {
        writeln!(out, "    version of its daemon: {}", plain(version))?;
    }
    if known.is_version_unsupported {
        writeln!(out, "    that version is not supported")?;
        writeln!(out, "    Suggested fix: {UNSUPPORTED_HELP}")?;
    } else if let Some(reason) = liveness.reason() {
        writeln!(out, "    {reason}")?;
        reason.help().map_or(Ok(()), |help| writeln!(out, "    Suggested fix: {help}"))?;
    }
    for sentence in known.suspicion.iter().flat_map(Suspicion::sentences).chain(known.disconnect.clone()) {
        writeln!(out, "    {}", plain(&sentence))?;
    }
    Ok(())
}

/// Sums up the state, the reason and the next attempt in one sentence.
fn summary(known: &Explanation, now: SystemTime) -> String {
    let up = known.connections.iter().filter(|connection| connection.state == ConnectionState::Up);
    let connectors = Vec::from_iter(up.map(|connection| &connection.connector));
    let Some(member) = &known.member else {
        let though =
            connectors.first().map(|connector| format!(", although {connector} has a connection to it"));
        return format!(
            "{} is not a member: no topology reports it{}.",
            known.name,
            though.unwrap_or_default()
        );
    };

    let this = if member.is_self { " (this node)" } else { "" };
    let detail = if member.state == MemberState::Discovered {
        ", never connected".to_owned()
    } else if !member.is_up() || member.is_self {
        String::new()
    } else if !connectors.is_empty() {
        format!(", connected by {}", joined(connectors, " and "))
    } else if !known.reported_by.is_empty() {
        format!(", reported by {}", joined(known.reported_by.iter().map(|it| &it.topology), " and "))
    } else {
        String::new()
    };

    // Connection attempts only matter while the member isn't up.
    let pending: &[_] = if member.is_up() { &[] } else { &known.connections };
    let failure = pending.iter().find_map(|connection| connection.attempts.last()?.failure.as_ref());
    let reason = prefixed(": ", member.reason.as_ref().or(failure));
    let long = age(member.since, now);
    format!(
        "{}{this} has been {} for {long}{detail}{reason}{}.",
        known.name,
        member.state,
        next_attempt(pending, now)
    )
}

/// Returns `; next attempt in 5s`.
fn next_attempt(connections: &[ConnectionDetails], now: SystemTime) -> String {
    let next = connections.iter().filter_map(|connection| connection.next_attempt).min();
    if next.is_none() && connections.iter().any(|connection| connection.awaits_heartbeat) {
        return "; next attempt after its next heartbeat".to_owned();
    }
    prefixed("; next attempt ", next.map(|at| due(at, now)))
}

fn print_report(out: &mut dyn Write, report: &ReportDetails, now: SystemTime) -> io::Result<()> {
    let expires = prefixed("; expires ", report.expires_at.map(|at| due(at, now)));
    writeln!(
        out,
        "  {}  since {}; last report {} ago{expires}",
        report.topology,
        when(report.since, now),
        age(report.renewed_at, now)
    )?;
    let node = &report.node;
    let details = [
        joined(node.addresses(), " "),
        prefixed("incarnation ", node.incarnation()),
        pairs(node.attribute_map()),
    ];
    let details: Vec<String> = details.into_iter().filter(|text| !text.is_empty()).collect();
    if !details.is_empty() {
        writeln!(out, "    {}", plain(&details.join(", ")))?;
    }
    if node.is_leaving() {
        writeln!(out, "    it has announced that it is leaving")?;
    }
    if !node.is_ready() {
        writeln!(out, "    its strategy reports it as not ready")?;
    }
    if let Some(failure) = node.failure() {
        writeln!(out, "    {}", plain(failure))?;
    }
    if let Some(missing) = &report.missing {
        writeln!(out, "    {}", plain(&missing_text(missing, now)))?;
    }
    Ok(())
}

fn print_connection(
    out: &mut dyn Write,
    connection: &ConnectionDetails,
    now: SystemTime,
    colour: Colour,
) -> io::Result<()> {
    write!(
        out,
        "  {}  {} since {}",
        connection.connector,
        colour.word(connection.state.as_str()),
        when(connection.since, now)
    )?;
    if connection.failures > 0 {
        write!(out, "; {}", count(connection.failures as usize, "failure"))?;
    }
    writeln!(out, "{}", next_attempt(std::slice::from_ref(connection), now))?;
    if let Some(reason) = &connection.retained_reason {
        writeln!(out, "    the connector keeps the connection: {}", plain(reason.message()))?;
    }
    for Attempt { at, failure, .. } in connection.attempts.iter().rev() {
        let outcome = failure.as_ref().map_or_else(|| "succeeded".to_owned(), |why| format!("failed: {why}"));
        writeln!(out, "    {:>5} ago  {}", age(*at, now), plain(&outcome))?;
        if let Some(help) = failure.as_ref().and_then(Reason::help) {
            writeln!(out, "               Suggested fix: {}", plain(help))?;
        }
    }
    Ok(())
}

/// Formats a timestamp with its age: `2026-01-01T00:00:00Z (5m)`.
fn when(time: SystemTime, now: SystemTime) -> String {
    format!("{} ({})", humantime::format_rfc3339_seconds(time), age(time, now))
}
