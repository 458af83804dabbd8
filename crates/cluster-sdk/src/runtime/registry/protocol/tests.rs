//! Clusters in virtual time: the protocol of each node, its membership, and one store that can fail.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant, SystemTime},
};

use cluster_core::{
    Event, EventKind, Membership, Node, Now, TopologyName,
    membership::{MembershipOptions, TopologyMode, TopologySpec},
};

use super::*;

const OPERATION_TIMEOUT: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(3);
const STEP: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Works,
    /// Each operation fails.
    Down,
    /// Entries can only be read.
    ReadOnly,
}

struct Peer {
    protocol: Protocol,
    membership: Membership,
    events: Vec<Event>,
    is_running: bool,
    /// Only this node cannot use the store.
    is_cut_off: bool,
}

struct World {
    now: Now,
    random: fastrand::Rng,
    mode: Mode,
    /// Entries and when they expire.
    store: BTreeMap<NodeName, (Node, Instant)>,
    peers: Vec<Peer>,
    connections: u32,
}

fn node(index: usize) -> Node {
    Node::try_new(&format!("n{index}@h")).unwrap()
}

#[expect(clippy::disallowed_methods, reason = "an `Instant` can only begin with the system clock")]
fn start() -> Now {
    Now { instant: Instant::now(), wall: SystemTime::UNIX_EPOCH }
}

impl World {
    fn new(peers: usize) -> Self {
        let mut world = Self {
            now: start(),
            random: fastrand::Rng::with_seed(7),
            mode: Mode::Works,
            store: BTreeMap::new(),
            peers: Vec::new(),
            connections: 0,
        };
        for index in 0..peers {
            world.start(index);
        }
        world
    }

    fn topology() -> TopologyName {
        TopologyName::try_new("t").unwrap()
    }

    fn start(&mut self, index: usize) {
        let options = MembershipOptions { local: Some(node(index)), ..MembershipOptions::default() };
        let mut membership = Membership::new(options, self.now);
        membership.add_topology(
            TopologySpec { mode: TopologyMode::Heartbeats, ..TopologySpec::new(Self::topology()) },
            self.now,
        );
        membership.strategy_started(&Self::topology(), self.now);
        let mut protocol = Protocol::new(INTERVAL, OPERATION_TIMEOUT, self.now.instant);
        let local = node(index).with_incarnation(self.now.wall.elapsed_millis());
        protocol.handle_local(Some(local), self.now.instant);
        let peer = Peer { protocol, membership, events: Vec::new(), is_running: true, is_cut_off: false };
        if index < self.peers.len() {
            self.peers[index] = peer;
        } else {
            self.peers.push(peer);
        }
    }

    /// Stops a node, with or without a last operation.
    fn stop(&mut self, index: usize, leaves: bool) {
        self.peers[index].is_running = false;
        if let Some(StoreOperation::Withdraw(node, ttl)) = self.peers[index].protocol.leave()
            && leaves
        {
            let entry = (node.clone().with_left(), self.now.instant + ttl);
            self.store.insert(node.name().clone(), entry);
        }
    }

    fn run(&mut self, duration: Duration) {
        let until = self.now.instant + duration;
        while self.now.instant < until {
            self.now.instant += STEP;
            self.now.wall += STEP;
            for index in 0..self.peers.len() {
                self.turn(index);
            }
        }
    }

    fn turn(&mut self, index: usize) {
        let (now, random) = (self.now.instant, self.random.f64());
        let peer = &mut self.peers[index];
        if !peer.is_running {
            return;
        }
        while let Some(operation) = peer.protocol.poll_operation(now) {
            let is_down = self.mode == Mode::Down || peer.is_cut_off;
            match operation {
                StoreOperation::Connect => {
                    self.connections += 1;
                    if is_down {
                        peer.protocol.handle_failure(false, now, random);
                    } else {
                        peer.protocol.handle_connected(now);
                    }
                }
                _ if is_down => _ = peer.protocol.handle_failure(false, now, random),
                StoreOperation::List => {
                    let entries = self.store.values().filter(|(_, expiry)| *expiry > now);
                    let nodes = entries.map(|(node, _)| node.clone()).collect();
                    peer.protocol.handle_list(nodes, now, random);
                }
                _ if self.mode == Mode::ReadOnly => _ = peer.protocol.handle_failure(false, now, random),
                StoreOperation::Announce(node, ttl) => {
                    self.store.insert(node.name().clone(), (node.clone(), now + ttl));
                    peer.protocol.handle_announced(node, now, random);
                }
                StoreOperation::Withdraw(node, ttl) => {
                    self.store.insert(node.name().clone(), (node.with_left(), now + ttl));
                    peer.protocol.handle_withdrawn();
                }
            }
        }
        while let Some(report) = peer.protocol.poll_report(now) {
            peer.membership.handle_report(&Self::topology(), report, self.now).unwrap();
        }
        if peer.membership.poll_timeout().is_some_and(|at| at <= now) {
            peer.membership.handle_timeout(self.now);
        }
        peer.events.extend(peer.membership.take_events());
    }

