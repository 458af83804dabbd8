//! Checks for `cluster-host doctor`: whether datagrams return, and which other nodes send.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use cluster_sdk::{Check, LocalNode};
use tokio::time::{Instant, timeout_at};

use super::{
    clock::now,
    secrets::Secrets,
    socket::{BUFFER_BYTES, OpenSocket},
};
use crate::{
    allow::Allow,
    config::{Config, DEFAULT_GROUPS, StrategyKind},
    message::Content,
    probe::{is_probe, new_probe},
    protection::{Format, Protection, Stamp},
    timestamps::timestamp,
};

/// Shortest and longest time to listen.
const LISTEN_MIN: Duration = Duration::from_secs(3);
const LISTEN_MAX: Duration = Duration::from_secs(7);
/// Time to listen if everything works. Other nodes may still show a problem.
const LISTEN_ENOUGH: Duration = Duration::from_millis(1_500);
/// Time between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum number of names, addresses or clusters of each kind.
const OBSERVED_MAX: usize = 32;
/// Maximum number of them in a message.
const SHOWN_MAX: usize = 4;
/// Maximum time in the future at which a node can have started. A later start means that its clock is wrong.
const AHEAD_MAX: Duration = Duration::from_secs(5);
/// Incarnations from the year 2020 to 2100 are milliseconds since 1970.
const TIMES: std::ops::Range<u64> = 1_577_836_800_000..4_102_444_800_000;

/// Summary of the received datagrams.
#[derive(Debug, Default)]
struct Traffic {
    /// Whether the probe returned.
    has_probe: bool,
    /// Nodes of this cluster with their incarnations.
    nodes: BTreeMap<String, Option<u64>>,
    /// Senders of unreadable datagrams.
    unreadable: BTreeMap<Format, BTreeSet<Ipv4Addr>>,
    /// Other clusters, with one sender of each.
    clusters: BTreeMap<String, Ipv4Addr>,
    /// Names that `allow` excludes.
    not_allowed: BTreeSet<String>,
    /// Senders that use the own name, by incarnation.
    own: BTreeMap<u64, Ipv4Addr>,
    /// Senders to groups that are not configured.
    elsewhere: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// Nodes whose authenticated timestamps differ too much from the clock.
    skewed: BTreeMap<String, Duration>,
}

/// Observes the network for a while.
pub(crate) async fn diagnose(config: &Config, kind: StrategyKind, local: &LocalNode) -> Vec<Check> {
    let protection = match Secrets::new(config, kind).read() {
        Ok(protection) => protection.unwrap_or_else(|| Protection::gossip(&[] as &[&str])),
        Err(reason) => {
            let help = reason.help().unwrap_or_default().to_owned();
            return vec![Check::fail("secret", reason.message(), help)];
        }
    };
    let socket = match OpenSocket::try_new(config) {
        Ok(socket) => socket,
        Err(err) => return vec![Check::fail("socket", err.to_string(), err.help)],
    };
    let mut checks = vec![Check::pass("socket", format!("bound to {}:{}", config.if_addr, config.port))];
    if let Some(err) = &socket.group_error {
        checks.push(if config.needs_multicast() {
            Check::fail("multicast", err.to_string(), err.help)
        } else {
            Check::pass("multicast", "this machine has no multicast, and the seeds replace it")
        });
        if config.unicast.is_empty() {
            return checks;
        }
    }
    let mut observer = Observer { config, local, protection, traffic: Traffic::default() };
    let sent = observer.listen(&socket).await;
    let traffic = observer.traffic;
    if socket.group_error.is_none() {
        checks.push(check_group(config, &traffic, sent));
    }
    checks.extend(check_secret(config, kind, &traffic));
    checks.extend(check_cluster(local, &traffic));
    checks.extend(check_excluded(config, &traffic));
    checks.extend(check_name(local, &traffic));
    checks.extend(check_clocks(&traffic));
    if !traffic.nodes.is_empty() {
        checks.push(Check::pass("heartbeats", format!("received from {}", shown(traffic.nodes.keys()))));
    }
    checks
}

