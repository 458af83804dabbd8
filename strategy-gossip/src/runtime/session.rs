//! A running topology, which wires the protocol to the socket and the daemon.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use cluster_sdk::{Context, NodeName, Now, Reason};
use tokio::time::sleep;

use super::{clock::now, mismatch::mismatch, secrets::Secrets, socket::BUFFER_BYTES, transport::Transport};
use crate::{
    config::{Config, StrategyKind},
    health::{Problem, Problems},
    protection::Format,
    protocol::{Protocol, Received},
};

/// Maximum number of datagrams that are received before the clock is read again.
const BATCH_DATAGRAMS_MAX: usize = 64;
/// How often to reread the secret.
const SECRET_INTERVAL: Duration = Duration::from_secs(5);
/// After this many intervals without even our own heartbeat, multicast is probably blocked.
const SILENT_INTERVALS: u32 = 3;
/// Number of copies of a leave message, because datagrams can be lost.
const LEAVE_COPIES: usize = 3;
/// Time between these copies, because consecutive datagrams are often lost together.
const LEAVE_INTERVAL: Duration = Duration::from_millis(5);
/// For how long after a local change our previous incarnation's messages may still loop back.
const LATE_MAX: Duration = Duration::from_secs(2);
/// How long a watcher waits for the remaining nodes after hearing the first.
const FIRST_LIST_TIME: Duration = Duration::from_secs(1);
/// A problem that datagrams reveal counts as fixed this long after the last of them.
const PROBLEM_SHOWN_FOR: Duration = Duration::from_secs(15);

/// Running topology.
#[derive(Debug)]
pub(super) struct RunningTopology {
    config: Config,
    kind: StrategyKind,
    ctx: Context,
    protocol: Protocol,
    pub(super) transport: Transport,
    secrets: Secrets,
    /// Time of the next reading of the secret.
    secret_due: Instant,
    /// Time when the last heartbeat was received, or when the socket was opened.
    received_at: Instant,
    /// When we can expect to have heard every node: one heartbeat interval after the start, or shortly after
    /// a watcher hears its first. `None` once that time has passed.
    complete_at: Option<Instant>,
    health: Problems,
    /// Problems that don't degrade the topology.
    notes: Problems,
    /// Time of the last change of the local node.
    local_since: Instant,
    /// Formats of unreadable datagrams that were logged.
    logged_formats: Vec<Format>,
    /// Whether the local node is part of the cluster.
    is_present: bool,
    buffer: Vec<u8>,
}

impl RunningTopology {
    pub(super) fn new(config: Config, kind: StrategyKind, ctx: Context, now: Now) -> Self {
        let mut session = Self {
            protocol: Protocol::new(ctx.topology(), &config, fastrand::u64(..), now),
            transport: Transport::new(&config, now.instant),
            secrets: Secrets::new(&config, kind),
            secret_due: now.instant,
            received_at: now.instant,
            complete_at: now.instant.checked_add(config.heartbeat_interval.get()),
            health: Problems::default(),
            notes: Problems::default(),
            local_since: now.instant,
            logged_formats: Vec::new(),
            is_present: true,
            buffer: vec![0; BUFFER_BYTES],
            config,
            kind,
            ctx,
        };
        session.handle_local(now.instant);
        session
    }

    /// Handles a change of the local node.
    pub(super) fn handle_local(&mut self, now: Instant) {
        let local = self.ctx.local();
        if self.is_present && !local.present {
            tracing::info!("gossip only receives until the local node is part of the cluster");
        }
        self.is_present = local.present;

        match self.protocol.try_set_local(local, now) {
            Ok(()) => self.health.clear(Problem::Size),
            Err(too_large) => {
                let reason = format!("{too_large}; until then addresses and attributes are left out");
                self.health.set(Problem::Size, reason);
            }
        }
        self.local_since = now;
    }

