//! `cluster-host explain`: a node's state in one sentence, followed by the details.

use std::{
    io::{self, Write},
    sync::Arc,
    time::SystemTime,
};

use anyhow::anyhow;
use clap::Args;
use cluster_client::{Client, Topology, encode};
use cluster_core::{
    Attempt, ConnectionDetails, ConnectionState, Explanation, Health, Member, MemberState, NodeName,
    Obstacle, Reason, ReportDetails, Suspicion,
};

use super::{
    ApiArgs, CommandError, Exit,
    output::{Colour, age, cause, count, missing_text, pairs, plain, until},
    print_error,
};
use crate::{
    clock,
    controller::{ISOLATED_HELP, ONLY_TCP_HELP, UNSUPPORTED_HELP},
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
and the result of each recent connection attempt.

Examples:
  cluster-host explain app@10.0.0.7
  cluster-host explain app@10.0.0.7 --json")]
pub(super) struct ExplainArgs {
    /// Node name: name@host
    #[arg(value_name = "NODE")]
    node: String,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    api: ApiArgs,
}

pub(super) async fn run(args: ExplainArgs, out: &mut dyn Write) -> Result<Exit, CommandError> {
    let client = args.api.client().await?;
    check_name(&client, &args.node).await?;
    let response = match client.get(&format!("/v1/members/{}", encode(&args.node))).await {
        Err(error) if error.status() == Some(404) => {
            let mut around = Vec::new();
            print_topologies_of_unknown(&mut around, &client, &args.node).await?;
            let (hint, around) = (hint(&client, &args.node).await?, String::from_utf8_lossy(&around));
            print_error(&format!("{}{hint}\n{}", error.message, around.trim_end()));
            return Ok(Exit::Negative);
        }
        response => response?,
    };
    if args.json {
        out.write_all(response.bytes())?;
        writeln!(out)?;
    } else {
        let known: Explanation = response.json()?;
        let topologies = client.topologies().await?.topologies;
        print(out, (&known, &topologies), clock::now().wall, Colour::of_stdout())?;
        if known.member.is_none() {
            writeln!(out)?;
            print_topologies_of_unknown(out, &client, &args.node).await?;
        } else if client.members().await?.isolated {
            writeln!(out, "\nisolated: {ISOLATED_HELP}")?;
        }
    }
    Ok(Exit::Success)
}

/// Returns what the command would print about a node, without connecting to the daemon.
pub(super) async fn explain(host: &HostHandle, node: &str) -> String {
    let name = match NodeName::try_new(node) {
        Ok(name) => name,
        Err(error) => return error.to_string(),
    };
    let (known, now) = (host.explain(name).await, clock::now().wall);
    let mut text = Vec::new();
    // Writing to memory cannot fail.
    if let Some(known) = &known {
        drop(print(&mut text, (known, &host.topologies()), now, Colour::Never));
    }
    if known.is_none_or(|known| known.member.is_none()) {
        let members: Vec<_> = host.members().members.values().cloned().collect();
        drop(print_around(&mut text, node, (&host.topologies(), &members), now));
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// Prints which topologies could report an unknown node.
async fn print_topologies_of_unknown(
    out: &mut dyn Write,
    client: &Client,
    node: &str,
) -> Result<(), CommandError> {
    let (topologies, members) = (client.topologies().await?, client.members().await?);
    print_around(out, node, (&topologies.topologies, &members.members), clock::now().wall)?;
    writeln!(out, "run 'cluster-host doctor --config FILE --node {}' to look for the cause", plain(node))?;
    Ok(())
}

/// Prints the topologies whose strategies do not report a node, and the members on the same host.
pub(super) fn print_around(
    out: &mut dyn Write,
    node: &str,
    (topologies, members): (&[Topology], &[Arc<Member>]),
    now: SystemTime,
) -> io::Result<()> {
    writeln!(out, "no topology reports it:")?;
    for topology in topologies {
        let Topology { name, strategy, status, .. } = topology;
        let last = match topology.last_report {
            Some(at) => format!("last report {} ago", age(at, now)),
            None => "no report yet".to_owned(),
        };
        let names = count(usize::try_from(topology.members).unwrap_or(usize::MAX), "member");
        writeln!(out, "  {name}  {strategy}, {}; {last}; {names}{}", status.health, cause(status))?;
    }
    let host = node.rsplit('@').next().unwrap_or_default();
    let there = members.iter().filter(|member| member.name.host() == host);
    let there: Vec<String> = there.map(|member| format!("{} ({})", member.name, member.state)).collect();
    if !there.is_empty() {
        writeln!(out, "members on the same host: {}", plain(&there.join(", ")))?;
    }
    Ok(())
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
    (known, topologies): (&Explanation, &[Topology]),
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
    print_failure_detector(out, known, now)?;
    if let Some(obstacles) = &known.disconnect_obstacles {
        writeln!(out, "\ndisconnect_after\n  {}in effect", if obstacles.is_empty() { "" } else { "not " })?;
        for Obstacle { node, reason, help, .. } in obstacles {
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

fn print_failure_detector(out: &mut dyn Write, known: &Explanation, now: SystemTime) -> io::Result<()> {
    let Some(liveness) = known.failure_detector else { return Ok(()) };
    writeln!(out, "\nfailure detector\n  {liveness}{}", prefixed(" at ", known.failure_detector_address))?;
    if known.answers_only_by_tcp {
        writeln!(out, "    it answers only by TCP: {ONLY_TCP_HELP}")?;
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
    let Some(member) = &known.member else {
        return no_member(known);
    };
    let this = if member.is_self { " (this node)" } else { "" };
    let long = age(member.since, now);
    let never = if member.state == MemberState::Discovered { ", never connected" } else { "" };
    let (source, next) = match member.state {
        MemberState::Up if member.is_self => (String::new(), String::new()),
        MemberState::Up => (connected_by(known), String::new()),
        _ => (String::new(), next_attempt(&known.connections, now)),
    };
    let failure = if member.is_up() { None } else { known.connections.iter().find_map(last_failure) };
    let reason = prefixed(": ", member.reason.as_ref().or(failure));
    format!("{}{this} has been {} for {long}{never}{source}{reason}{next}.", known.name, member.state)
}

fn no_member(known: &Explanation) -> String {
    let connection = known.connections.iter().find(|connection| connection.state == ConnectionState::Up);
    let though = connection.map(|found| format!(", although {} has a connection to it", found.connector));
    format!("{} is not a member: no topology reports it{}.", known.name, though.unwrap_or_default())
}

/// Returns `; next attempt in 5s`.
fn next_attempt(connections: &[ConnectionDetails], now: SystemTime) -> String {
    match connections
        .iter()
        .filter_map(|connection| connection.next_attempt)
        .min()
        .map(|next| until(next, now))
    {
        None if connections.iter().any(|connection| connection.awaits_heartbeat) => {
            "; next attempt after its next heartbeat".to_owned()
        }
        None => String::new(),
        Some(None) => "; next attempt now".to_owned(),
        Some(Some(wait)) => format!("; next attempt in {wait}"),
    }
}

/// Returns `, connected by erlang` or `, reported by gossip`.
fn connected_by(known: &Explanation) -> String {
    let up = known.connections.iter().filter(|connection| connection.state == ConnectionState::Up);
    let connected: Vec<&str> = up.map(|connection| &*connection.connector).collect();
    let reporting: Vec<&str> = known.reported_by.iter().map(|report| report.topology.as_str()).collect();
    match (connected.is_empty(), reporting.is_empty()) {
        (false, _) => format!(", connected by {}", connected.join(" and ")),
        (true, false) => format!(", reported by {}", reporting.join(" and ")),
        (true, true) => String::new(),
    }
}

fn last_failure(connection: &ConnectionDetails) -> Option<&Reason> {
    connection.attempts.last()?.failure.as_ref()
}

fn print_report(out: &mut dyn Write, report: &ReportDetails, now: SystemTime) -> io::Result<()> {
    let expires = match report.expires_at {
        None => String::new(),
        Some(expires) => match until(expires, now) {
            Some(left) => format!("; expires in {left}"),
            None => "; expires now".to_owned(),
        },
    };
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
    for Attempt { at, failure } in connection.attempts.iter().rev() {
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