struct Observer<'a> {
    config: &'a Config,
    local: &'a LocalNode,
    protection: Protection,
    traffic: Traffic,
}

impl Observer<'_> {
    /// Sends probes and receives. Returns the error if no probe could be sent.
    async fn listen(&mut self, socket: &OpenSocket) -> Result<(), (String, &'static str)> {
        let probe = new_probe(fastrand::u32(..));
        let elsewhere = other_groups(self.config);
        let began = Instant::now();
        let interval = self.config.heartbeat_interval.get().saturating_mul(3) / 2;
        let deadline = began + interval.clamp(LISTEN_MIN, LISTEN_MAX);
        let groups = self.config.multicast_addr.iter();
        let groups: Vec<_> = groups.map(|group| SocketAddrV4::new(*group, self.config.port.get())).collect();
        let (mut sent, mut due) = (Ok(()), began);
        let mut buffer = vec![0; BUFFER_BYTES];
        while Instant::now() < deadline {
            let is_enough = self.traffic.has_probe && !self.traffic.nodes.is_empty();
            if is_enough && began.elapsed() >= LISTEN_ENOUGH {
                break;
            }
            let sends = Instant::now() >= due && !self.traffic.has_probe && socket.group_error.is_none();
            if sends {
                let results = groups.iter().map(|group| socket.send_to_group(&probe, *group));
                let result = results.fold(Ok(false), Result::and);
                sent = result.map(|_taken| ()).map_err(|err| (err.to_string(), err.help));
                due = Instant::now() + PROBE_INTERVAL;
            }
            // Datagrams of the other groups are received when this ends.
            let _timeout = timeout_at(deadline.min(Instant::now() + PROBE_INTERVAL), socket.ready()).await;
            while let Ok(Some((bytes, from))) = socket.try_receive(&mut buffer) {
                let datagram = buffer.get(..bytes).unwrap_or_default();
                if datagram == probe {
                    self.traffic.has_probe = true;
                } else {
                    self.observe(datagram, *from.ip());
                }
            }
            for (group, socket) in &elsewhere {
                while let Ok(Some((bytes, from))) = socket.try_receive(&mut buffer) {
                    if Format::of(buffer.get(..bytes).unwrap_or_default()) != Format::Unknown {
                        self.traffic.elsewhere.insert(*group, *from.ip());
                    }
                }
            }
        }
        sent
    }

    fn observe(&mut self, datagram: &[u8], from: Ipv4Addr) {
        let traffic = &mut self.traffic;
        let (format, mut buffer) = (Format::of(datagram), Vec::new());
        if is_probe(datagram) {
            return;
        }
        let Some(opened) = self.protection.open(datagram, &mut buffer) else {
            let senders = traffic.unreadable.entry(format).or_default();
            if format != Format::Unknown && senders.len() < OBSERVED_MAX {
                senders.insert(from);
            }
            return;
        };
        let message = opened.message;
        if !matches!(message.content, Content::Heartbeat(_)) {
            return;
        }
        let name = message.sender.to_string();
        let cluster = message.cluster.filter(|cluster| *cluster != self.local.cluster);
        let skew = match opened.stamp {
            Some(Stamp::Time(time)) => Some(time.abs_diff(timestamp(now().wall))),
            Some(Stamp::Header(_)) | None => None,
        };
        let skew = skew.map(Duration::from_millis).filter(|skew| *skew > self.config.max_clock_skew.get());
        if let Some(cluster) = cluster {
            insert(&mut traffic.clusters, cluster.into_owned(), from);
        } else if let Some(skew) = skew {
            insert(&mut traffic.skewed, name, skew);
        } else if self.local.name.as_ref() == Some(&message.sender) {
            if let Some(incarnation) = message.incarnation {
                insert(&mut traffic.own, incarnation, from);
            }
        } else if !Allow::new(self.config.allow.clone()).host(message.sender.host()) {
            if traffic.not_allowed.len() < OBSERVED_MAX {
                traffic.not_allowed.insert(name);
            }
        } else {
            insert(&mut traffic.nodes, name, message.incarnation);
        }
    }
}

