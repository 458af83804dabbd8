//! Machines, their network, and the virtual time.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{
    Event, EventKind, MemberState, Node, NodeName, Now, Snapshot,
    membership::{ConnectorInput, Effect, OperationId, Outcome},
};

use cluster_detector::{NodeId, PortState};

use crate::{
    clock::Clock,
    daemon::{DETECTOR_PORT, Daemon, Loss, Probe},
    options::Options,
    source::{POLL_INTERVAL, Source},
};

/// Longest time until a lost connection is noticed.
const CONNECTION_LOSS: Duration = Duration::from_secs(3);
/// Datagrams that the kernel keeps for a process that is frozen.
const SOCKET_DATAGRAMS_MAX: usize = 256;

/// Simulated cluster.
#[derive(Debug)]
pub struct Cluster {
    /// Random numbers of the network and of the test.
    pub random: fastrand::Rng,
    /// Probability that a datagram is lost.
    pub loss: f64,
    /// Probability that a datagram arrives twice.
    pub duplication: f64,
    /// Behaviour of the source that daemons poll.
    pub source: Source,
    /// Longest delay of a datagram.
    pub delay_max: Duration,
    /// Nodes that were reported as down or removed.
    pub losses: Vec<Loss>,
    options: Options,
    origin: Instant,
    now: Duration,
    planned: BTreeMap<(Duration, u64), Planned>,
    planned_count: u64,
    starts: u64,
    hosts: Vec<Host>,
    /// Senders and receivers between which all packets are lost.
    blocked: BTreeSet<(usize, usize)>,
}

/// A machine, whose daemon may run.
#[derive(Debug)]
struct Host {
    name: NodeName,
    address: Ipv4Addr,
    clock: Clock,
    daemon: Option<Daemon>,
    /// Number of the daemon's start. Inputs for an earlier start are dropped.
    start: u64,
    /// Since when the daemon is frozen, with the inputs that wait for it.
    frozen: Option<(Duration, Vec<Input>)>,
    sent: u64,
    received: u64,
}

#[derive(Debug, Clone)]
struct Datagram {
    from: Ipv4Addr,
    content: Arc<[u8]>,
}

/// Future input of a daemon.
#[derive(Debug)]
struct Planned {
    host: usize,
    start: u64,
    input: Input,
}

#[derive(Debug)]
enum Input {
    Datagram(Datagram),
    /// A datagram of the failure detector, and the result of one of its connections.
    Probe(Datagram),
    Port(NodeId, PortState),
    Timeout,
    Connected {
        operation: OperationId,
        other: usize,
    },
    ConnectionChanged {
        other: usize,
    },
    Poll,
    Answer(Option<Vec<Node>>),
}

impl Host {
    fn node(&self) -> Node {
        Node::new(self.name.clone()).address(&self.address.to_string())
    }
}

