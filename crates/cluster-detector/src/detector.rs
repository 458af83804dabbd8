//! The failure detector's state machine. This file has its inputs and timers, and the submodules do the work.
//!
//! The [crate] documentation explains the protocol and defines its terms.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{NodeName, Suspicion};
use tracing::debug;

pub use self::namesakes::NameConflict;
use self::{
    broadcasts::{Broadcasts, Goodbye},
    namesakes::Namesakes,
    turns::Turns,
};
use crate::{
    budget::{Budget, Priority},
    departures::{Departures, Inquiry},
    digest::Digest,
    message::{Body, Description, Message, NodeId, ProbeResult, Target, TopologyTag},
    options::Options,
    output::Output,
    peer::Peer,
    peers::{Peers, WITNESSES},
    ping_number::PingClock,
    probe::{Probe, Purpose, ROUNDS},
    route::{Location, Search},
    subscribers::Subscribers,
};

mod broadcasts;
mod leaving;
mod machines;
mod namesakes;
mod observing;
mod probing;
mod receiving;
mod repair;
mod search;
mod sending;
mod turns;

/// How often an observer pings: SWIM's protocol period. Counting acks, an idle daemon sends four datagrams per second.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// How many first acks in one interval show that the cluster is still forming.
const FORMING_NEWCOMERS_MIN: usize = 3;

/// One daemon's failure detector. The [crate] documentation describes the protocol.
///
/// A [`Protocol`](crate::Protocol) drives it. Other crates can only look at it.
#[derive(Debug)]
pub struct Detector {
    pub(crate) options: Options,
    pub(crate) id: NodeId,
    pub(crate) is_watcher: bool,
    local: Description,
    version: u64,
    /// See [`Detector::set_local_hosts`].
    pub(crate) local_hosts: BTreeSet<IpAddr>,
    namesakes: Namesakes,
    pub(crate) peers: Peers,
    pub(crate) subscribers: Subscribers,
    /// The peers that we ping in every interval.
    observed: BTreeSet<NodeId>,
    /// Peers that have just replaced us with another observer, and for how many more intervals we ping them.
    handovers: BTreeMap<NodeId, u32>,
    /// Intervals since our own observer last pinged us.
    unobserved_intervals: u32,
    /// Number of peers whose first ack has arrived in this interval.
    newcomers: usize,
    /// Time of the last such ack.
    newcomer_at: Instant,
    probes: BTreeMap<NodeId, Probe>,
    pub(crate) clock: PingClock,
    budget: Budget,
    /// Indirect pings that the current input has requested.
    requests: Vec<Target>,
    /// The witness that replied most recently.
    last_witness: Option<NodeId>,
    /// Number of ports that were tested in this interval to verify alerts.
    verified_ports: u32,
    /// Until when messages go out by TCP as well.
    tcp_until: Option<Instant>,
    /// An observed peer whose digest differed from ours in this interval.
    disagreement: Option<(NodeId, Digest)>,
    turns: Turns,
    broadcasts: Broadcasts,
    departures: Departures,
    /// Set for a moment after a silent peer has returned, because it may know of departures that we missed.
    inquiry: Option<Inquiry>,
    /// Set once the local node has left.
    goodbye: Option<Goodbye>,
    /// When we last heard from any member.
    pub(crate) received_at: Instant,
    /// Number of rounds since then.
    silent_rounds: u32,
    /// Number of intervals so far, and the start of the next one.
    intervals: u64,
    interval_at: Instant,
    round_at: Option<Instant>,
    pub(crate) random: fastrand::Rng,
    pub(crate) outputs: VecDeque<Output>,
}