fn insert<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: V) {
    if map.len() < OBSERVED_MAX {
        map.insert(key, value);
    }
}

/// Opens sockets in the default groups of libcluster that are not configured.
fn other_groups(config: &Config) -> Vec<(Ipv4Addr, OpenSocket)> {
    let others = DEFAULT_GROUPS.into_iter();
    let others = others.filter(|group| !config.multicast_addr.contains(group) && !config.broadcast_only);
    let open = |group| {
        // A socket that is bound to the group receives no unicast datagrams of the daemon.
        let config = Config { multicast_addr: vec![group], if_addr: group, ..config.clone() };
        let socket = OpenSocket::try_new(&config).ok().filter(|socket| socket.group_error.is_none());
        socket.map(|socket| (group, socket))
    };
    others.filter_map(open).collect()
}

/// Creates a check that fails if no heartbeat of another node arrives, and warns otherwise.
fn problem(name: &str, traffic: &Traffic, message: String, help: String) -> Check {
    if traffic.nodes.is_empty() { Check::fail(name, message, help) } else { Check::warn(name, message, help) }
}

/// Checks whether sent datagrams return.
fn check_group(config: &Config, traffic: &Traffic, sent: Result<(), (String, &'static str)>) -> Check {
    let name = if config.broadcast_only { "broadcast" } else { "multicast" };
    let groups = shown(config.multicast_addr.iter());
    if traffic.has_probe {
        let by = config.multicast_if.map(|address| format!(" on the interface of {address}"));
        return Check::pass(name, format!("datagrams to {groups} return{}", by.unwrap_or_default()));
    }
    if let Err((message, help)) = sent {
        return Check::fail(name, message, help);
    }
    if !config.if_addr.is_unspecified() {
        let message = format!("a socket bound to if_addr {} receives no {name} on Linux", config.if_addr);
        return Check::fail(
            name,
            message,
            format!("set multicast_if = \"{}\" instead of if_addr", config.if_addr),
        );
    }
    let message = format!("{name} is blocked: no datagram to {groups} returns, not even to this machine");
    let help = format!(
        "allow UDP port {} to {groups} in the firewall of this machine ('nft list ruleset' shows it), set multicast_if \
         to the address of an interface that carries multicast, or list the nodes in unicast",
        config.port
    );
    if config.unicast.is_empty() {
        problem(name, traffic, message, help)
    } else {
        Check::warn(name, message, help)
    }
}

/// Checks whether other nodes use another strategy or another secret.
fn check_secret(config: &Config, kind: StrategyKind, traffic: &Traffic) -> Option<Check> {
    let unreadable = traffic.unreadable.iter().find_map(|(format, from)| Some((*format, from.first()?)));
    let is_protected = kind == StrategyKind::Authenticated || !config.secret.is_empty();
    let Some((format, from)) = unreadable else {
        return is_protected
            .then(|| Check::pass("secret", "the secret is readable, and no other secret is in use here"));
    };
    let (message, help) = match (kind, format) {
        (StrategyKind::Gossip, Format::Authenticated) => (
            format!("{from} uses the strategy authenticated_gossip, and this topology uses gossip"),
            "set strategy = \"authenticated_gossip\" here",
        ),
        (StrategyKind::Authenticated, Format::Plain | Format::Encrypted) => (
            format!("{from} uses the strategy gossip, and this topology uses authenticated_gossip"),
            "set strategy = \"authenticated_gossip\" there; in libcluster: Cluster.Strategy.AuthenticatedGossip",
        ),
        (StrategyKind::Gossip, Format::Plain) => (
            format!("heartbeats of {from} are not encrypted, but this topology has a secret"),
            "set the same secret there",
        ),
        (StrategyKind::Gossip, Format::Encrypted) if !is_protected => (
            format!("heartbeats of {from} are encrypted, but this topology has no secret"),
            "set the same secret here",
        ),
        _ => (
            format!("heartbeats of {from} are protected with another secret"),
            "give all nodes the same secret; also compare the line breaks in the files",
        ),
    };
    Some(problem("secret", traffic, message, help.to_owned()))
}

fn check_cluster(local: &LocalNode, traffic: &Traffic) -> Option<Check> {
    let (other, from) = traffic.clusters.first_key_value()?;
    let other: String = other.chars().take(80).collect();
    let message =
        format!("{from} belongs to cluster {other:?}, and this node to cluster {:?}", local.cluster);
    if traffic.nodes.is_empty() {
        let help =
            format!("if both belong together, set cluster = {other:?} here, or {:?} there", local.cluster);
        Some(Check::fail("cluster", message, help))
    } else {
        Some(Check::pass("cluster", format!("{message}; they ignore each other")))
    }
}

/// Checks whether nodes are excluded by the configuration.
fn check_excluded(config: &Config, traffic: &Traffic) -> Vec<Check> {
    let mut checks = Vec::new();
    for (group, from) in &traffic.elsewhere {
        let groups = shown(config.multicast_addr.iter());
        let message = format!("{from} sends heartbeats to {group}, but this topology uses {groups}");
        let help = format!("remove multicast_addr, or add \"{group}\" to it");
        checks.push(problem("group", traffic, message, help));
    }
    if !traffic.not_allowed.is_empty() {
        let message = format!("the option allow excludes {}", shown(traffic.not_allowed.iter()));
        checks.push(Check::warn("allow", message, "if these nodes belong here, add their networks to allow"));
    }
    checks
}

fn check_name(local: &LocalNode, traffic: &Traffic) -> Option<Check> {
    let mut incarnations: BTreeSet<u64> = traffic.own.keys().copied().collect();
    incarnations.extend((local.incarnation > 0).then_some(local.incarnation));
    if incarnations.len() < 2 {
        return None;
    }
    let name = local.name.as_ref().map(ToString::to_string).unwrap_or_default();
    let from: BTreeSet<_> = traffic.own.values().collect();
    let message = format!("{} nodes use the name {name}, at {}", incarnations.len(), shown(from.into_iter()));
    Some(Check::fail("same name", message, "give each node its own name in [node]"))
}

/// Checks whether the clocks agree. Incarnations are times by the clock of each machine.
fn check_clocks(traffic: &Traffic) -> Option<Check> {
    let help = "synchronise both clocks with NTP: 'timedatectl set-ntp true', or 'chronyc makestep'";
    if let Some((name, skew)) = traffic.skewed.first_key_value() {
        let message =
            format!("the clock of {name} differs by {} s, so its heartbeats are ignored", skew.as_secs());
        return Some(Check::fail("clocks", message, help));
    }
    let starts = traffic.nodes.iter().filter_map(|(name, start)| Some((name, (*start)?)));
    let times: Vec<_> = starts.filter(|(_, start)| TIMES.contains(start)).collect();
    let (name, latest) = times.iter().max_by_key(|(_, start)| *start)?;
    let ahead = Duration::from_millis(latest.saturating_sub(timestamp(now().wall)));
    if ahead > AHEAD_MAX {
        let message = format!(
            "{name} started {} s in the future: its clock is ahead, or this one is behind",
            ahead.as_secs()
        );
        return Some(Check::warn("clocks", message, help));
    }
    Some(Check::pass("clocks", format!("none of {} nodes started in the future", times.len())))
}

fn shown<T: ToString>(values: impl ExactSizeIterator<Item = T>) -> String {
    let more = if values.len() > SHOWN_MAX { ", …" } else { "" };
    let shown: Vec<_> = values.take(SHOWN_MAX).map(|value| value.to_string()).collect();
    format!("{}{more}", shown.join(", "))
}
