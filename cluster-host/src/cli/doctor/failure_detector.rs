//! Checks the failure detector by testing UDP and TCP to each member and back, and names one likely cause per member.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use cluster_core::{Explanation, Liveness, NodeName, PortState, Reason};
use cluster_detector::{Paths, Transport, advertised_address};
use cluster_sdk::Check;
use futures_util::future::join_all;
use libcluster_engine::{UNSUPPORTED_HELP, test_paths};

use super::{
    report::{Phase, Report},
    resolve::resolve,
};
use crate::{
    cli::output::few,
    config::{Config, FailureDetectorConfig},
    net::host_and_port,
    text::prefixed,
};

const NAME: &str = "failure detector";
/// The maximum number of seeds to test.
const SEEDS_MAX: usize = 256;

/// Members that share a check.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CheckGroup {
    cause: Option<Cause>,
    /// Whether to warn rather than fail, because the cause is often intentional.
    is_warning: bool,
    port: u16,
    /// Whether the members have set `advertise`, so that the advice must not suggest it.
    advertises: bool,
}

/// Why a member fails the check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    NoAddress,
    /// The local daemon only listens on a loopback address.
    LoopbackBind,
    /// The member's daemon answers the local one, but not at the member's address.
    WrongAddress,
    OtherNode(NodeName),
    UnsupportedVersion(String),
    NoListener,
    OtherSecret,
    Rejected,
    Silent,
    Blocked(Transport, Direction),
    /// Every path works, but the daemon has come to a different conclusion.
    OtherResult(&'static str),
}

/// The direction in which a protocol fails, as seen from this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Both,
    Inbound,
    Outbound,
}

/// Tests the members that the failure detector watches. Members with the same cause share a check.
pub(super) async fn check(
    config: &FailureDetectorConfig,
    cluster: &str,
    local: Option<&NodeName>,
    explanations: &BTreeMap<NodeName, Explanation>,
    needed: &BTreeSet<NodeName>,
    report: &mut Report,
) {
    // The daemon may be using a NAT mapping instead of the advertised address, but that address has to work too.
    let address = |known: &Explanation| {
        let advertised = known.member.as_deref().and_then(advertised_address);
        Some((known.name.clone(), known.failure_detector_address.map(|used| advertised.unwrap_or(used))?))
    };
    let peers: BTreeMap<NodeName, SocketAddr> = explanations.values().filter_map(address).collect();
    let results = match test_paths(&config.options(), cluster, local, &peers).await {
        Ok(results) => results,
        Err(reason) => {
            let help = reason.help().unwrap_or("run the command as the user of the daemon");
            report.add(Phase::Daemon, Check::warn(NAME, format!("cannot test UDP and TCP: {reason}"), help));
            return;
        }
    };
    let mut groups: BTreeMap<CheckGroup, Vec<String>> = BTreeMap::new();
    for (name, known) in explanations {
        let (address, is_alive) = (peers.get(name), known.failure_detector == Some(Liveness::Alive));
        let is_bound = config.bind.is_some_and(|bind| bind.is_loopback());
        let cause = if known.is_version_unsupported {
            known.daemon_version.clone().map(Cause::UnsupportedVersion)
        } else if is_bound && address.is_some_and(|it| !it.ip().is_loopback()) {
            Some(Cause::LoopbackBind)
        } else {
            match results.get(name) {
                Some((paths, _)) if is_alive && paths.outbound.is_empty() => Some(Cause::WrongAddress),
                // The members share a machine, and another of them has taken the first port.
                Some((Paths { other_node: Some(other), .. }, _))
                    if Some(other) == local || explanations.contains_key(other) =>
                {
                    Some(Cause::NoListener)
                }
                Some((paths, port)) => cause(paths, *port, known.failure_detector),
                None if known.failure_detector.is_some() => Some(Cause::NoAddress),
                None => continue,
            }
        };
        // The member is alive, and nobody here needs a path to it.
        let is_unused = known.member.is_some() && !needed.contains(name);
        if cause == Some(Cause::WrongAddress) && is_unused {
            continue;
        }

        // A listed node may not have started yet, and a libcluster node has no daemon.
        let is_up = known.member.as_ref().is_some_and(|member| member.is_up());
        let is_warning = known.failure_detector.is_none_or(|it| it == Liveness::Unanswered)
            && (cause == Some(Cause::NoListener) || (cause == Some(Cause::Silent) && !is_up));
        let port = match address {
            Some(address) if cause.is_some() => address.port(),
            _ => config.port.get(),
        };
        let is_in_name =
            |it: &&SocketAddr| it.port() == config.port.get() && it.ip().to_string() == name.host();
        let shown = format!("{name}{}", prefixed(" at ", address.filter(|it| !is_in_name(it))));
        let advertises = cause.is_some() && known.member.as_deref().and_then(advertised_address).is_some();
        groups.entry(CheckGroup { cause, is_warning, port, advertises }).or_default().push(shown);
    }

    for (CheckGroup { cause, is_warning, port, advertises }, names) in groups {
        let Some(cause) = cause else {
            let details = format!(
                "{} of {} members answer by UDP and TCP, in both directions",
                names.len(),
                explanations.len()
            );
            report.add(Phase::Daemon, Check::pass(NAME, details));
            continue;
        };
        let reason = cause.reason(config, port, advertises);
        let details = format!("{}: {reason}", few(&names));
        let fix = reason.help().unwrap_or_default();
        let check =
            if is_warning { Check::warn(NAME, details, fix) } else { Check::fail(NAME, details, fix) };
        report.add(Phase::Daemon, check);
    }
}