    /// Handles everything that is due. Returns when to call this method again.
    pub(super) fn handle_timeouts(&mut self, now: Now) -> Instant {
        let at = now.instant;
        // If the daemon was frozen, it could neither send nor receive, so the silence says nothing about the network.
        if at > self.protocol.poll_timeout() + self.protocol.interval() {
            self.received_at = at;
        }
        if at >= self.secret_due {
            self.read_secrets(at);
        }
        if self.transport.retry_at().is_some_and(|due| at >= due) {
            self.open(at);
        }

        for datagram in self.protocol.poll_transmit(now) {
            self.send(at, &datagram);
        }
        if let Some(changes) = self.protocol.poll_changes(at)
            && let Err(refused) = self.ctx.apply(changes)
        {
            // The daemon shows the reason. Each node is reported again with its next heartbeat.
            tracing::debug!(%refused, "changes were refused");
        }

        if self.silence_due().is_some_and(|due| at >= due) {
            self.handle_silence(at);
        }
        self.complete_at.take_if(|due| at >= *due);
        // A watcher can't tell an empty cluster from one that it can't reach.
        if self.complete_at.is_none() && self.protocol.awaits_first_node() {
            let help = "start a node, or check `port` and `secret`; without multicast, use `seeds` instead of gossip";
            self.health.set(Problem::NoNode, Reason::new("no node has answered yet").with_help(help));
        } else if self.health.has(Problem::NoNode) {
            self.health.clear(Problem::NoNode);
            self.complete_at = Some(at + FIRST_LIST_TIME);
        }

        // Once we have found our own cluster, unreadable heartbeats most likely come from another one.
        if self.protocol.has_had_node() {
            self.notes.clear(Problem::Mismatch);
        }

        match self.health.reason(at) {
            Some(reason) => self.ctx.degraded(reason),
            // Don't claim to be healthy while the list may still be incomplete.
            None if self.complete_at.is_some() => {}
            None => match self.notes.reason(at) {
                Some(note) => self.ctx.healthy_with_note(note),
                None => self.ctx.healthy(),
            },
        }

        let due = [
            self.transport.retry_at(),
            Some(self.protocol.poll_timeout()),
            self.silence_due(),
            self.complete_at,
        ];
        due.into_iter().flatten().fold(self.secret_due, Instant::min)
    }

    fn read_secrets(&mut self, now: Instant) {
        self.secret_due = now + SECRET_INTERVAL;
        match self.secrets.read() {
            Ok(changed) => {
                self.health.clear(Problem::Secret);
                if let Some(protection) = changed {
                    self.notes.clear(Problem::PreviousSecret);
                    self.protocol.set_protection(protection, now);
                }
            }
            // The previous secrets remain in use.
            Err(reason) => self.health.set(Problem::Secret, reason),
        }
    }

    fn open(&mut self, now: Instant) {
        self.transport.open(now, &self.config, &mut self.health);
        self.received_at = now;
        self.protocol.request_heartbeat(now);
    }

    /// Returns when silence becomes a problem. It only does if our own heartbeats ought to loop back, and no
    /// other problem explains why they don't.
    fn silence_due(&self) -> Option<Instant> {
        let problems = [Problem::Secret, Problem::Socket, Problem::Send];
        let is_expected = !self.config.broadcast_only
            && self.transport.is_open()
            && !problems.iter().any(|problem| self.health.has(*problem));
        is_expected.then(|| self.received_at + self.protocol.interval() * SILENT_INTERVALS)
    }

    fn handle_silence(&mut self, now: Instant) {
        let if_addr = self.config.if_addr;
        let help = if if_addr.is_unspecified() {
            "set multicast_if, or use seeds instead of gossip: multicast may be blocked".to_owned()
        } else {
            format!(
                "set multicast_if instead of if_addr: a socket bound to {if_addr} receives no multicast on Linux"
            )
        };
        let wait = self.protocol.interval() * SILENT_INTERVALS;
        let reason = format!("no heartbeat has arrived for {wait:?}, not even from this node");
        self.health.set(Problem::Silence, Reason::from(reason).with_help(help));
        // If the interface was replaced, we have lost our group memberships. A new socket joins them again.
        self.open(now);
    }

    /// Receives a batch of datagrams. Returns whether there may be more.
    pub(super) fn handle_ready(&mut self, now: Now) -> bool {
        let mut tally = BTreeMap::<Received, u64>::new();
        let mut count = 0;
        while count < BATCH_DATAGRAMS_MAX {
            match self.transport.try_receive(&mut self.buffer) {
                Ok(Some((bytes, from))) => {
                    count += 1;
                    let datagram = self.buffer.get(..bytes).unwrap_or_default();
                    let received = self.protocol.handle_datagram(now, from, datagram);
                    *tally.entry(received).or_default() += 1;
                    if received == Received::Unreadable {
                        let format = Format::of(datagram);
                        log_format(&mut self.logged_formats, format, from);
                        match self.protocol.sender_with_previous_secret(datagram) {
                            Some(sender) => self.note_previous_secret(now.instant, &sender),
                            None => self.note_mismatch(now.instant, format),
                        }
                    }
                    self.handle_received(now.instant, from, received);
                }
                Ok(None) => break,
                Err(err) => {
                    self.fail(now.instant, err);
                    break;
                }
            }
        }

        for (received, count) in tally {
            self.ctx.count(received.counter(), count);
            // Any message shows that the network carries heartbeats.
            if received != Received::Unreadable {
                self.received_at = now.instant;
                self.health.clear(Problem::Silence);
            }
        }
        count == BATCH_DATAGRAMS_MAX
    }