    /// Runs until a condition is true, and returns how long that took.
    fn until(&mut self, is_done: impl Fn(&Self) -> bool) -> Duration {
        let began = self.now.instant;
        while !is_done(self) {
            self.run(STEP);
            assert!(self.now.instant - began < Duration::from_secs(600), "it never happens");
        }
        self.now.instant - began
    }

    fn up(&self, index: usize) -> usize {
        self.peers[index].membership.snapshot().up().count()
    }

    fn all_up(&self) -> bool {
        let running = self.peers.iter().filter(|peer| peer.is_running).count();
        (0..self.peers.len()).all(|index| !self.peers[index].is_running || self.up(index) == running)
    }

    fn events(&self, kind: EventKind) -> usize {
        let events = self.peers.iter().flat_map(|peer| &peer.events);
        events.filter(|event| event.kind == kind).count()
    }

    fn assert_no_loss(&self) {
        assert_eq!((self.events(EventKind::NodeDown), self.events(EventKind::NodeLeft)), (0, 0));
    }
}

trait Millis {
    fn elapsed_millis(&self) -> u64;
}

impl Millis for SystemTime {
    fn elapsed_millis(&self) -> u64 {
        u64::try_from(self.duration_since(Self::UNIX_EPOCH).unwrap().as_millis()).unwrap() + 1
    }
}

#[test]
fn an_outage_of_any_length_changes_no_member() {
    for (mode, seconds) in
        [(Mode::Down, 1), (Mode::Down, 8), (Mode::Down, 3_600), (Mode::ReadOnly, 30), (Mode::ReadOnly, 600)]
    {
        let mut world = World::new(5);
        world.until(World::all_up);
        world.run(Duration::from_secs(10));
        world.mode = mode;
        world.run(Duration::from_secs(seconds));
        world.mode = Mode::Works;
        world.run(Duration::from_secs(60));
        world.assert_no_loss();
        assert!(world.all_up());
    }
}

/// Each node retries at most once per interval, and the retries are spread.
#[test]
fn an_outage_causes_few_connections() {
    let mut world = World::new(5);
    world.until(World::all_up);
    (world.mode, world.connections) = (Mode::Down, 0);
    world.run(Duration::from_secs(300));
    assert!((400..1_100).contains(&world.connections), "{}", world.connections);
}

/// Each node notices a failover at its own time: after its next operation has timed out, and after its
/// back-off.
#[test]
fn nodes_that_return_late_from_an_outage_are_not_silent() {
    let mut world = World::new(3);
    world.until(World::all_up);
    (world.mode, world.peers[0].is_cut_off) = (Mode::Down, true);
    world.run(Duration::from_secs(30));
    world.mode = Mode::Works;
    world.run(OPERATION_TIMEOUT * 2);
    world.peers[0].is_cut_off = false;
    world.run(Duration::from_secs(60));
    world.assert_no_loss();
}

#[test]
fn a_node_that_is_killed_in_an_outage_is_down_afterwards() {
    let mut world = World::new(3);
    world.until(World::all_up);
    world.mode = Mode::Down;
    world.stop(2, false);
    world.run(Duration::from_secs(30));
    let now = world.now;
    let explanation = world.peers[0].membership.explain(node(1).name(), now).unwrap();
    assert_eq!(explanation.reported_by[0].expires_at, None);
    world.mode = Mode::Works;
    let took = world.until(World::all_up);
    assert!(took < Duration::from_secs(30), "{took:?}");
}

/// The store of this test keeps the last entry, as any store does after it has lost the entries.
#[test]
fn an_earlier_incarnation_is_the_member_only_after_the_later_one_has_ended() {
    let mut world = World::new(2);
    world.until(World::all_up);
    world.run(Duration::from_secs(1));
    world.start(1);
    world.run(Duration::from_secs(10));
    let (later, downs) = (world.store[node(1).name()].0.incarnation(), world.events(EventKind::NodeDown));
    let incarnation =
        |world: &World| world.peers[0].membership.snapshot().members[node(1).name()].incarnation;
    let write = |world: &mut World, node: Node| {
        world.store.insert(node.name().clone(), (node, world.now.instant + LEFT_TTL));
        world.peers[0].protocol.handle_change(world.now.instant);
    };
    for earlier in [node(1).with_incarnation(1), node(1).with_incarnation(1).with_left()] {
        write(&mut world, earlier);
        world.run(Duration::from_secs(10));
    }
    assert_eq!((incarnation(&world), world.events(EventKind::NodeDown)), (later, downs));
    world.stop(1, false);
    write(&mut world, node(1).with_incarnation(1));
    let took = world.until(|world| incarnation(world) == Some(1));
    assert!(took <= INTERVAL * 3, "{took:?}");
}

