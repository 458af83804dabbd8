//! Runs the failure detector of `cluster-detector` with sockets and the clock.

mod hosts;
mod socket;

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{Member, NodeName, Observation, Reason};
use cluster_detector::{
    DATAGRAM_BYTES_MAX, Description, Detector, Message, NodeId, Options, Output, PORTS, PortState, Rejection,
    Sessions,
};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep_until, timeout},
};
use tracing::{info, warn};

use self::{hosts::Hosts, socket::Sockets};
use crate::{
    clock,
    config::FailureDetectorConfig,
    status::{Counters, counters::DatagramResult},
};

/// Time between two readings of the secrets, and between two lookups of a member that does not answer.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of datagrams that are received before the deadlines are handled.
const BATCH_DATAGRAMS_MAX: usize = 256;
/// Maximum number of concurrent TCP attempts. A probe repeats an attempt that was left out.
const CONNECTIONS_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct FailureDetector {
    config: FailureDetectorConfig,
    sockets: Sockets,
    sessions: Sessions,
    /// Current reading of the secrets. A file system can hang, so it has a thread of its own.
    secrets: JoinSet<Result<Vec<String>, Reason>>,
    /// `None` until the local node can be described.
    detector: Option<Detector>,
    hosts: Hosts,
    /// Incarnations of the members that were up before the daemon restarted, until their first probes begin.
    restored: BTreeMap<NodeName, Option<u64>>,
    connections: JoinSet<Option<(NodeId, PortState)>>,
    /// Results that the controller has not taken yet.
    observations: Vec<(NodeName, Observation)>,
    refresh_at: Instant,
    /// Whether connections are accepted. After an error, such as too many open files, they wait for the next
    /// refresh.
    is_accepting: bool,
    has_secret_error: bool,
    counters: Arc<Counters>,
}

impl FailureDetector {
    /// Reads the secrets, and opens the sockets.
    pub(crate) fn start(
        config: &FailureDetectorConfig,
        cluster: &str,
        counters: Arc<Counters>,
    ) -> Result<Self, Reason> {
        let (secrets, first_port, now) = (config.secrets()?, config.port.get(), clock::now());
        let sockets = Sockets::bind(config.bind, first_port).map_err(|error| {
            let last_port = first_port.saturating_add(PORTS - 1);
            Reason::new(format!("cannot listen at any port from {first_port} to {last_port}: {error}"))
                .with_help("set `port` or `bind` in [failure_detector]")
        })?;
        info!(address = %sockets.address, "failure detector started");
        let mut sessions = Sessions::new(cluster, sockets.address.port(), fastrand::u64(..));
        sessions.set_secrets(&secrets);
        Ok(Self {
            config: config.clone(),
            sockets,
            sessions,
            secrets: JoinSet::new(),
            detector: None,
            hosts: Hosts::default(),
            restored: BTreeMap::new(),
            connections: JoinSet::new(),
            observations: Vec::new(),
            refresh_at: now.instant + REFRESH_INTERVAL,
            is_accepting: true,
            has_secret_error: false,
            counters,
        })
    }

    /// Applies the options that a reload can change.
    pub(super) fn configure(&mut self, config: &FailureDetectorConfig) {
        self.config.clone_from(config);
        self.read_secrets();
        if let Some(detector) = &mut self.detector {
            detector.set_timeout(config.timeout.get());
        }
    }

    /// Sets the description of the local node, and sends a change immediately.
    pub(super) fn set_local(&mut self, local: Description) {
        let now = clock::now().instant;
        if let Some(detector) = self.detector.as_mut().filter(|detector| detector.name() == local.node.name())
        {
            detector.set_local(local, now);
        } else {
            let (timeout, port) = (self.config.timeout.get(), self.config.port.get());
            self.detector =
                Some(Detector::new(Options { timeout, port, seed: fastrand::u64(..) }, local, now));
            // A member without addresses follows with its next lookup.
            let resolved = self.hosts.iter().filter(|(_, hosts)| !hosts.is_empty());
            for (name, hosts) in Vec::from_iter(resolved.map(|(name, hosts)| (name.clone(), hosts.to_vec())))
            {
                self.set_hosts(&name, &hosts);
            }
        }
        self.flush();
    }

    /// Follows a change of a member. `None` means that it was removed.
    pub(super) fn set_member(&mut self, name: &NodeName, member: Option<&Member>) {
        if let Some(member) = member.filter(|member| !member.is_self) {
            if member.is_up() && member.evidence.answered && !self.hosts.contains(name) {
                self.restored.insert(name.clone(), member.incarnation);
            }
            if let Some(hosts) = self.hosts.set(member) {
                self.set_hosts(name, &hosts);
            }
        } else {
            self.hosts.remove(name);
            self.restored.remove(name);
            if let Some(detector) = &mut self.detector {
                detector.remove_member(name, clock::now().instant);
            }
        }
    }

    fn set_hosts(&mut self, name: &NodeName, hosts: &[IpAddr]) {
        if let Some(detector) = &mut self.detector {
            detector.set_member(name, hosts, clock::now().instant);
            if let Some(incarnation) = self.restored.remove(name) {
                detector.restore_member(name, incarnation);
            }
        }
    }