impl Detector {
    /// Creates a detector without members. A daemon without a node uses [`Description::of_watcher`].
    pub(crate) fn new(options: Options, mut local: Description, now: Instant) -> Self {
        let mut random = fastrand::Rng::with_seed(options.seed);
        local.revision.run = random.u32(1..);
        let id = local.id();
        Self {
            options,
            id,
            is_watcher: id == Description::of_watcher().id(),
            version: local.version(),
            local,
            local_hosts: BTreeSet::new(),
            namesakes: Namesakes::default(),
            peers: Peers::default(),
            subscribers: Subscribers::default(),
            observed: BTreeSet::new(),
            handovers: BTreeMap::new(),
            unobserved_intervals: 0,
            newcomers: 0,
            newcomer_at: now,
            probes: BTreeMap::new(),
            clock: PingClock::new(now, random.u64(..)),
            budget: Budget::default(),
            requests: Vec::new(),
            last_witness: None,
            verified_ports: 0,
            tcp_until: None,
            disagreement: None,
            turns: Turns::new(id),
            broadcasts: Broadcasts::default(),
            departures: Departures::default(),
            inquiry: None,
            goodbye: None,
            received_at: now,
            silent_rounds: 0,
            intervals: 0,
            interval_at: now,
            round_at: None,
            random,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the name of the local node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        self.local.node.name()
    }

    /// Whether we sent a message ourselves. All watchers share an id, so the run tells them apart.
    pub(crate) fn is_own(&self, message: &Message) -> bool {
        message.sender == self.id && message.revision.run == self.local.revision.run
    }

    /// Whether a member answers.
    #[must_use]
    pub fn is_alive(&self, name: &NodeName) -> bool {
        self.peers.get(NodeId::of(name)).is_some_and(Peer::is_alive)
    }

    /// Returns the evidence that a member is dead, until it answers again.
    #[must_use]
    pub fn suspicion(&self, name: &NodeName) -> Option<&Suspicion> {
        self.peers.get(NodeId::of(name))?.suspicion.as_deref()
    }

    /// Returns the addresses of the members that answer.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.peers.alive().iter().filter_map(|id| self.peers.get(*id)?.route.address())
    }

    /// Returns the address of a member's daemon. Unless the member has answered, it is the first one to try.
    #[must_use]
    pub fn address(&self, name: &NodeName) -> Option<SocketAddr> {
        let route = &self.peers.get(NodeId::of(name))?.route;
        route.destinations(self.options.port, Search::Addresses).first().copied()
    }

    /// Returns the members that answer by TCP, and not by UDP.
    pub fn without_udp(&self) -> impl Iterator<Item = &NodeName> {
        let alive = self.peers.alive().iter().filter_map(|id| self.peers.get(*id));
        alive.filter(|peer| peer.route.lacks_udp()).map(|peer| &peer.name)
    }

    /// Returns the members that have only answered through witnesses for a while, as they do across a firewall.
    pub fn relayed(&self, now: Instant) -> impl Iterator<Item = &NodeName> {
        let alive = self.peers.alive().iter().filter_map(|id| self.peers.get(*id));
        alive.filter(move |peer| peer.is_relayed(now)).map(|peer| &peer.name)
    }

    /// Whether a member is one of the [`relayed`](Self::relayed) ones.
    #[must_use]
    pub fn is_relayed(&self, name: &NodeName, now: Instant) -> bool {
        self.peers.get(NodeId::of(name)).is_some_and(|peer| peer.is_alive() && peer.is_relayed(now))
    }

    /// Whether an address belongs to this machine.
    #[must_use]
    pub fn is_local_host(&self, host: IpAddr) -> bool {
        host.is_loopback() || self.local_hosts.contains(&host)
    }

    /// Whether messages are also sent by TCP, because UDP has failed recently.
    #[must_use]
    pub fn uses_tcp(&self) -> bool {
        self.tcp_until.is_some()
    }

    /// Returns the names that two running daemons use, as far as this one has heard from both, or has lost its own name.
    pub fn name_conflicts(&self) -> impl Iterator<Item = &NameConflict> {
        self.namesakes.conflicts()
    }

    /// Sets this machine's IP addresses, which tell the daemons that share it from those on other machines.
    pub(crate) fn set_local_hosts(&mut self, hosts: BTreeSet<IpAddr>) {
        self.local_hosts = hosts;
    }

