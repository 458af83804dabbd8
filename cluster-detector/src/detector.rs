//! State machine of the failure detector.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::{Liveness, NodeName, Observation};
use cluster_datagram::Endpoint;

use self::{
    broadcasts::Broadcasts,
    watcher::{Sweep, Watchers},
};
use crate::{
    backlog::Backlog,
    budget::Unprobed,
    digest::Digest,
    message::{Alert, Body, Conclusion, Deaths, Description, NodeId},
    options::Options,
    output::Output,
    peers::{GRACE_PERIOD, Peer, Peers, WITNESSES, around},
    probe::{PortState, Probe, ROUNDS},
    route::{Location, Search},
};

mod broadcasts;
mod connections;
mod receiving;
mod repair;
mod sending;
mod watcher;
mod watching;

/// Time between two ring messages. Two packets per second are the traffic of Serf at rest.
pub(crate) const RING_INTERVAL: Duration = Duration::from_millis(500);
/// Time without any message after which a node sends no ring messages. So a ring message shows both directions.
const RECEPTION_AGE_MAX: Duration = Duration::from_secs(1);
/// Number of predecessors that are probed with a suspect. The search grows by this factor, so that a failure
/// of many nodes takes few steps.
const WIDENING: usize = 4;
/// Maximum number of ports that are tested in a [`RING_INTERVAL`] to verify the conclusions of others. Each test
/// occupies a socket, and hundreds of machines can fail together.
const VERIFIED_PORTS_MAX: u32 = 32;

/// Failure detector of one node. After each input, take all outputs with [`Detector::poll_output`].
#[derive(Debug)]
pub struct Detector {
    pub(crate) options: Options,
    pub(crate) id: NodeId,
    local: Description,
    version: u64,
    pub(crate) peers: Peers,
    probes: BTreeMap<NodeId, Probe>,
    unprobed: Unprobed,
    /// Number of tests that count for [`VERIFIED_PORTS_MAX`].
    verified_ports: u32,
    /// End of the time in which TCP is used too.
    tcp_until: Option<Instant>,
    /// Predecessor in the ring, and the time at which its ring message is late.
    watched: Option<(NodeId, Instant)>,
    /// Last digest of the predecessor.
    received_digest: Option<Digest>,
    /// Last peer of the round robin over all peers, and of those over the dead and the unwatched ones.
    sweep_position: NodeId,
    dead_position: NodeId,
    unwatched_position: NodeId,
    /// Whether a dead peer has answered. Then a partition may have healed, and all dead peers are pinged.
    has_revival: bool,
    broadcasts: Broadcasts,
    /// Time of the last message of any node.
    pub(crate) received_at: Instant,
    /// Number of rounds since then.
    silent_rounds: u32,
    watchers: Watchers,
    /// Present if the local daemon is a watcher.
    sweep: Option<Sweep>,
    ring_message_at: Instant,
    round_at: Option<Instant>,
    backlog: Backlog,
    random: fastrand::Rng,
    outputs: VecDeque<Output>,
}

impl Detector {
    /// Creates a detector without members.
    #[must_use]
    pub fn new(options: Options, mut local: Description, now: Instant) -> Self {
        let mut random = fastrand::Rng::with_seed(options.seed);
        local.revision.start = random.u32(..);
        let id = NodeId::of(local.node.name());
        Self {
            options,
            id,
            version: local.version(),
            local,
            peers: Peers::default(),
            probes: BTreeMap::new(),
            unprobed: Unprobed::default(),
            verified_ports: 0,
            tcp_until: None,
            watched: None,
            received_digest: None,
            sweep_position: id,
            dead_position: id,
            unwatched_position: id,
            has_revival: false,
            broadcasts: Broadcasts::default(),
            received_at: now,
            silent_rounds: 0,
            watchers: Watchers::default(),
            sweep: None,
            ring_message_at: now,
            round_at: None,
            backlog: Backlog::default(),
            random,
            outputs: VecDeque::new(),
        }
    }

    /// Creates the detector of a *watcher*: a daemon without a node, which the members do not observe.
    #[must_use]
    pub fn watcher(options: Options, now: Instant) -> Self {
        let mut detector = Self::new(options, Description::of_watcher(), now);
        detector.sweep = Some(Sweep::new(NodeId(detector.random.u64(..))));
        detector
    }