/// Pings the seeds, which needs no running daemon. Those that fail for the same reason share a check.
pub(super) async fn check_seeds(config: &Config, seeds: &[String], report: &mut Report) {
    let Some(detector) = &config.failure_detector else { return };
    let first_port = detector.port.get();
    let seeds = Vec::from_iter(seeds.iter().take(SEEDS_MAX).map(|seed| host_and_port(seed)));
    let lookups = join_all(seeds.iter().map(|(host, _)| resolve(host))).await;

    let mut failures: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut peers = BTreeMap::new();
    for ((host, port), lookup) in seeds.into_iter().zip(lookups) {
        if let Err(error) = &lookup {
            failures.entry(error.clone()).or_default().push(host);
        }
        for ip in lookup.unwrap_or_default() {
            let address = SocketAddr::new(ip, port.unwrap_or(first_port));
            // A seed's name is unknown, so whoever answers is "another node".
            peers.extend(NodeName::try_new(&format!("seed@{address}")).map(|name| (name, address)));
        }
    }

    // The config check has already reported a secret that can't be read.
    let results = test_paths(&detector.options(), &config.cluster, None, &peers).await.unwrap_or_default();
    let mut answering = Vec::new();
    for (name, (paths, port)) in &results {
        match cause(paths, *port, None) {
            None | Some(Cause::OtherNode(_)) => answering.push(name.host()),
            Some(cause) => {
                let reason = cause.reason(detector, first_port, false).to_string();
                failures.entry(reason).or_default().push(name.host());
            }
        }
    }

    if !answering.is_empty() {
        report.add(Phase::Discovery, Check::pass("seeds", format!("a daemon answers at {}", few(answering))));
    }

    // A silent seed is only a warning, because one seed is enough, and the first daemon to start has none.
    let fix = "start the seed or stop listing it; if it's running, compare `cluster` and `secret` (in Elixir, by default the cookie), and allow its port for UDP and TCP";
    for (reason, seeds) in failures {
        report.add(Phase::Discovery, Check::warn("seeds", format!("{}: {reason}", few(seeds)), fix));
    }
}

/// Pings a node that isn't a member, at the host in its name.
pub(super) async fn check_stranger(config: &Config, node: &NodeName, report: &mut Report) {
    let Some(detector) = &config.failure_detector else { return };
    let port = detector.port.get();
    let address = resolve(node.host()).await.ok().and_then(|addresses| addresses.first().copied());
    let peers = BTreeMap::from_iter(address.map(|ip| (node.clone(), SocketAddr::new(ip, port))));

    // The config check has already reported a secret that can't be read.
    let Ok(results) = test_paths(&detector.options(), &config.cluster, None, &peers).await else { return };
    let found = results.get(node).map_or(Some(Cause::NoAddress), |(paths, port)| cause(paths, *port, None));
    let check = match found.map(|cause| cause.reason(detector, port, false)) {
        Some(reason) => Check::fail(NAME, reason.message(), reason.help().unwrap_or_default()),
        None => Check::warn(
            NAME,
            "its daemon answers, and has this cluster's name and secret",
            "to make it a member, give it a seed of this cluster, and the same name for the topology",
        ),
    };
    report.add_for_node(node, Phase::Discovery, check);
}

