//! Checks for `cluster-host doctor`: whether our datagrams loop back, and what other nodes' datagrams reveal.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use cluster_sdk::{Check, LocalNode};
use tokio::time::{Instant, timeout};

use super::{
    clock::now,
    mismatch::mismatch,
    secrets::Secrets,
    socket::{BUFFER_BYTES, OpenSocket, SocketError},
};
use crate::{
    config::{Config, DEFAULT_GROUPS, StrategyKind},
    message::Content,
    probe::new_probe,
    protection::{Format, Opened, Protection},
    timestamps::timestamp,
};

/// Shortest and longest time to listen.
const LISTEN_MIN: Duration = Duration::from_secs(3);
const LISTEN_MAX: Duration = Duration::from_secs(7);
/// How long to listen if everything works, in case another node reveals a problem.
const LISTEN_ENOUGH: Duration = Duration::from_millis(1_500);
/// Time between two probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);
/// Maximum number of names in a message.
const SHOWN_MAX: usize = 4;
/// Difference between two clocks that is worth a warning.
const SKEW_MAX: Duration = Duration::from_secs(5);

/// Something wrong with another node's datagrams.
struct Finding {
    message: String,
    help: String,
    /// Whether it keeps the nodes apart, and so explains why no heartbeat of this cluster arrives.
    is_fatal: bool,
}

/// Collects what the datagrams on the network reveal.
struct Observer<'a> {
    config: &'a Config,
    kind: StrategyKind,
    local: &'a LocalNode,
    protection: Protection,
    /// Whether our own probe has returned.
    has_probe: bool,
    /// Some nodes of this cluster.
    nodes: BTreeSet<String>,
    /// First incarnation that was seen with the local node's name.
    own_incarnation: Option<u64>,
    /// First finding of each check.
    findings: BTreeMap<&'static str, Finding>,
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
        checks.push(Check::fail("multicast", err.to_string(), err.help));
        return checks;
    }

    let mut observer = Observer {
        config,
        kind,
        local,
        protection,
        has_probe: false,
        nodes: BTreeSet::new(),
        own_incarnation: (local.incarnation > 0).then_some(local.incarnation),
        findings: BTreeMap::new(),
    };
    let sent = observer.listen(&socket).await;
    checks.push(observer.check_group(sent));
    if !config.secrets(kind).is_empty() && !observer.findings.contains_key("secret") {
        checks.push(Check::pass("secret", "the secret is readable, and no other secret is in use here"));
    }

    let is_alone = observer.nodes.is_empty();
    for (name, Finding { message, help, is_fatal }) in observer.findings {
        let check = if name == "same name" || (is_fatal && is_alone) {
            Check::fail(name, message, help)
        } else if name == "cluster" {
            // Several clusters may well share a network.
            Check::pass(name, format!("{message}; they ignore each other"))
        } else {
            Check::warn(name, message, help)
        };
        checks.push(check);
    }
    if !observer.nodes.is_empty() {
        checks.push(Check::pass("heartbeats", format!("received from {}", shown(observer.nodes.iter()))));
    }
    checks
}