    /// Returns the name of the local node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        self.local.node.name()
    }

    /// Whether a member answers.
    #[must_use]
    pub fn is_alive(&self, name: &NodeName) -> bool {
        self.peers.get(NodeId::of(name)).is_some_and(Peer::is_alive)
    }

    /// Returns the addresses of the members that answer.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.peers.alive().iter().filter_map(|id| self.peers.get(*id)?.route.address())
    }

    /// Returns the address of a member's daemon. Unless the member has answered, it is the first one to try.
    #[must_use]
    pub fn address(&self, name: &NodeName) -> Option<SocketAddr> {
        self.peers
            .get(NodeId::of(name))?
            .route
            .destinations(self.options.port, Search::Addresses)
            .first()
            .copied()
    }

    /// Returns the members that answer by TCP, and not by UDP.
    pub fn without_udp(&self) -> impl Iterator<Item = &NodeName> {
        let alive = self.peers.alive().iter().filter_map(|id| self.peers.get(*id));
        alive.filter(|peer| peer.route.lacks_udp()).map(|peer| &peer.name)
    }

    /// Whether messages are also sent by TCP, because UDP has failed recently.
    #[must_use]
    pub fn uses_tcp(&self) -> bool {
        self.tcp_until.is_some()
    }

    /// Changes [`Options::timeout`].
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.options.timeout = timeout;
    }

    /// Changes the description of the local node, and sends it to all members. The name must be the same.
    pub fn set_local(&mut self, mut local: Description, now: Instant) {
        local.revision = self.local.revision;
        if local != self.local {
            local.revision.number = local.revision.number.saturating_add(1);
            (self.version, self.local) = (local.version(), local);
            self.broadcast_description();
            self.finish(now);
        }
    }

    /// Adds a member, or changes its location. A member that `is_expected` to answer, for example because it
    /// sends heartbeats, does not wait for the first probes of the others. Until it answers, witnesses are queried
    /// about it.
    pub fn set_member(&mut self, name: &NodeName, location: Location, is_expected: bool, now: Instant) {
        let id = NodeId::of(name);
        if id == self.id {
            return;
        }
        if self.peers.locate(id, name, location, &mut self.random) && !self.peers.alive().contains(&id) {
            self.probes.remove(&id);
            self.unprobed.insert(id);
        }
        self.peers.set_expected(id, is_expected);
        if is_expected {
            self.unprobed.expect(id);
        }
        self.finish(now);
    }

    /// Marks a member that was just added as one that answered before the local daemon restarted. Until its
    /// first probe ends, an earlier start cannot replace it. If its machine runs, it has the grace period.
    pub fn restore_member(&mut self, name: &NodeName, incarnation: Option<u64>) {
        if let Some(peer) = self.peers.get_mut(NodeId::of(name)).filter(|peer| peer.liveness().is_none()) {
            (peer.is_restored, peer.incarnation) = (true, incarnation);
        }
    }

    /// Removes a member.
    pub fn remove_member(&mut self, name: &NodeName, now: Instant) {
        let id = NodeId::of(name);
        self.peers.remove(id);
        self.probes.remove(&id);
        self.unprobed.remove(id);
        self.finish(now);
    }

    /// Handles the result of [`Output::Connect`].
    pub fn handle_port(&mut self, id: NodeId, port: PortState) {
        if let Some(probe) = self.probes.get_mut(&id) {
            probe.handle_port(port);
        }
        self.handle_port_of_unreachable(id, port);
    }

    /// Handles all deadlines that have passed. Pass the datagrams that wait to [`Detector::handle_message`]
    /// first, or use [`Detector::handle_backlog`].
    pub fn handle_timeout(&mut self, now: Instant) {
        self.backlog.end(now);
        self.handle_deadlines(true, now);
    }

    /// Replaces [`Detector::handle_timeout`] after a batch of `datagrams`, if further ones wait.
    ///
    /// They may be answers, so the round continues. Otherwise, a slow daemon would cause more answers in each round
    /// than it reads. They may also be pings that stay unread beyond the grace period, so recent answers are repeated.
    pub fn handle_backlog(&mut self, datagrams: usize, now: Instant) {
        if self.has_reception(now) {
            for (to, relay_to) in self.backlog.take_repetitions(now) {
                self.send(
                    vec![to],
                    Body::Ack { description: self.local.clone(), relay_to, deaths: Deaths::NONE },
                );
            }
        }
        let may_end_round = self.backlog.add_batch(datagrams);
        self.handle_deadlines(may_end_round, now);
    }

    fn handle_deadlines(&mut self, may_end_round: bool, now: Instant) {
        self.tcp_until.take_if(|until| *until <= now);
        if may_end_round && self.round_at.take_if(|due| *due <= now).is_some() {
            self.run_round();
        }
        if let Some((watched, _)) = self.watched.filter(|(_, late_at)| *late_at <= now) {
            self.watch(watched, now);
            self.start_probe(watched);
        }
        self.probe_late_members(now);
        if self.ring_message_at <= now {
            (self.ring_message_at, self.verified_ports) = (now + RING_INTERVAL, 0);
            if self.sweep.is_some() {
                self.ping_in_turn(now);
            } else {
                self.watchers.expire(now);
                self.send_ring_message(now);
                self.repair();
            }
            self.ask_about_unwatched();
        }
        self.finish(now);
    }

    /// Returns when to call [`Detector::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let late_at = self.watched.map(|(_, late_at)| late_at).or_else(|| self.sweep.as_ref()?.late_at);
        self.round_at.into_iter().chain(late_at).fold(self.ring_message_at, Instant::min)
    }

    /// Returns the next output, and removes it.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn observe(&mut self, id: NodeId, liveness: Liveness, version: u64, observation: Observation) {
        if self.peers.set_liveness(id, liveness, version)
            && let Some(peer) = self.peers.get(id)
        {
            self.outputs.push_back(Output::Observed(peer.name.clone(), observation));
        }
    }

    // Probes

    /// Probes a peer. The probe of a dead peer starts again, because it would end soon.
    pub(crate) fn probe_again(&mut self, id: NodeId, now: Instant) {
        self.probes.retain(|other, _| *other != id || self.peers.alive().contains(&id));
        self.start_probe(id);
        self.finish(now);
    }

    /// Whether the machine of a peer has answered the current probe.
    pub(crate) fn has_reached_machine(&self, id: NodeId) -> bool {
        self.probes.get(&id).is_some_and(Probe::has_port)
    }

    fn start_probe(&mut self, id: NodeId) {
        if let Entry::Vacant(entry) = self.probes.entry(id) {
            entry.insert(Probe::new());
            self.send_pings(id);
        }
    }

    /// Ends the current round of all probes, and starts the next one.
    fn run_round(&mut self) {
        let grace_rounds = GRACE_PERIOD.as_micros() / self.round_time().as_micros().max(1);
        let grace_rounds = ROUNDS.saturating_add(u32::try_from(grace_rounds).unwrap_or(u32::MAX));
        // A daemon that is cut off concludes about all peers in one round. Otherwise, its list would first shrink.
        self.silent_rounds = self.silent_rounds.saturating_add(1);
        let is_cut_off = self.silent_rounds >= grace_rounds;
        for id in Vec::from_iter(self.probes.keys().copied()) {
            let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), self.peers.get(id)) else { continue };
            probe.next_round();
            let rounds_max = if is_cut_off { ROUNDS } else { grace_rounds };
            let Some((liveness, incarnation)) = probe.result(peer, rounds_max) else {
                if peer.is_alive() && probe.take_widening() {
                    self.probe_predecessors(id);
                }
                self.send_pings(id);
                continue;
            };
            let is_alerting = peer.is_alive() && probe.is_alerting() && self.sweep.is_none();
            self.probes.remove(&id);
            // The death of a later start is a change, even with the same conclusion.
            if peer.is_dead() && !peer.has_died(incarnation) {
                self.peers.set_liveness(id, Liveness::Unanswered, 0);
            }
            if let Some(peer) = self.peers.get_mut(id) {
                peer.incarnation = incarnation;
            }
            let dead = Observation::Dead { conclusion: liveness, incarnation };
            self.observe(id, liveness, 0, if liveness.is_dead() { dead } else { Observation::Unanswered });
            if is_alerting {
                self.broadcasts
                    .add_alert(Alert { target: id, conclusion: Conclusion { liveness, incarnation } });
            }
        }
        self.send_broadcasts();
        if std::mem::take(&mut self.has_revival) {
            self.ping_once(&Vec::from_iter(self.peers.dead().iter().copied()));
        }
    }

    fn probe_predecessors(&mut self, suspect: NodeId) {
        let others = around(self.peers.alive(), suspect).rev().filter(|id| !self.probes.contains_key(id));
        for id in Vec::from_iter(others.take(WIDENING)) {
            self.start_probe(id);
        }
    }

    /// Sends the messages of the current round of a probe.
    fn send_pings(&mut self, id: NodeId) {
        let is_suspect = |id: &NodeId| self.probes.contains_key(id);
        let witnesses = self.peers.witnesses(id, is_suspect, &mut self.random);
        let has_udp_failed = self.uses_tcp();
        let shares_machine =
            self.probes.get(&id).is_some_and(Probe::has_port) && self.peers.shares_machine(id, self.name());
        let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), self.peers.get(id)) else { return };
        let (round, epoch, is_expected) = (probe.round(), peer.epoch, peer.is_alive() || peer.is_restored);
        let mut destinations =
            peer.route.destinations(self.options.port, probe.search(peer.is_alive(), shares_machine));
        let Some(&address) = destinations.first() else { return };
        let verifies_port = is_expected && probe.verifies_port() && self.verified_ports < VERIFIED_PORTS_MAX;
        self.verified_ports += u32::from(verifies_port);
        if verifies_port || probe.needs_connection(is_expected) {
            self.outputs.push_back(Output::Connect(id, address));
        }
        if !probe.sends_pings() {
            return;
        }
        let needs_witnesses = probe.needs_witnesses(is_expected);
        probe.has_witnesses |= needs_witnesses && !witnesses.is_empty();
        let uses_tcp = probe.pings_by_tcp() || (has_udp_failed && (is_expected || probe.has_port()));
        let by_tcp =
            destinations.iter().take(if shares_machine && probe.searches_by_tcp() { usize::MAX } else { 1 });
        let by_tcp: Vec<_> = by_tcp.filter(|_| uses_tcp).copied().map(Endpoint::tcp).collect();
        if needs_witnesses && witnesses.is_empty() && peer.is_alive() {
            // In a cluster of two, further direct pings replace the witnesses.
            destinations.extend([address; WITNESSES]);
            probe.handle_witness(round);
        }
        self.ping(destinations.into_iter().map(Endpoint::udp).chain(by_tcp).collect(), None);
        // Without an address, a witness pings only a peer that has answered it. That spares its ARP table.
        let address = is_expected.then_some(address);
        for &transport in self.transports().iter().filter(|_| needs_witnesses) {
            let to = witnesses.iter().map(|&address| Endpoint { address, transport });
            self.send(to.collect(), Body::PingRequest { target: id, address, transport, round, epoch });
        }
    }

    // The ring

    fn watch(&mut self, id: NodeId, now: Instant) {
        self.watched = Some((id, now + RING_INTERVAL + self.round_time()));
    }

    fn has_reception(&self, now: Instant) -> bool {
        now <= self.received_at + RECEPTION_AGE_MAX
    }

    fn send_ring_message(&mut self, now: Instant) {
        let successor = around(self.peers.alive(), self.id).next().filter(|_| self.has_reception(now));
        let address = successor.and_then(|id| self.peers.get(id)?.route.address());
        self.send(address.into_iter().map(Endpoint::udp).collect(), Body::Ring);
    }

    /// Follows a change of the ring, starts waiting probes, and schedules the next round.
    fn finish(&mut self, now: Instant) {
        let predecessor = around(self.peers.alive(), self.id).next_back().filter(|_| self.sweep.is_none());
        match predecessor {
            Some(id) if self.watched.is_some_and(|(watched, _)| watched == id) => {}
            _ => {
                (self.watched, self.received_digest) = (None, None);
                predecessor.into_iter().for_each(|id| self.watch(id, now));
            }
        }
        while let Some(id) = self.unprobed.take(self.id, self.probes.len()) {
            self.start_probe(id);
        }
        if !self.probes.is_empty() || !self.broadcasts.is_empty() || self.has_revival {
            let due = now + self.round_time();
            self.round_at.get_or_insert(due);
        }
    }

    fn round_time(&self) -> Duration {
        self.options.timeout / ROUNDS
    }

    fn digest(&self) -> Digest {
        let mut digest = self.peers.digest();
        digest.replace(self.id.0, 0, self.version);
        digest
    }
}

#[cfg(test)]
mod tests;