impl Cluster {
    /// Creates a cluster, and starts all daemons at the same time.
    #[must_use]
    #[expect(
        clippy::disallowed_methods,
        reason = "there is no other way to create an instant; it is not read again"
    )]
    pub fn new(seed: u64, hosts: usize, options: Options) -> Self {
        let mut cluster = Self {
            random: fastrand::Rng::with_seed(seed),
            loss: 0.0,
            duplication: 0.0,
            source: Source::Correct,
            delay_max: Duration::from_millis(2),
            losses: Vec::new(),
            options,
            origin: Instant::now(),
            now: Duration::ZERO,
            planned: BTreeMap::new(),
            planned_count: 0,
            starts: 0,
            hosts: Vec::new(),
            blocked: BTreeSet::new(),
        };
        for host in 0..hosts {
            cluster.add(&format!("n{host}@h"));
            cluster.start(host);
        }
        cluster
    }

    /// Adds a machine. Its daemon does not run yet. Returns its number.
    ///
    /// # Panics
    /// If the name is not valid.
    pub fn add(&mut self, name: &str) -> usize {
        let number = u32::try_from(self.hosts.len()).unwrap_or(u32::MAX);
        self.hosts.push(Host {
            name: NodeName::try_new(name).unwrap_or_else(|err| panic!("{err}")),
            address: Ipv4Addr::from(0x0a00_0001 + number),
            clock: Clock::new(self.origin, &mut self.random),
            daemon: None,
            start: 0,
            frozen: None,
            sent: 0,
            received: 0,
        });
        self.hosts.len() - 1
    }

    /// Starts a daemon without saved state.
    pub fn start(&mut self, host: usize) {
        self.start_from(host, Snapshot::default());
    }

    /// Kills a daemon, and starts it again with its members.
    pub fn restart_with_state(&mut self, host: usize) {
        let saved = self.members(host);
        self.crash(host);
        self.start_from(host, saved);
    }

    fn start_from(&mut self, host: usize, saved: Snapshot) {
        self.starts += 1;
        let (start, seed) = (self.starts, self.random.u64(..));
        let machine = &mut self.hosts[host];
        machine.start = start;
        machine.frozen = None;
        let now = machine.clock.at(self.now);
        machine.daemon = Some(Daemon::new(&self.options, &machine.node(), saved, seed, now));
        if self.options.polls {
            self.plan(Duration::ZERO, host, Input::Poll);
        }
        self.follow(host);
    }

    /// Replaces the gossip strategy of a daemon, as a reload does.
    pub fn reload(&mut self, host: usize) {
        let now = self.hosts[host].clock.at(self.now);
        if let Some(daemon) = &mut self.hosts[host].daemon {
            daemon.reload(&self.options, self.random.u64(..), now);
            self.follow(host);
        }
    }

    /// Ends a daemon without a leave message.
    pub fn crash(&mut self, host: usize) {
        self.hosts[host].daemon = None;
        for other in 0..self.hosts.len() {
            self.disconnect(other, host, CONNECTION_LOSS);
        }
    }

    /// Ends a daemon with leave messages.
    pub fn stop(&mut self, host: usize) {
        for _copy in 0..3 {
            self.send_leave(host);
        }
        self.crash(host);
    }

    /// Sends one leave message for a daemon.
    pub fn send_leave(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        let now = machine.clock.at(self.now);
        let leave = machine.daemon.as_mut().and_then(|daemon| daemon.protocol.leave_message(now));
        if let Some(leave) = leave {
            self.broadcast(host, &leave.into());
        }
    }

    /// Freezes a daemon, or its machine.
    pub fn freeze(&mut self, host: usize) {
        self.hosts[host].frozen = Some((self.now, Vec::new()));
    }

    /// Continues a frozen daemon. It receives the datagrams that the kernel has kept.
    pub fn resume_process(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        let (Some((_, inputs)), Some(daemon)) = (machine.frozen.take(), &mut machine.daemon) else { return };
        daemon.rules.handle_resume(machine.clock.at(self.now).instant);
        for input in inputs {
            self.plan(Duration::ZERO, host, input);
        }
        self.plan(Duration::ZERO, host, Input::Timeout);
    }

    /// Continues a machine that was asleep. Its monotonic clock stood still, and no datagram waits.
    pub fn resume_machine(&mut self, host: usize) {
        if let Some((paused_at, inputs)) = &mut self.hosts[host].frozen {
            inputs.retain(|input| !matches!(input, Input::Datagram(_) | Input::Probe(_)));
            let paused_at = *paused_at;
            self.hosts[host].clock.resume(paused_at, self.now);
        }
        self.resume_process(host);
    }

    /// Sets the wall clock of a machine: the difference from the true time, in seconds.
    pub fn set_clock(&mut self, host: usize, error: i64) {
        self.hosts[host].clock.set_wall(error);
    }

    /// Gives a machine another address.
    pub fn move_host(&mut self, host: usize) {
        let address = Ipv4Addr::from(u32::from(self.hosts[host].address) + 0x0001_0000);
        self.hosts[host].address = address;
        for other in 0..self.hosts.len() {
            self.disconnect(other, host, CONNECTION_LOSS);
            self.disconnect(host, other, CONNECTION_LOSS);
        }
        let now = self.hosts[host].clock.at(self.now);
        if let Some(daemon) = &mut self.hosts[host].daemon {
            daemon.move_to(address.to_string(), now);
            self.follow(host);
        }
    }

    /// Replaces the secrets of a running daemon.
    pub fn set_secrets(&mut self, host: usize, secrets: &[&str]) {
        let secrets = secrets.iter().map(ToString::to_string).collect();
        let protection = Options { secrets, ..self.options.clone() }.protection();
        let now = self.hosts[host].clock.at(self.now);
        if let Some(daemon) = &mut self.hosts[host].daemon {
            daemon.protocol.set_protection(protection, now.instant);
            self.follow(host);
        }
    }

    /// Whether a daemon runs.
    #[must_use]
    pub fn runs(&self, host: usize) -> bool {
        self.hosts[host].daemon.is_some()
    }

    /// Drops all packets in one direction.
    pub fn block(&mut self, from: usize, to: usize) {
        self.blocked.insert((from, to));
        self.disconnect(from, to, CONNECTION_LOSS);
        self.disconnect(to, from, CONNECTION_LOSS);
    }

    /// Interrupts the network between the first hosts and all others.
    pub fn split(&mut self, first: usize) {
        for a in 0..first {
            for b in first..self.hosts.len() {
                self.block(a, b);
                self.block(b, a);
            }
        }
    }

    /// Ends all interruptions.
    pub fn heal(&mut self) {
        self.blocked.clear();
    }

    /// Sends a datagram of any origin to all hosts.
    pub fn send(&mut self, from: Ipv4Addr, content: &[u8]) {
        let datagram = Datagram { from, content: content.into() };
        (0..self.hosts.len()).for_each(|host| self.deliver(host, &datagram));
    }

    /// Sends a packet of the failure detector. Machines run even if their daemons do not.
    fn send_probe(&mut self, host: usize, probe: Probe) {
        let (Probe::Datagram(to, _) | Probe::Connect(to, _)) = probe;
        let other = self.hosts.iter().position(|machine| IpAddr::V4(machine.address) == to.ip());
        let Some(other) = other.filter(|other| !self.blocked.contains(&(host, *other))) else { return };
        if to.port() != DETECTOR_PORT || self.random.f64() < self.loss {
            return;
        }
        let (from, delay) = (self.hosts[host].address, self.delay());
        match probe {
            Probe::Datagram(_, content) => {
                self.plan(delay, other, Input::Probe(Datagram { from, content: content.into() }));
            }
            Probe::Connect(..) if self.blocked.contains(&(other, host)) => {}
            Probe::Connect(_, id) => {
                let port = if self.runs(other) { PortState::Open } else { PortState::Closed };
                self.plan(delay * 2, host, Input::Port(id, port));
            }
        }
    }

    /// Sends a datagram of a host to all hosts that the network reaches. It returns to the sender too. If
    /// there are seeds, the network has no multicast, and the first host is the seed.
    fn broadcast(&mut self, host: usize, content: &Arc<[u8]>) {
        self.hosts[host].sent += 1;
        let datagram = Datagram { from: self.hosts[host].address, content: Arc::clone(content) };
        let machine = &mut self.hosts[host];
        let now = machine.clock.at(self.now).instant;
        let learned =
            machine.daemon.as_mut().map(|daemon| daemon.protocol.destinations(now)).unwrap_or_default();
        for other in 0..self.hosts.len() {
            let is_destination = self.options.config.unicast.is_empty()
                || other == 0
                || learned.iter().any(|to| *to.ip() == self.hosts[other].address);
            if is_destination && !self.blocked.contains(&(host, other)) {
                self.deliver(other, &datagram);
                if self.random.f64() < self.duplication {
                    self.deliver(other, &datagram);
                }
            }
        }
    }

    fn deliver(&mut self, host: usize, datagram: &Datagram) {
        if self.hosts[host].daemon.is_some() && self.random.f64() >= self.loss {
            let delay = self.delay();
            self.plan(delay, host, Input::Datagram(datagram.clone()));
        }
    }

    fn delay(&mut self) -> Duration {
        self.delay_max.mul_f64(self.random.f64())
    }

    /// Returns how many datagrams all hosts have sent.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.hosts.iter().map(|host| host.sent).sum()
    }

    /// Returns how many datagrams a host has received.
    #[must_use]
    pub fn received(&self, host: usize) -> u64 {
        self.hosts[host].received
    }

    /// Returns the true time since the start.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Returns the right time, as the clock of a machine without error shows it.
    #[must_use]
    pub fn wall(&self) -> Now {
        Clock::right(self.origin).at(self.now)
    }

    /// Continues for a while.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(entry) = self.planned.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((at, _), planned) = entry.remove_entry();
            self.now = at;
            self.handle(planned);
        }
        self.now = end;
        self.hosts.iter().filter_map(|host| host.daemon.as_ref()).for_each(Daemon::check_events);
    }

    /// Continues until a condition is true. Returns how long that took.
    ///
    /// # Panics
    /// If it takes longer than the limit.
    pub fn run_until(&mut self, limit: Duration, is_over: impl Fn(&Self) -> bool) -> Duration {
        let began = self.now;
        while !is_over(self) {
            assert!(self.now - began < limit, "not within {limit:?}:{}", self.describe());
            self.run_for(limit / 200);
        }
        self.now - began
    }

    fn plan(&mut self, wait: Duration, host: usize, input: Input) {
        let planned = Planned { host, start: self.hosts[host].start, input };
        self.planned_count += 1;
        self.planned.insert((self.now + wait, self.planned_count), planned);
    }

    fn handle(&mut self, planned: Planned) {
        let Planned { host, start, input } = planned;
        let machine = &mut self.hosts[host];
        let (now, true_time) = (machine.clock.at(self.now), self.now);
        let Some(daemon) = machine.daemon.as_mut().filter(|_| machine.start == start) else { return };
        if let Some((_, inputs)) = &mut machine.frozen {
            if inputs.len() < SOCKET_DATAGRAMS_MAX || !matches!(input, Input::Datagram(_) | Input::Probe(_)) {
                inputs.push(input);
            }
            return;
        }
        match input {
            Input::Datagram(datagram) => {
                machine.received += 1;
                daemon.protocol.handle_datagram(now, datagram.from, &datagram.content);
            }
            Input::Probe(Datagram { from, content }) => {
                machine.received += 1;
                if let Some((detector, codec)) = &mut daemon.detector
                    && let Ok((from, message)) = codec.open(from.into(), &content, now.wall)
                {
                    detector.handle_message(from, message, now.instant);
                }
            }
            Input::Port(id, port) => {
                daemon.detector.iter_mut().for_each(|(detector, _)| detector.handle_port(id, port));
            }
            Input::Timeout => {
                daemon.detector.iter_mut().for_each(|(detector, _)| detector.handle_timeout(now.instant));
                daemon.due.take_if(|due| *due <= true_time);
                daemon.membership.handle_timeout(now);
            }
            Input::Connected { operation, other } => {
                if !daemon.cancelled.remove(&operation) {
                    self.handle_connected(host, operation, other);
                }
            }
            Input::ConnectionChanged { other } => {
                let is_connected = daemon.connections.contains(&other);
                self.report_connection(host, other, is_connected);
            }
            Input::Poll => {
                let running = self.hosts.iter().filter(|host| host.daemon.is_some()).map(Host::node);
                let answer = self.source.answer(running, &mut self.random);
                self.plan(self.source.delay(), host, Input::Answer(answer));
            }
            Input::Answer(answer) => {
                daemon.handle_answer(answer, now);
                self.plan(POLL_INTERVAL, host, Input::Poll);
            }
        }
        self.follow(host);
    }

    /// Does what follows from an input.
    fn follow(&mut self, host: usize) {
        let machine = &mut self.hosts[host];
        let Some(daemon) = &mut machine.daemon else { return };
        let now = machine.clock.at(self.now);
        let probes = daemon.follow_detector(now);
        let (datagrams, effects, events) = daemon.follow(now);
        let has_work = !effects.is_empty() || !events.is_empty();
        probes.into_iter().for_each(|probe| self.send_probe(host, probe));
        for datagram in datagrams {
            self.broadcast(host, &datagram.into());
        }
        for event in events {
            self.note(host, event);
        }
        effects.into_iter().for_each(|effect| self.connect(host, effect));
        if has_work {
            return self.follow(host);
        }
        let machine = &mut self.hosts[host];
        let Some(daemon) = &mut machine.daemon else { return };
        let due = daemon.poll_timeout();
        let Some(due) = due.map(|due| machine.clock.true_time(due).max(self.now)) else { return };
        if daemon.due.is_none_or(|planned| due < planned) {
            daemon.due = Some(due);
            self.plan(due.saturating_sub(self.now), host, Input::Timeout);
        }
    }

    fn note(&mut self, host: usize, event: Event) {
        if let (EventKind::NodeDown | EventKind::NodeLeft, Some(node)) = (event.kind, event.node) {
            self.losses.push(Loss { at: self.now, host, kind: event.kind, node });
        }
    }

    fn connect(&mut self, host: usize, effect: Effect) {
        match effect {
            Effect::Connect { operation, node, .. } => {
                let addresses: Vec<Ipv4Addr> =
                    node.addresses().filter_map(|address| address.parse().ok()).collect();
                let other = self.hosts.iter().position(|machine| addresses.contains(&machine.address));
                assert_ne!(other, Some(host), "no node connects itself");
                let is_reachable = other.is_some_and(|other| self.is_reachable(host, other));
                let wait = if is_reachable { self.delay() } else { Duration::from_millis(1_500) };
                // At an earlier address, no other machine answers.
                let other = other.unwrap_or(host);
                self.plan(wait, host, Input::Connected { operation, other });
            }
            Effect::Disconnect { operation, node, .. } => {
                if let Some(other) = self.hosts.iter().position(|machine| machine.name == node) {
                    self.disconnect(other, host, Duration::from_millis(100));
                    if let Some(daemon) = &mut self.hosts[host].daemon {
                        daemon.connections.remove(&other);
                    }
                }
                self.complete(host, operation, Outcome::Done);
            }
            Effect::Cancel { operation, .. } => {
                if let Some(daemon) = &mut self.hosts[host].daemon {
                    daemon.cancelled.insert(operation);
                }
            }
            Effect::List { .. } => panic!("the connector does not list its connections"),
        }
    }

    fn is_reachable(&self, host: usize, other: usize) -> bool {
        let is_blocked = self.blocked.contains(&(host, other)) || self.blocked.contains(&(other, host));
        host != other && self.runs(other) && !is_blocked
    }

    fn handle_connected(&mut self, host: usize, operation: OperationId, other: usize) {
        if !self.is_reachable(host, other) {
            return self.complete(host, operation, Outcome::Failed("unreachable".into()));
        }
        if let Some(daemon) = &mut self.hosts[host].daemon {
            daemon.connections.insert(other);
        }
        self.complete(host, operation, Outcome::Done);
        if self.hosts[other].daemon.as_mut().is_some_and(|daemon| daemon.connections.insert(host)) {
            self.plan(Duration::ZERO, other, Input::ConnectionChanged { other: host });
        }
    }

    fn complete(&mut self, host: usize, operation: OperationId, outcome: Outcome) {
        let machine = &mut self.hosts[host];
        let now = machine.clock.at(self.now);
        if let Some(daemon) = &mut machine.daemon {
            daemon.handle_connector(ConnectorInput::Completed { operation, outcome }, now);
        }
    }

    fn report_connection(&mut self, host: usize, other: usize, is_connected: bool) {
        let node = self.hosts[other].name.clone();
        let machine = &mut self.hosts[host];
        let now = machine.clock.at(self.now);
        let state = if is_connected { Ok(()) } else { Err("the connection ended".into()) };
        if let Some(daemon) = &mut machine.daemon {
            daemon.handle_connection(node, state, now);
        }
    }

    /// Ends the connection of a host to another one, which the host notices later.
    fn disconnect(&mut self, host: usize, other: usize, within: Duration) {
        let connections = self.hosts[host].daemon.as_mut().map(|daemon| &mut daemon.connections);
        if connections.is_some_and(|connections| connections.remove(&other)) {
            let wait = within.mul_f64(self.random.f64());
            self.plan(wait, host, Input::ConnectionChanged { other });
        }
    }

    /// Returns the members that a daemon knows.
    ///
    /// # Panics
    /// If the daemon does not run.
    #[must_use]
    pub fn members(&self, host: usize) -> Snapshot {
        match &self.hosts[host].daemon {
            Some(daemon) => daemon.membership.snapshot(),
            None => panic!("the daemon of host {host} does not run"),
        }
    }

    /// Returns the state of a host's node at another host.
    #[must_use]
    pub fn state(&self, at: usize, host: usize) -> Option<MemberState> {
        Some(self.members(at).members.get(&self.hosts[host].name)?.state)
    }

    /// Whether all running daemons know exactly the running nodes as up, as they are now.
    #[must_use]
    pub fn agrees(&self) -> bool {
        let running = || self.hosts.iter().filter_map(|host| Some((host, host.daemon.as_ref()?)));
        running().all(|(_, daemon)| {
            let members = daemon.membership.snapshot();
            members.up().count() == running().count()
                && running().all(|(host, other)| {
                    members.members.get(&host.name).is_some_and(|member| {
                        member.state == MemberState::Up
                            && member.incarnation == Some(other.incarnation())
                            && member.addresses.first() == Some(&host.address.to_string())
                    })
                })
        })
    }

    /// Lists which members of each daemon are not as they should be.
    #[must_use]
    pub fn describe(&self) -> String {
        let is_running =
            |node: &NodeName| self.hosts.iter().any(|host| host.daemon.is_some() && host.name == *node);
        let mut text = String::new();
        for host in &self.hosts {
            let Some(daemon) = &host.daemon else { continue };
            let members = daemon.membership.snapshot().members;
            let mut wrong = String::new();
            for (node, member) in
                members.iter().filter(|(node, member)| is_running(node) != (member.state == MemberState::Up))
            {
                // Writing to a string cannot fail.
                write!(wrong, " {node} is {};", member.state).unwrap_or_default();
            }
            for other in
                self.hosts.iter().filter(|other| other.daemon.is_some() && !members.contains_key(&other.name))
            {
                write!(wrong, " {} is no member;", other.name).unwrap_or_default();
            }
            if !wrong.is_empty() {
                write!(text, "\n{}:{}", host.name, wrong.chars().take(500).collect::<String>())
                    .unwrap_or_default();
            }
        }
        text.chars().take(5_000).collect()
    }
}
