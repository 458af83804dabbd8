//! Failure detectors alone, with fixed member lists. Without memberships and encryption, thousands fit in one
//! process.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{Liveness, Node, NodeName, PortState};
use cluster_detector::{
    Action, ConnectionTest, Description, Detector, GuardOutput, Message, NodeId, Options, Participation,
    PeerAddress, Protocol, QueuedDatagrams, Sessions, Transport, WatchedMember,
};

use crate::{
    Erlang,
    cpu::{Cpu, CpuUsage},
    later_version,
};

const PORT: u16 = 7950;
const FIRST_ADDRESS: u32 = 0x0a00_0000;
/// Number of the first machine that does not exist.
const ABSENT: usize = 100_000;
/// Datagrams that the receive buffer of a daemon holds on Linux, and that the daemon reads at a time.
const BUFFER_DATAGRAMS: usize = 2_500;
const BATCH_DATAGRAMS: usize = 64;

/// State of a machine and its daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    /// The daemon runs.
    Running,
    /// The daemon is paused. The kernel accepts connections, and keeps datagrams.
    Frozen,
    /// The daemon has ended. The kernel refuses connections.
    Killed,
    /// The machine has no power.
    Off,
}

/// Change of what one detector reports about another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Time since the start.
    pub at: Duration,
    /// Number of the node that reports.
    pub observer: usize,
    /// Number of the node that it reports about.
    pub subject: usize,
    /// New liveness.
    pub liveness: Liveness,
}

/// Detectors and their network.
#[derive(Debug)]
pub struct Detectors {
    /// Probability that a packet is lost.
    pub loss: f64,
    /// Shortest delay of a packet, and its random addition.
    pub delay: (Duration, Duration),
    /// Senders and receivers between which all packets are lost.
    pub blocked: BTreeSet<(usize, usize)>,
    /// Senders and receivers between which only TCP passes.
    pub without_udp: BTreeSet<(usize, usize)>,
    /// Nodes whose messages have further fields, and that send further kinds of messages.
    pub upgraded: BTreeSet<usize>,
    /// Reports since the cluster has formed.
    pub findings: Vec<Finding>,
    /// Number of datagrams that were sent.
    pub sent: u64,
    /// Largest number of datagrams that a daemon has sent for one input. It answers nothing in that time.
    pub burst_max: u64,
    /// Connections between the nodes, which only guards change.
    pub erlang: Erlang,
    /// Outputs of the guards, other than tests: time since the start, node and output.
    pub decisions: Vec<(Duration, usize, GuardOutput)>,
    timeout: Duration,
    /// Whether the first node has the second one as a member.
    knows: fn(usize, usize) -> bool,
    /// Whether all findings are recorded. While the cluster forms, there is one for each pair of nodes.
    is_formed: bool,
    nodes: Vec<Simulated>,
    origin: Instant,
    now: Duration,
    planned: BTreeMap<(Duration, u64), (usize, Input)>,
    planned_count: u64,
    random: fastrand::Rng,
}

#[derive(Debug)]
struct Simulated {
    name: NodeName,
    protocol: Protocol,
    /// Its `disconnect_after`, if it has a guard.
    disconnect_after: Option<Duration>,
    /// Nodes that [`Detectors::remove`] has taken from its list, or [`Detectors::introduce`] has added to it.
    list_changes: BTreeMap<usize, bool>,
    /// Nodes to which its connector holds a connection.
    connected: BTreeSet<usize>,
    machine: Machine,
    /// Inputs that wait while the daemon is frozen.
    waiting: Vec<Input>,
    /// `None` if the daemon's work takes no time.
    cpu: Option<Cpu>,
    /// Datagrams that wait for the CPU, and what the daemon has done since it last woke up.
    buffer: Vec<(PeerAddress, Message)>,
    work: CpuUsage,
    /// Number of datagrams that have arrived.
    received: u64,
    /// When the daemon wakes up next.
    due: Option<Duration>,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most inputs are messages")]
enum Input {
    Message(PeerAddress, Message),
    Port(NodeId, PortState),
    /// The node has pinged its connections, and these nodes have not answered.
    Tested(Vec<usize>),
    Timeout,
}

impl Simulated {
    fn detector(&self) -> &Detector {
        self.protocol.detector().unwrap_or_else(|| panic!("{} has not been described", self.name))
    }
}

impl Detectors {
    /// Creates a cluster with the default time-out in which each node knows all others, and has received
    /// their answers.
    #[must_use]
    pub fn new(seed: u64, count: usize) -> Self {
        Self::with(seed, count, Duration::from_millis(800), |_, _| true)
    }