impl Observer<'_> {
    /// Sends probes and receives. Returns the error if the last probe could not be sent.
    async fn listen(&mut self, socket: &OpenSocket) -> Result<(), SocketError> {
        let config = self.config;
        let probe = new_probe(fastrand::u32(..));
        let elsewhere = other_groups(config);
        let began = Instant::now();
        let longest = (config.heartbeat_interval.get().saturating_mul(3) / 2).clamp(LISTEN_MIN, LISTEN_MAX);
        let mut sent = Ok(());
        let mut probe_at = began;
        let mut buffer = vec![0; BUFFER_BYTES];

        loop {
            let is_working = self.has_probe && !self.nodes.is_empty();
            let duration = if is_working { LISTEN_ENOUGH } else { longest };
            if began.elapsed() >= duration {
                break;
            }

            if !self.has_probe && Instant::now() >= probe_at {
                let mut groups =
                    config.multicast_addr.iter().map(|it| SocketAddrV4::new(*it, config.port.get()));
                sent = groups.try_for_each(|group| socket.send_to_group(&probe, group).map(drop));
                probe_at = Instant::now() + PROBE_INTERVAL;
            }

            // Time out regularly, because the other groups' sockets don't wake us.
            let _timeout = timeout(PROBE_INTERVAL, socket.ready()).await;
            while let Ok(Some((bytes, from))) = socket.try_receive(&mut buffer) {
                let datagram = buffer.get(..bytes).unwrap_or_default();
                self.has_probe |= datagram == probe;
                self.observe(datagram, from);
            }

            // A heartbeat in one of libcluster's default groups that we don't use points to a mismatched
            // config.
            for (group, socket) in &elsewhere {
                while let Ok(Some((bytes, from))) = socket.try_receive(&mut buffer) {
                    if Format::of(buffer.get(..bytes).unwrap_or_default()) != Format::Unknown {
                        let groups = shown(config.multicast_addr.iter());
                        let message =
                            format!("{from} sends heartbeats to {group}, but this topology uses {groups}");
                        self.add(
                            "group",
                            message,
                            &format!("remove multicast_addr, or add \"{group}\" to it"),
                            true,
                        );
                    }
                }
            }
        }
        sent
    }

    fn observe(&mut self, datagram: &[u8], from: Ipv4Addr) {
        let mut buffer = Vec::new();
        let Some(Opened { message, timestamp: sent_at }) = self.protection.open(datagram, &mut buffer) else {
            return self.observe_unreadable(Format::of(datagram), from);
        };
        let Content::Heartbeat(_, sender) = message.content else { return };
        let name = message.sender;
        let own_cluster = &self.local.cluster;

        if let Some(other) = message.cluster
            && other != own_cluster
        {
            let message =
                format!("{from} belongs to cluster {other:.80?}, and this node to cluster {own_cluster:?}");
            let help =
                format!("if both belong together, set cluster = {other:.80?} here, or {own_cluster:?} there");
            return self.add("cluster", message, &help, true);
        }
        if self.local.name.as_ref() == Some(&name) {
            // The running daemon uses this name too, so it takes two incarnations to prove a clash.
            let Some(incarnation) = message.incarnation else { return };
            let first = *self.own_incarnation.get_or_insert(incarnation);
            if incarnation != first {
                let message = format!("two nodes use the name {name}, one of them at {from}");
                self.add("same name", message, "give each node its own `name`", true);
            }
            return;
        }

        let skew = Duration::from_millis(sent_at.map_or(0, |at| at.abs_diff(timestamp(now().wall))));
        // Two failure detectors find each other whatever their clocks show.
        let have_detectors =
            self.local.detector_port.is_some() && sender.is_some_and(|it| it.detector.is_some());
        let is_ignored = skew > self.config.max_clock_skew.get() && !have_detectors;
        if skew > SKEW_MAX || is_ignored {
            let consequence = if is_ignored { ", so its heartbeats are ignored" } else { "" };
            let message = format!("the clock of {name} differs by {} s{consequence}", skew.as_secs());
            let help = "synchronize both clocks with NTP: 'timedatectl set-ntp true', or 'chronyc makestep'";
            self.add("clocks", message, help, is_ignored);
        }
        if !is_ignored && self.nodes.len() <= SHOWN_MAX {
            self.nodes.insert(name.to_string());
        }
    }

    /// Finds out whether the sender uses another strategy or another secret.
    fn observe_unreadable(&mut self, format: Format, from: Ipv4Addr) {
        if let Some(reason) = mismatch(self.config, self.kind, format, &from) {
            self.add("secret", reason.message().to_owned(), reason.help().unwrap_or_default(), true);
        }
    }

    fn add(&mut self, check: &'static str, message: String, help: &str, is_fatal: bool) {
        self.findings.entry(check).or_insert_with(|| Finding { message, help: help.to_owned(), is_fatal });
    }

    /// Checks whether our probe has looped back, and if not, looks for the likeliest cause.
    fn check_group(&self, sent: Result<(), SocketError>) -> Check {
        let Config { if_addr, port, .. } = self.config;
        let name = if self.config.broadcast_only { "broadcast" } else { "multicast" };
        let groups = shown(self.config.multicast_addr.iter());
        if self.has_probe {
            let by = self.config.multicast_if.map(|address| format!(" on the interface of {address}"));
            return Check::pass(name, format!("datagrams to {groups} return{}", by.unwrap_or_default()));
        }
        if let Err(err) = sent {
            return Check::fail(name, err.to_string(), err.help);
        }
        if !if_addr.is_unspecified() {
            let message = format!("a socket bound to if_addr {if_addr} receives no {name} on Linux");
            return Check::fail(
                name,
                message,
                format!("set multicast_if = \"{if_addr}\" instead of if_addr"),
            );
        }
        let message = format!("{name} is blocked: no datagram to {groups} returns, not even to this machine");
        let help = format!(
            "allow UDP port {port} to {groups} in the firewall of this machine ('nft list ruleset' shows it), set \
             multicast_if to the address of an interface that carries multicast, or use seeds instead of gossip"
        );
        // If other nodes' heartbeats arrive, multicast works at least in part.
        if self.nodes.is_empty() {
            Check::fail(name, message, help)
        } else {
            Check::warn(name, message, help)
        }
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

fn shown<T: ToString>(values: impl ExactSizeIterator<Item = T>) -> String {
    let more = if values.len() > SHOWN_MAX { ", …" } else { "" };
    let shown: Vec<_> = values.take(SHOWN_MAX).map(|value| value.to_string()).collect();
    format!("{}{more}", shown.join(", "))
}