    /// Changes [`Options::timeout`].
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.options.timeout = timeout;
    }

    /// Changes the description of the local node, and sends it to all subscribers. The name must be the same.
    pub(crate) fn set_local(&mut self, mut local: Description, now: Instant) {
        // These fields are the detector's own, and must not count as a change.
        local.revision = self.local.revision;
        local.observer = self.local.observer;
        local.topologies.clone_from(&self.local.topologies);
        if local != self.local {
            local.revision.advance();
            self.version = local.version();
            self.local = local;
            self.broadcasts.add_description();
            self.send_description_copy();
            self.finish(now);
        }
    }

    /// Changes the topologies in the local description. One copy is enough, because the revision in any later message
    /// reveals a lost one.
    pub(crate) fn set_topologies(&mut self, topologies: Option<&[TopologyTag]>) {
        if self.local.topologies.as_deref() != topologies {
            self.local.topologies = topologies.map(Vec::from);
            self.local.revision.advance();
            self.send_news(Body::Description(self.local.clone()));
        }
    }

    /// Adds a member, or changes its location. A member that `is_expected` to answer, for example because it sends
    /// heartbeats, jumps the queue for first probes. Until it answers, we also ask witnesses about it.
    pub(crate) fn set_member(
        &mut self,
        name: &NodeName,
        location: Location,
        is_expected: bool,
        now: Instant,
    ) {
        let id = NodeId::of(name);
        if id == self.id {
            return;
        }

        // A silent peer may answer at its new location, so its probe starts over.
        let has_moved = self.peers.locate(id, name, location, now);
        if has_moved && !self.peers.alive().contains(&id) {
            self.probes.remove(&id);
            self.budget.enqueue(id);
        }

        self.peers.update(id, |peer| {
            peer.is_expected = is_expected;
            peer.is_listed = true;
        });
        if is_expected {
            self.budget.expect(id);
        }
        self.finish(now);
    }

    /// Probes a node at an address that may be wrong or out of date. If there is a topology to `join`, the pings
    /// introduce the local node.
    ///
    /// With multicast, the news `is_mutual`: the node hears of us at about the same time. If both sides pinged at once,
    /// their handshakes would cross, so the one with the higher id skips its first ping. Nobody ever pings a watcher.
    pub(crate) fn probe_candidate(
        &mut self,
        name: &NodeName,
        address: SocketAddr,
        join: Option<&str>,
        is_mutual: bool,
        now: Instant,
    ) {
        let id = NodeId::of(name);
        if self.peers.get(id).is_none() {
            self.peers.locate(id, name, Location::at(address.ip()), now);
            self.peers.update(id, |peer| {
                peer.is_expected = true;
                peer.pings_first = is_mutual && !self.is_watcher && id < self.id;
            });
        }

        let Some(peer) = self.peers.get_mut(id) else { return };
        if let Some(topology) = join.map(str::to_owned)
            && !peer.joins.contains(&topology)
        {
            peer.joins.push(topology);
            // A ping that is already on its way lacks the join, so its ack must not end the probe.
            if self.probes.contains_key(&id) {
                peer.confirm_from = Some(now);
            }
        }

        if peer.is_alive() {
            // The node is a member of another topology, and this one needs an answer too.
            self.confirm_member(name, now);
        } else {
            peer.route.suggest(address);
            // A dead peer's probe starts over, because it may be about to end.
            if peer.is_dead() && !peer.has_backlog(now) {
                self.start_probe(id, Probe::new(Purpose::Contact(Priority::Expected), now), now);
            }
            self.probe(id, now);
            self.finish(now);
        }
    }

    /// Whether a probe of a peer is running, or its first one is still queued.
    pub(crate) fn is_probing(&self, id: NodeId) -> bool {
        self.probes.contains_key(&id) || self.peers.get(id).is_some_and(|peer| peer.liveness().is_none())
    }

    /// Marks a newly added member as one that was answering before this daemon restarted. Until its first probe ends,
    /// an earlier incarnation can't replace it, and if its machine is up it gets the grace period.
    pub(crate) fn restore_member(&mut self, name: &NodeName, incarnation: Option<u64>) {
        if let Some(peer) = self.peers.get_mut(NodeId::of(name)).filter(|peer| peer.liveness().is_none()) {
            peer.is_restored = true;
            peer.incarnation = incarnation;
        }
    }

    /// Probes a member, and reports its next ack even if nothing has changed. Call it for the result of
    /// [`Membership::take_confirmations`](cluster_core::Membership::take_confirmations).
    pub(crate) fn confirm_member(&mut self, name: &NodeName, now: Instant) {
        let id = NodeId::of(name);
        if let Some(peer) = self.peers.get_mut(id) {
            peer.confirm_from = Some(now);
            self.probe_again(id, now);
        }
    }

    /// Repeats the result for a node that only became a member after the detector had begun to watch it.
    pub(crate) fn report_again(&mut self, name: &NodeName, now: Instant) {
        let Some(peer) = self.peers.get(NodeId::of(name)) else { return };
        if let Some(liveness) = peer.liveness() {
            if !peer.is_alive() {
                self.report(name.clone(), ProbeResult { liveness, incarnation: peer.incarnation });
            }
            self.confirm_member(name, now);
        }
    }

    /// Removes a member.
    pub(crate) fn remove_member(&mut self, name: &NodeName, now: Instant) {
        let id = NodeId::of(name);
        let endpoints = self.endpoints([&id]);
        if let Some(peer) = self.peers.remove(id).filter(|peer| peer.is_alive() && !peer.has_left) {
            self.send(endpoints, Body::Unsubscribe);
            // We were its observer. If it has just died, it will never name another, and nobody would report its death.
            // So tell our subscribers to probe it themselves.
            if peer.observer == Some(self.id) {
                self.send_news(Body::Unobserved(id));
            }
        }

        self.probes.remove(&id);
        self.budget.remove(id);
        self.finish(now);
    }

    /// Tells all other daemons that an operator has removed a dead member.
    pub(crate) fn announce_forget(&mut self, name: &NodeName) {
        self.send_forget(name, &Vec::from_iter(self.peers.alive().iter().copied()));
    }

    /// Passes that news on to the watchers and to a few members, which makes up for lost datagrams and unequal lists. It
    /// dies out because each daemon removes the member only once.
    pub(crate) fn relay_forget(&mut self, name: &NodeName) {
        let mut members = self.peers.witnesses(|_| false, &mut self.random);
        members.truncate(WITNESSES);
        self.send_forget(name, &members);
    }

    fn send_forget(&mut self, name: &NodeName, members: &[NodeId]) {
        let mut destinations = self.endpoints(members);
        destinations.extend(self.subscribers.endpoints());
        self.send(destinations, Body::Forget(NodeId::of(name)));
    }

    /// Handles all deadlines that have passed. Pass any queued datagrams to [`Detector::handle_message`] first, or use
    /// [`Detector::handle_backlog`].
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        if self.has_left() {
            return self.send_goodbye(now);
        }

        if self.tcp_until.is_some_and(|until| until <= now) {
            debug!("TCP fallback ended");
            self.tcp_until = None;
        }

        if self.round_at.is_some_and(|due| due <= now) {
            self.round_at = None;
            self.run_round(now);
        }

        if self.interval_at <= now {
            self.interval_at = now + PROBE_INTERVAL;
            self.verified_ports = 0;
            self.intervals += 1;
            self.subscribers.expire(now);
            self.namesakes.expire(&self.peers, now);
            self.departures.expire(now);
            self.check_observer();
            // While the cluster forms, our successor keeps changing, and each change costs a message to every member.
            if !self.is_forming() {
                self.choose_observer();
            }
            self.ping_regularly(now);
            self.follow_machines(now);
            self.repair(now);
            self.search(now);
            self.ask_about_departures(now);
            self.newcomers = 0;
        }
        self.finish(now);
    }

    /// Call this instead of [`Detector::handle_timeout`] after a batch of `datagrams` that has more queued behind it.
    ///
    /// Those may be acks, so the deadlines wait for them. Otherwise a slow daemon would provoke more acks than it can
    /// read.
    pub(crate) fn handle_backlog(&mut self, datagrams: usize, now: Instant) {
        if self.budget.add_backlog(datagrams) || self.probes.is_empty() || self.has_left() {
            self.handle_timeout(now);
        }
    }

    /// Returns when to call [`Detector::handle_timeout`] next.
    pub(crate) fn poll_timeout(&self) -> Instant {
        if let Some(goodbye) = &self.goodbye {
            return goodbye.due;
        }
        self.round_at.map_or(self.interval_at, |at| at.min(self.interval_at))
    }

    /// Takes the next output.
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Runs after every input: replaces a lost observer, starts queued probes, and schedules the next round.
    fn finish(&mut self, now: Instant) {
        if self.local.observer.is_some_and(|id| !self.peers.ring().contains(&id)) {
            self.choose_observer();
        }
        // Rounds only run while there are probes, so nothing else would refill the budget.
        if self.probes.is_empty() {
            self.budget.begin_round();
        }

        while let Some((id, priority)) = self.budget.dequeue(self.id, self.probes.len()) {
            self.start_probe(id, Probe::new(Purpose::Contact(priority), now), now);
        }
        self.send_requests(now);

        let is_busy = !self.probes.is_empty() || !self.broadcasts.is_empty();
        self.round_at = is_busy.then(|| self.round_at.unwrap_or_else(|| now + self.round_time()));
    }

    /// Whether many daemons are starting together. Their member lists then differ only for a moment, and repairing the
    /// differences would just add to the load.
    fn is_forming(&self) -> bool {
        self.newcomers >= FORMING_NEWCOMERS_MIN
    }

    fn round_time(&self) -> Duration {
        self.budget.round_time(self.options.timeout / ROUNDS)
    }
}

#[cfg(test)]
mod tests;