    /// Runs until there are results. It is cancel safe.
    pub(super) async fn next(&mut self) -> Vec<(NodeName, Observation)> {
        loop {
            self.flush();
            if !self.observations.is_empty() {
                return std::mem::take(&mut self.observations);
            }
            let due = self.detector.as_ref().map_or(self.refresh_at, Detector::poll_timeout);
            tokio::select! {
                _ready = self.sockets.udp.readable() => {}
                () = sleep_until(due.into()) => {}
                accepted = self.sockets.tcp.accept(), if self.is_accepting => self.is_accepting = accepted.is_ok(),
                Some(Ok(secrets)) = self.secrets.join_next() => self.handle_secrets(&secrets),
                (name, hosts) = self.hosts.next() => self.set_hosts(&name, &hosts),
                Some(joined) = self.connections.join_next() => {
                    if let (Ok(Some((id, port))), Some(detector)) = (joined, &mut self.detector) {
                        detector.handle_port(id, port);
                    }
                }
            }
            let is_flooded = self.receive();
            let now = clock::now().instant;
            if let Some(detector) = &mut self.detector {
                detector.handle_timeout(now);
            }
            if now >= self.refresh_at {
                self.refresh(now);
            }
            if is_flooded {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Handles the datagrams that wait. Returns whether there may be more.
    fn receive(&mut self) -> bool {
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        for _ in 0..BATCH_DATAGRAMS_MAX {
            let Ok((bytes, from)) = self.sockets.udp.try_recv_from(&mut buffer) else { return false };
            let now = clock::now().instant;
            let result = match self.sessions.receive(from, buffer.get(..bytes).unwrap_or_default(), now) {
                Ok(Some((from, message))) => {
                    Message::decode(&message).map_or(DatagramResult::Unreadable, |message| {
                        if let Some(detector) = &mut self.detector {
                            detector.handle_message(from, message, now);
                        }
                        DatagramResult::Accepted
                    })
                }
                Ok(None) => DatagramResult::Handshake,
                Err(Rejection::Unreadable) => DatagramResult::Unreadable,
                Err(Rejection::Duplicate) => DatagramResult::Duplicate,
                Err(Rejection::UnknownSession) => DatagramResult::UnknownSession,
            };
            self.counters.datagram(result);
        }
        true
    }

    /// Carries out the outputs of the detector.
    fn flush(&mut self) {
        while let Some(output) = self.detector.as_mut().and_then(Detector::poll_output) {
            match output {
                Output::Send(destinations, message) => {
                    let (message, now) = (message.encode(), clock::now().instant);
                    for to in destinations {
                        self.sessions.send(to, &message, now);
                    }
                }
                Output::Connect(id, address) if self.connections.len() < CONNECTIONS_MAX => {
                    self.connections.spawn(connect(id, address, self.config.timeout.get()));
                }
                Output::Connect(..) => {}
                Output::Observed(name, observation) => self.observations.push((name, observation)),
            }
        }
        while let Some((to, datagram)) = self.sessions.poll_transmit() {
            let is_sent = self.sockets.send(&datagram, to).is_ok();
            self.counters.datagram(if is_sent { DatagramResult::Sent } else { DatagramResult::Unsent });
        }
    }

    fn refresh(&mut self, now: Instant) {
        (self.refresh_at, self.is_accepting) = (now + REFRESH_INTERVAL, true);
        if self.secrets.is_empty() {
            self.read_secrets();
        }
        self.sessions.retain(self.detector.iter().flat_map(Detector::addresses), now);
        let is_silent =
            |name: &&NodeName| self.detector.as_ref().is_some_and(|detector| !detector.is_alive(name));
        let silent: Vec<_> = self.hosts.iter().map(|(name, _)| name).filter(is_silent).cloned().collect();
        silent.iter().for_each(|name| self.hosts.resolve(name));
    }

    /// Begins to read the secrets. The result of an earlier reading is dropped.
    fn read_secrets(&mut self) {
        let config = self.config.clone();
        self.secrets.detach_all();
        self.secrets.spawn_blocking(move || config.secrets());
    }

    fn handle_secrets(&mut self, secrets: &Result<Vec<String>, Reason>) {
        match secrets {
            Ok(secrets) => self.sessions.set_secrets(secrets),
            Err(_) if self.has_secret_error => {}
            Err(reason) => {
                warn!(
                    err = reason.message(),
                    help = reason.help(),
                    "failure detector keeps its previous secret"
                );
            }
        }
        self.has_secret_error = secrets.is_err();
    }
}

async fn connect(id: NodeId, address: SocketAddr, limit: Duration) -> Option<(NodeId, PortState)> {
    match timeout(limit, TcpStream::connect(address)).await.ok()? {
        Ok(_closed_here) => Some((id, PortState::Open)),
        Err(error) => (error.kind() == ErrorKind::ConnectionRefused).then_some((id, PortState::Closed)),
    }
}