    /// Creates a cluster in which the first node of a pair has the second as a member if `knows` returns
    /// `true`.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
    pub fn with(seed: u64, count: usize, timeout: Duration, knows: fn(usize, usize) -> bool) -> Self {
        let mut cluster = Self {
            loss: 0.0,
            delay: (Duration::from_micros(100), Duration::from_micros(400)),
            blocked: BTreeSet::new(),
            without_udp: BTreeSet::new(),
            upgraded: BTreeSet::new(),
            findings: Vec::new(),
            sent: 0,
            burst_max: 0,
            erlang: Erlang::default(),
            decisions: Vec::new(),
            timeout,
            knows,
            is_formed: false,
            nodes: Vec::new(),
            origin: Instant::now(),
            now: Duration::ZERO,
            planned: BTreeMap::new(),
            planned_count: 0,
            random: fastrand::Rng::with_seed(seed),
        };
        // Each node joins the earlier ones. The delays spread the pings over their interval.
        for new in 0..count {
            let name = NodeName::try_new(&format!("s{seed}@{new}")).unwrap_or_else(|error| panic!("{error}"));
            let protocol = cluster.protocol(Description::new(Node::new(name.clone()), false), None);
            cluster.nodes.push(Simulated {
                name,
                protocol,
                disconnect_after: None,
                list_changes: BTreeMap::new(),
                connected: BTreeSet::new(),
                machine: Machine::Running,
                waiting: Vec::new(),
                cpu: None,
                buffer: Vec::new(),
                work: CpuUsage::default(),
                received: 0,
                due: None,
            });
            for old in 0..new {
                [(new, old), (old, new)]
                    .into_iter()
                    .filter(|(a, b)| knows(*a, *b))
                    .for_each(|(a, b)| cluster.introduce(a, b));
            }
            cluster.follow(new);
            let delay = Duration::from_millis(cluster.random.u64(1..20));
            cluster.run_for(delay);
        }
        cluster.run_for(Duration::from_secs(3));
        (cluster.is_formed, cluster.sent) = (true, 0);
        cluster
    }

    fn protocol(&mut self, local: Description, disconnect_after: Option<Duration>) -> Protocol {
        let options = Options { timeout: self.timeout, port: PORT, seed: self.random.u64(..) };
        let mut protocol =
            Protocol::new(options, Sessions::new("shop", PORT, 0), disconnect_after, self.instant());
        protocol.set_local(local, self.instant());
        protocol
    }

    fn instant(&self) -> Instant {
        self.origin + self.now
    }

    /// Gives a daemon a member that is up, as a heartbeat does.
    pub fn introduce(&mut self, node: usize, member: usize) {
        self.set_listed(node, member, true);
        self.watch(node, member, WatchedMember { is_up: true, ..WatchedMember::default() });
        self.follow(node);
    }

    /// Passes a member to a daemon, along with its address and its connection.
    fn watch(&mut self, node: usize, member: usize, mut watched: WatchedMember) {
        let name = self.nodes[member].name.clone();
        watched.hosts = vec![address(member).ip().to_string()];
        watched.is_connected = self.nodes[node].connected.contains(&member);
        self.nodes[node].protocol.watch(&name, watched, self.origin + self.now);
    }