    /// Reports a node that a change of our secret has cut off. It's only a note, since locking it out may be the point.
    fn note_previous_secret(&mut self, now: Instant, sender: &NodeName) {
        let reason = Reason::new(format!(
            "this daemon's secret has changed, but {sender} still sends with the previous one"
        ));
        let help = "unless that's intended, restore the previous secret; then rotate it with secret = [OLD, NEW], [NEW, OLD] \
                    and NEW, and finish each step on every machine before the next";
        let until = now + PROBLEM_SHOWN_FOR.max(self.protocol.interval());
        self.notes.set_until(Problem::PreviousSecret, reason.with_help(help), until);
    }

    /// Reports a likely reason why this node is alone. It's only a note, since it may be its cluster's first node.
    fn note_mismatch(&mut self, now: Instant, format: Format) {
        // With the sender's address, the note would change as a large cluster's nodes take turns.
        if !self.protocol.has_had_node()
            && let Some(reason) = mismatch(&self.config, self.kind, format, &"another node")
        {
            let until = now + PROBLEM_SHOWN_FOR.max(self.protocol.interval());
            self.notes.set_until(Problem::Mismatch, reason, until);
        }
    }

    /// Reports problems that a datagram reveals.
    fn handle_received(&mut self, now: Instant, from: Ipv4Addr, received: Received) {
        let (problem, reason) = match received {
            // Right after a local change, this is probably just our previous incarnation looping back.
            Received::Namesake if now.saturating_duration_since(self.local_since) >= LATE_MAX => {
                let Some(name) = self.ctx.local().name else { return };
                let reason = format!("two nodes use the name {name}: this node, and a node at {from}");
                (Problem::Namesake, Reason::new(reason).with_help("give each node its own name"))
            }
            Received::ClockSkew => {
                let skew = self.config.max_clock_skew;
                let reason =
                    format!("heartbeats from {from} are ignored: its clock differs by more than {skew}");
                let help = "synchronize the clocks with NTP, or run the failure detector on both nodes";
                (Problem::Clock, Reason::new(reason).with_help(help))
            }
            Received::OverHostMax => {
                let reason = format!("new nodes at {from} are ignored: too many nodes are known there");
                (
                    Problem::Names,
                    Reason::new(reason).with_help("find out which program sends these heartbeats"),
                )
            }
            Received::OverNamesMax => {
                let reason = "new nodes are ignored: too many different names were received";
                (
                    Problem::Names,
                    Reason::new(reason).with_help("restart the topology, or raise max_new_node_names"),
                )
            }
            _ => return,
        };
        self.health.set_until(problem, reason, now + PROBLEM_SHOWN_FOR.max(self.protocol.interval()));
    }

    /// Handles a socket that cannot receive any more.
    pub(super) fn fail(&mut self, now: Instant, err: std::io::Error) {
        self.transport.close(now, err, &mut self.health);
    }

    fn send(&mut self, now: Instant, datagram: &[u8]) {
        for counter in self.transport.send(now, datagram, &mut self.health) {
            self.ctx.count(counter, 1);
        }
    }

    /// Sends the leave message of the local node.
    pub(super) async fn send_leave(&mut self) {
        for copy in 0..LEAVE_COPIES {
            if copy > 0 {
                sleep(LEAVE_INTERVAL).await;
            }
            let Some(leave) = self.protocol.leave_message(now()) else { return };
            self.send(now().instant, &leave);
        }
    }
}

/// Logs the first unreadable datagram of each format, because its sender probably has another configuration.
fn log_format(logged: &mut Vec<Format>, format: Format, from: Ipv4Addr) {
    if logged.contains(&format) {
        return;
    }
    logged.push(format);
    let what = match format {
        Format::Plain => "they are not encrypted",
        Format::Encrypted => "they have the format of `gossip` with a secret",
        Format::Authenticated => "they have the format of `authenticated_gossip`",
        Format::Unknown => return,
    };
    tracing::warn!(
        %from,
        "datagrams cannot be read: {what}; if this node belongs to the cluster, give it the same strategy, and the same secret or cookie"
    );
}