#[test]
fn deleted_entries_change_no_member() {
    let mut world = World::new(5);
    world.until(World::all_up);
    for _ in 0..20 {
        world.store.clear();
        world.run(Duration::from_millis(9_300));
    }
    world.assert_no_loss();
}

#[test]
fn a_node_that_loses_only_the_store_returns_within_seconds() {
    let mut world = World::new(3);
    world.until(World::all_up);
    world.peers[0].is_cut_off = true;
    world.until(|world| world.up(1) == 2 && world.up(2) == 2);
    assert_eq!(world.up(0), 3);
    world.peers[0].is_cut_off = false;
    let took = world.until(World::all_up);
    assert!(took < Duration::from_secs(6), "{took:?}");
}

#[test]
fn a_killed_node_is_down_and_a_stopped_node_is_removed() {
    let mut world = World::new(4);
    world.until(World::all_up);
    world.stop(3, true);
    let took = world.until(World::all_up);
    assert!(took <= INTERVAL, "{took:?}");
    assert_eq!((world.events(EventKind::NodeDown), world.events(EventKind::NodeLeft)), (3, 3));

    let shown = world.peers[0].membership.snapshot().topologies["t"].heartbeat_timeout_ms;
    let timeout = Duration::from_millis(shown.unwrap());
    world.stop(2, false);
    let took = world.until(World::all_up);
    // The last renewal and the last list were each up to one interval earlier.
    assert!((took..=took + INTERVAL * 2).contains(&timeout), "{took:?} instead of {timeout:?}");
    // It stays a member.
    assert_eq!((world.events(EventKind::NodeDown), world.events(EventKind::NodeLeft)), (5, 3));
    for index in [2, 3] {
        world.start(index);
    }
    let took = world.until(World::all_up);
    assert!(took <= INTERVAL, "{took:?}");
}

/// Without a notification, a change is found after one interval. With one, immediately, but not more often
/// than every 20 ms.
#[test]
fn notifications_cause_lists() {
    let now = start().instant;
    let mut protocol = Protocol::new(INTERVAL, OPERATION_TIMEOUT, now);
    protocol.handle_connected(now);
    protocol.handle_list(Vec::new(), now, 1.0);
    assert_eq!(protocol.poll_operation(now), None);
    protocol.handle_change(now);
    assert!(protocol.is_changed());
    assert_eq!(protocol.poll_operation(now), None);
    assert_eq!(protocol.poll_operation(now + CHANGE_INTERVAL), Some(StoreOperation::List));
    protocol.handle_list(Vec::new(), now + CHANGE_INTERVAL, 1.0);
    let later = now + Duration::from_secs(1);
    protocol.handle_change(later);
    assert_eq!(protocol.poll_operation(later), Some(StoreOperation::List));
}

/// PostgreSQL 15 with `idle_session_timeout`, and Redis 7 with `timeout`, close connections between two
/// renewals.
#[test]
fn only_the_second_failure_is_an_outage() {
    let now = start().instant;
    let mut protocol = Protocol::new(INTERVAL, OPERATION_TIMEOUT, now);
    protocol.handle_local(Some(node(1)), now);
    protocol.handle_connected(now);
    protocol.handle_list(Vec::new(), now, 1.0);
    assert!(!protocol.handle_failure(false, now, 1.0));
    assert_eq!(protocol.leave(), Some(StoreOperation::Connect));
    assert!(protocol.handle_failure(false, now, 1.0));
    assert_eq!(protocol.leave(), None);
}

#[test]
fn a_new_name_replaces_the_old_one() {
    let now = start().instant;
    let mut protocol = Protocol::new(INTERVAL, OPERATION_TIMEOUT, now);
    protocol.handle_local(Some(node(1)), now);
    protocol.handle_connected(now);
    protocol.handle_list(Vec::new(), now, 1.0);
    protocol.handle_announced(node(1), now, 1.0);
    protocol.handle_local(Some(node(2)), now);
    assert_eq!(protocol.poll_operation(now), Some(StoreOperation::Withdraw(node(1), LEFT_TTL)));
    protocol.handle_withdrawn();
    assert_eq!(protocol.poll_operation(now), Some(StoreOperation::Announce(node(2), INTERVAL * 2)));
    protocol.handle_announced(node(2), now, 1.0);
    // A node that is not part of the cluster is not announced, and is withdrawn only if the daemon leaves.
    protocol.handle_local(None, now);
    let withdrawal = StoreOperation::Withdraw(node(2), LEFT_TTL);
    assert_eq!((protocol.poll_operation(now), protocol.leave()), (None, Some(withdrawal)));
}