    fn set_listed(&mut self, node: usize, member: usize, is_listed: bool) {
        if is_listed == (self.knows)(node, member) {
            self.nodes[node].list_changes.remove(&member);
        } else {
            self.nodes[node].list_changes.insert(member, is_listed);
        }
    }

    fn is_listed(&self, node: usize, member: usize) -> bool {
        let change = self.nodes[node].list_changes.get(&member).copied();
        member < self.nodes.len() && change.unwrap_or_else(|| (self.knows)(node, member))
    }

    /// Gives each running node members at whose addresses no machine exists.
    pub fn list_absent(&mut self, count: usize) {
        for (node, absent) in
            (0..self.nodes.len()).flat_map(|node| (0..count).map(move |it| (node, ABSENT + it)))
        {
            let name =
                NodeName::try_new(&format!("absent@{absent}")).unwrap_or_else(|error| panic!("{error}"));
            let member =
                WatchedMember { hosts: vec![address(absent).ip().to_string()], ..WatchedMember::default() };
            self.nodes[node].protocol.watch(&name, member, self.origin + self.now);
            self.follow(node);
        }
    }

    /// Returns the nodes that answer a detector only by TCP.
    #[must_use]
    pub fn only_tcp(&self, observer: usize) -> Vec<usize> {
        self.nodes[observer].detector().without_udp().filter_map(|name| name.host().parse().ok()).collect()
    }

    /// Changes the state of a machine. A daemon that had ended starts again, with its first list.
    pub fn set(&mut self, node: usize, machine: Machine) {
        let before = std::mem::replace(&mut self.nodes[node].machine, machine);
        let waiting = std::mem::take(&mut self.nodes[node].waiting);
        if machine != Machine::Running {
            return;
        }
        if before != Machine::Frozen {
            self.restart(node, &WatchedMember { is_up: true, ..WatchedMember::default() });
        }
        for input in waiting.into_iter().chain([Input::Timeout]) {
            self.plan(Duration::ZERO, node, input);
        }
    }

    /// Replaces a daemon with a new one, whose first list has these members.
    fn restart(&mut self, node: usize, member: &WatchedMember) {
        let local = Description::new(Node::new(self.nodes[node].name.clone()), false);
        self.nodes[node].protocol = self.protocol(local, self.nodes[node].disconnect_after);
        self.nodes[node].list_changes.clear();
        self.nodes[node].buffer.clear();

        let knows = self.knows;
        for other in (0..self.nodes.len()).filter(|other| *other != node && knows(node, *other)) {
            self.watch(node, other, member.clone());
            self.follow(node);
        }
    }

    /// Gives a daemon a CPU quota, in thousandths of a core. It needs less than one of those at rest.
    pub fn limit_cpu(&mut self, node: usize, millicores: u32) {
        // The daemons' periods don't begin together.
        let period_start = self.now.saturating_sub(Duration::from_millis(self.random.u64(..1_000)));
        self.nodes[node].cpu = Some(Cpu::new(millicores, period_start));
        self.nodes[node].work = CpuUsage::default();
    }

    /// Returns how many datagrams have arrived at a daemon's machine.
    #[must_use]
    pub fn received(&self, node: usize) -> u64 {
        self.nodes[node].received
    }

    /// Starts a daemon whose node has an incarnation.
    pub fn start_as(&mut self, node: usize, incarnation: u64) {
        self.set(node, Machine::Running);
        let started = Node::new(self.nodes[node].name.clone()).with_incarnation(incarnation);
        self.nodes[node].protocol.set_local(Description::new(started, false), self.origin + self.now);
        self.follow(node);
    }

    /// Restarts a daemon with its saved state, in which all nodes are up.
    pub fn restore(&mut self, node: usize) {
        self.set(node, Machine::Killed);
        self.nodes[node].machine = Machine::Running;
        self.restart(node, &WatchedMember { is_up: true, has_answered: true, ..WatchedMember::default() });
    }