fn cause(paths: &Paths, port: Option<PortState>, liveness: Option<Liveness>) -> Option<Cause> {
    if paths.outbound.is_empty() {
        return Some(match (&paths.other_node, port) {
            (Some(other), _) => Cause::OtherNode(other.clone()),
            (None, Some(PortState::Closed)) => Cause::NoListener,
            (None, Some(PortState::Open)) => Cause::OtherSecret,
            (None, Some(PortState::Rejected)) => Cause::Rejected,
            (None, None) => Cause::Silent,
        });
    }
    let blocked = [Transport::Udp, Transport::Tcp].into_iter().find_map(|transport| {
        let direction = match (paths.outbound.contains(&transport), paths.inbound.contains(&transport)) {
            (true, true) => return None,
            (false, true) => Direction::Outbound,
            (true, false) => Direction::Inbound,
            (false, false) => Direction::Both,
        };
        Some(Cause::Blocked(transport, direction))
    });
    blocked.or_else(|| liveness.filter(|it| *it != Liveness::Alive).map(|it| Cause::OtherResult(it.as_str())))
}

impl Cause {
    fn reason(&self, config: &FailureDetectorConfig, port: u16, advertises: bool) -> Reason {
        let nat_fix = if advertises { "check its `advertise`" } else { "set `advertise`" };
        let allow = |protocols| {
            if let Self::Blocked(_, Direction::Inbound) = self {
                return match config.advertise {
                    Some(address) => {
                        format!("correct `advertise`, or publish and allow {address} for {protocols}")
                    }
                    None => format!(
                        "allow the port of this daemon for {protocols} in the firewall of this machine; behind NAT, \
                         publish it and set `advertise`"
                    ),
                };
            }
            format!(
                "allow {protocols} port {port} in the firewalls of both machines; behind NAT, publish the port and \
                 {nat_fix}"
            )
        };
        let (message, help): (&str, &str) = match self {
            Self::NoAddress => (
                "no IP address is known, because its host name does not resolve",
                "add the name to DNS, or set `addresses` in its [node]",
            ),
            Self::LoopbackBind => (
                "the node cannot reach this daemon, which listens only at a loopback address",
                "remove `bind` from [failure_detector]",
            ),
            Self::WrongAddress => (
                "its daemon runs, but does not answer at its address",
                &format!(
                    "correct its `advertise`, `addresses` or name, or allow and publish its port {port} for UDP and TCP"
                ),
            ),
            Self::OtherNode(other) => (
                &format!("the daemon at its address belongs to {other}"),
                &format!("start its daemon with the `name` that the strategy reports; behind NAT, {nat_fix}"),
            ),
            Self::UnsupportedVersion(version) => {
                (&format!("its daemon has an unsupported version: {version}"), UNSUPPORTED_HELP)
            }
            Self::NoListener => (
                "its machine runs, but its daemon does not listen",
                &format!(
                    "start its daemon with [failure_detector] and port {port}; behind NAT, {nat_fix}; for nodes \
                     without a daemon, set `failure_detector = false` in the topology"
                ),
            ),
            Self::OtherSecret => (
                "its port is open, but the daemon does not answer",
                "if it belongs to this cluster and its daemon isn't frozen, give it the same `cluster` and `secret` (in Elixir, by default the cookie)",
            ),
            Self::Rejected => ("a firewall rejects the packets", &allow("UDP and TCP")),
            Self::Silent => (
                "its machine answers neither UDP nor TCP",
                &format!("start the machine, or {}", allow("UDP and TCP")),
            ),
            Self::Blocked(transport, direction) => {
                let protocol = if *transport == Transport::Udp { "UDP" } else { "TCP" };
                let path = match direction {
                    Direction::Both => "between the node and this machine",
                    Direction::Inbound => "from the node to this machine",
                    Direction::Outbound => "from this machine to the node",
                };
                (&format!("{protocol} does not pass {path}"), &allow(protocol))
            }
            Self::OtherResult(liveness) => (
                &format!("the node answers `doctor`, but the local daemon shows it as `{liveness}`"),
                "run the command again; if the result stays, check that the path carries packets of 1,280 bytes",
            ),
        };
        Reason::new(message).with_help(help)
    }
}