    /// Restarts a daemon as a watcher, which knows all nodes. No other daemon knows it.
    pub fn make_watcher(&mut self, node: usize) {
        self.nodes[node].protocol = self.protocol(Description::of_watcher(), None);
        for member in (0..self.nodes.len()).filter(|member| *member != node) {
            self.remove(member, node);
            self.introduce(node, member);
        }
        self.run_for(Duration::from_secs(3));
        (self.findings, self.sent) = (Vec::new(), 0);
    }

    /// Changes the description of a node.
    pub fn describe(&mut self, node: usize, value: &str, outlives_daemon: bool) {
        let described = Node::new(self.nodes[node].name.clone()).attribute("key", value);
        self.nodes[node]
            .protocol
            .set_local(Description::new(described, outlives_daemon), self.origin + self.now);
        self.follow(node);
    }

    /// Connects all nodes, and gives these nodes a guard.
    pub fn guard(&mut self, nodes: impl IntoIterator<Item = usize>, disconnect_after: Duration) {
        (0..self.nodes.len()).for_each(|one| (0..one).for_each(|other| self.erlang.connect(one, other)));
        for node in nodes {
            self.set_guard(node, disconnect_after);
        }
        self.run_for(Duration::from_secs(1));
    }

    /// Restarts a daemon with a guard.
    pub fn set_guard(&mut self, node: usize, disconnect_after: Duration) {
        self.nodes[node].disconnect_after = Some(disconnect_after);
        self.set(node, Machine::Running);
    }

    /// Ends a daemon after its goodbye.
    pub fn leave(&mut self, node: usize) {
        self.nodes[node].protocol.leave(self.origin + self.now);
        self.follow(node);
        while self.nodes[node].protocol.is_saying_goodbye() {
            self.run_for(Duration::from_millis(1));
        }
        self.set(node, Machine::Killed);
    }

    /// Removes a member from the list of one daemon.
    pub fn remove(&mut self, node: usize, member: usize) {
        let name = self.nodes[member].name.clone();
        self.set_listed(node, member, false);
        self.nodes[node].protocol.unwatch(&name, self.origin + self.now);
        self.follow(node);
    }

    /// Returns why the guard of a node needs another node.
    #[must_use]
    pub fn participation(&self, node: usize, other: usize) -> Option<Participation> {
        self.nodes[node].protocol.guard()?.participation(&self.nodes[other].name)
    }

    /// Returns the obstacles that the guard of a node reports, each as `NUMBER CODE`.
    #[must_use]
    pub fn obstacles(&self, node: usize) -> Vec<String> {
        let node = &self.nodes[node];
        let obstacles = node.protocol.guard().into_iter().flat_map(|guard| guard.obstacles(node.detector()));
        obstacles.map(|it| format!("{} {}", it.node.host(), it.reason_code)).collect()
    }

    /// Replaces a connection with a new one.
    pub fn reconnect(&mut self, node: usize, other: usize) {
        self.erlang.close(node, &[other]);
        self.follow(node);
        self.erlang.connect(node, other);
        self.follow(node);
    }

    /// Lets the connector of a node report whether it has a connection.
    pub fn set_connected(&mut self, node: usize, other: usize, is_connected: bool) {
        let name = self.nodes[other].name.clone();
        if is_connected {
            self.nodes[node].connected.insert(other);
            self.nodes[node].protocol.end_wait(&name);
        } else {
            self.nodes[node].connected.remove(&other);
        }
        self.watch(node, other, WatchedMember { is_up: self.sees(node, other), ..WatchedMember::default() });
        self.follow(node);
    }

    /// Lets a node with a guard attempt to connect another one, with a wait of at most 2 s.
    pub fn dial(&mut self, node: usize, other: usize, is_new: bool) {
        let (name, deadline) =
            (self.nodes[other].name.clone(), self.origin + self.now + Duration::from_secs(2));
        if self.nodes[node].machine == Machine::Running {
            self.nodes[node].protocol.request_dial(&name, is_new, deadline);
            self.follow(node);
        }
    }

    /// Returns the time since the start.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Whether two nodes run, and packets pass between them.
    #[must_use]
    pub fn can_talk(&self, one: usize, other: usize) -> bool {
        let runs =
            |node: usize| self.nodes[node].machine == Machine::Running && !self.erlang.paused.contains(&node);
        runs(one)
            && runs(other)
            && !self.blocked.contains(&(one, other))
            && !self.blocked.contains(&(other, one))
    }

    /// Drops all packets between these nodes and the others.
    pub fn cut_off(&mut self, nodes: std::ops::Range<usize>) {
        for other in (0..self.nodes.len()).filter(|other| !nodes.contains(other)) {
            self.blocked.extend(nodes.clone().flat_map(|node| [(node, other), (other, node)]));
        }
    }

    /// Whether one detector has another node as alive.
    #[must_use]
    pub fn sees(&self, observer: usize, subject: usize) -> bool {
        self.nodes[observer].detector().is_alive(&self.nodes[subject].name)
    }

    /// Whether each running detector has exactly the other running nodes as alive.
    #[must_use]
    pub fn agrees(&self) -> bool {
        let runs = |node: usize| self.nodes[node].machine == Machine::Running;
        let all = || 0..self.nodes.len();
        all().filter(|a| runs(*a)).all(|a| all().all(|b| a == b || self.sees(a, b) == runs(b)))
    }

    /// Continues until a condition is true, and returns how long that took.
    ///
    /// # Panics
    /// If it takes longer than the limit.
    #[track_caller]
    pub fn run_until(&mut self, limit: Duration, is_over: impl Fn(&Self) -> bool) -> Duration {
        let began = self.now;
        while !is_over(self) {
            assert!(self.now - began < limit, "not within {limit:?}; {} findings", self.findings.len());
            self.run_for(Duration::from_millis(20));
        }
        self.now - began
    }

    /// Continues for a while.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(entry) = self.planned.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((at, _), (number, input)) = entry.remove_entry();
            self.now = at;
            let (node, now) = (&mut self.nodes[number], self.origin + at);
            match input {
                Input::Timeout => _ = node.due.take_if(|due| *due <= at),
                Input::Message(..) => node.received += 1,
                Input::Port(..) | Input::Tested(_) => {}
            }

            let is_limited = node.cpu.is_some();
            match (node.machine, input) {
                (Machine::Running, Input::Message(..)) if node.buffer.len() >= BUFFER_DATAGRAMS => {}
                (Machine::Running, Input::Message(from, message)) if is_limited => {
                    node.buffer.push((from, message));
                }
                (Machine::Running, Input::Message(from, message)) => {
                    node.protocol.handle_message(from, message, now);
                }
                (Machine::Running, Input::Timeout) if is_limited => self.run_batch(number),
                (Machine::Running, Input::Tested(silent)) => self.finish_test(number, silent),
                (Machine::Running, Input::Port(id, port)) => node.protocol.handle_port(id, port, now),
                (Machine::Running, Input::Timeout) => node.protocol.handle_timeout(now),
                (Machine::Frozen, input @ (Input::Message(..) | Input::Tested(_))) => {
                    node.waiting.push(input);
                }
                _ => {}
            }
            if self.nodes[number].machine == Machine::Running {
                self.follow(number);
            }
        }
        self.now = end;
    }

    /// Lets a daemon with a quota read some datagrams and handle its deadlines, as the loop of `cluster-host` does.
    fn run_batch(&mut self, number: usize) {
        let now = self.instant();
        let node = &mut self.nodes[number];
        // An earlier wake-up has replaced this one.
        if node.due.is_some() || node.cpu.as_ref().is_some_and(|cpu| self.now < cpu.resumes_at()) {
            return;
        }

        let received = node.buffer.len().min(BATCH_DATAGRAMS);
        for (from, message) in node.buffer.drain(..received) {
            node.protocol.handle_message(from, message, now);
            node.work.datagrams += 1;
        }
        if received < BATCH_DATAGRAMS {
            node.protocol.handle_timeout(now);
        } else if node.protocol.handle_backlog(received, now) == QueuedDatagrams::Discard {
            node.work.discarded += u32::try_from(node.buffer.len()).unwrap_or(u32::MAX);
            node.buffer.clear();
        }

        self.carry_out(number);
        let node = &mut self.nodes[number];
        if let Some(cpu) = &mut node.cpu {
            cpu.spend(std::mem::take(&mut node.work), self.now);
        }
    }

    /// Carries out a decision of a node's guard.
    fn execute(&mut self, node: usize, output: GuardOutput) {
        match &output {
            GuardOutput::Test(limit) => self.start_test(node, *limit),
            GuardOutput::Close(names) => {
                self.erlang.close(node, &Vec::from_iter(names.iter().map(number_of)));
            }
            GuardOutput::Dial(name, Ok(())) if self.can_talk(node, number_of(name)) => {
                self.erlang.connect(node, number_of(name));
            }
            GuardOutput::Dial(..) | GuardOutput::Kept(..) => {}
        }
        self.decisions.push((self.now, node, output));
    }

    /// Pings the connections of a node, and those that only its peers have.
    fn start_test(&mut self, node: usize, limit: Duration) {
        let answers = |one, other| self.erlang.is_connected(one, other) && self.can_talk(one, other);
        let own = self.erlang.nodes(node);
        let (peers, mut silent): (Vec<_>, Vec<_>) = own.iter().partition(|other| answers(node, **other));
        for peer in peers {
            let further = self.erlang.nodes(peer).into_iter().filter(|it| *it != node && !own.contains(it));
            silent.extend(further.filter(|other| !answers(peer, *other)));
        }
        let duration = if silent.is_empty() { 2 * (self.delay.0 + self.delay.1) } else { limit };
        self.plan(duration, node, Input::Tested(silent));
    }

    fn finish_test(&mut self, node: usize, silent: Vec<usize>) {
        if self.erlang.paused.contains(&node) {
            return self.plan(Duration::from_millis(100), node, Input::Tested(silent));
        }
        let names = |nodes: Vec<usize>| nodes.into_iter().map(|it| self.nodes[it].name.clone()).collect();
        let test = ConnectionTest { connected: names(self.erlang.nodes(node)), silent: names(silent) };
        self.nodes[node].protocol.handle_connection_test(Some(test), self.origin + self.now);
    }

    /// Does what follows from a daemon's inputs, and plans when it wakes up next.
    fn follow(&mut self, number: usize) {
        self.carry_out(number);

        let node = &mut self.nodes[number];
        let deadline = node.protocol.poll_timeout().saturating_duration_since(self.origin);
        let has_work = if node.buffer.is_empty() { deadline.max(self.now) } else { self.now };
        let due = node.cpu.as_ref().map_or(has_work, |cpu| cpu.resumes_at().max(has_work));
        if node.due.is_none_or(|planned| due < planned) {
            node.due = Some(due);
            self.plan(due - self.now, number, Input::Timeout);
        }
    }

    fn carry_out(&mut self, node: usize) {
        let now = self.instant();
        if self.nodes[node].disconnect_after.is_some() {
            let connected =
                self.erlang.nodes(node).into_iter().map(|it| self.nodes[it].name.clone()).collect();
            self.nodes[node].protocol.set_visible_nodes(connected);
        }

        let protocol = &mut self.nodes[node].protocol;
        protocol.advance(now);
        // A node's host name is its number.
        while let Some(lookup) = protocol.poll_lookup() {
            protocol.handle_lookup(&lookup, vec![address(number_of(&lookup.node)).ip()], now);
            protocol.advance(now);
        }

        let sent_before = self.sent;
        while let Some((destinations, message)) = self.nodes[node].protocol.poll_message() {
            for to in destinations {
                self.send(node, to, &message);
            }
        }
        self.burst_max = self.burst_max.max(self.sent - sent_before);

        while let Some(action) = self.nodes[node].protocol.poll_action() {
            match action {
                Action::TestPort(id, to) => self.test_port(node, id, number(to)),
                Action::Guard(output) => self.execute(node, output),
                Action::Suspicion(..) => {}
            }
        }

        while let Some(finding) = self.nodes[node].protocol.poll_finding() {
            self.nodes[node].work.findings += 1;
            if let cluster_detector::Finding::Observed(name, observation, _) = finding
                && self.is_formed
            {
                self.note(node, number_of(&name), observation.liveness());
            }
        }
    }

    fn send(&mut self, node: usize, to: PeerAddress, message: &Message) {
        self.sent += 1;
        self.nodes[node].work.datagrams += 1;
        let other = number(to.address);
        let is_dropped = to.address.port() != PORT
            || (to.transport == Transport::Udp && self.without_udp.contains(&(node, other)))
            || (to.transport == Transport::Tcp && self.blocked.contains(&(other, node)));
        if let Some(delay) = self.transmit(node, other)
            && !is_dropped
        {
            self.deliver(delay, other, PeerAddress { address: address(node), ..to }, message);
        }
    }

    fn test_port(&mut self, node: usize, id: NodeId, other: usize) {
        self.nodes[node].work.port_tests += 1;
        let port = match self.nodes.get(other).map(|it| it.machine) {
            Some(Machine::Running | Machine::Frozen) => PortState::Open,
            Some(Machine::Killed) => PortState::Closed,
            Some(Machine::Off) | None => return,
        };
        if let Some((there, back)) = self.transmit(node, other).zip(self.transmit(other, node)) {
            self.plan(there + back, node, Input::Port(id, port));
        }
    }

    /// Records a finding, and takes the member up or down as a membership would.
    fn note(&mut self, observer: usize, subject: usize, liveness: Liveness) {
        self.findings.push(Finding { at: self.now, observer, subject, liveness });
        if liveness != Liveness::Unanswered && self.is_listed(observer, subject) {
            let is_up = liveness == Liveness::Alive;
            self.watch(observer, subject, WatchedMember { is_up, ..WatchedMember::default() });
        }
    }

    fn deliver(&mut self, delay: Duration, to: usize, from: PeerAddress, message: &Message) {
        if !self.upgraded.contains(&number(from.address)) {
            return self.plan(delay, to, Input::Message(from, message.clone()));
        }
        for message in later_version::extend(message) {
            self.plan(delay, to, Input::Message(from, message));
        }
    }

    /// Returns the delay of a packet, or `None` if it is lost.
    fn transmit(&mut self, from: usize, to: usize) -> Option<Duration> {
        let is_lost =
            to >= self.nodes.len() || self.blocked.contains(&(from, to)) || self.random.f64() < self.loss;
        (!is_lost).then(|| self.delay.0 + self.delay.1.mul_f64(self.random.f64()))
    }

    fn plan(&mut self, wait: Duration, node: usize, input: Input) {
        self.planned_count += 1;
        self.planned.insert((self.now + wait, self.planned_count), (node, input));
    }
}

fn address(node: usize) -> SocketAddr {
    (Ipv4Addr::from(FIRST_ADDRESS + u32::try_from(node).unwrap_or_default()), PORT).into()
}

fn number_of(name: &NodeName) -> usize {
    name.host().parse().unwrap_or_default()
}

fn number(address: SocketAddr) -> usize {
    let IpAddr::V4(ip) = address.ip() else { panic!("all nodes have IPv4 addresses") };
    (u32::from(ip) - FIRST_ADDRESS) as usize
}
