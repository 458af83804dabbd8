//! The failure detector's state machine, which is made of one part for each concern.
//!
//! | Part | What it does |
//! |---|---|
//! | [`observing`] | picks the peers that we ping in every interval, and the one that pings us |
//! | [`probing`] | finds out whether a peer answers |
//! | [`news`] | tells the daemons that list us |
//! | [`repair`] | finds news that got lost |
//! | [`search`] | pings silent peers, in case they have come back |
//! | [`machines`] | tests whether a dead peer's machine still runs |
//! | [`leaving`] | says goodbye, and remembers the goodbyes of others |
//! | [`namesakes`] | notices two daemons with one name |
//! | [`backlog`] | notices that the daemon has fallen behind |
//!
//! Each part owns its state, and they share only the [`Context`]: the local node, the peers and the outputs. What one
//! part wants from another, it returns, and [`Detector`] passes it on. So every path from an input to a probe or to a
//! verdict can be followed in this file.
//!
//! Only a fresh ack makes a peer alive, and only our own probe finds it dead. Any other sign of life or death is
//! verified with a ping first. The [crate] documentation explains the protocol and defines its terms.

use std::{
    collections::{BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{Liveness, NodeName, PortState, Suspicion};
use tracing::debug;

use self::{
    backlog::Backlog,
    context::Context,
    goodbye::Goodbye,
    leaving::Leaving,
    machines::Machines,
    namesakes::Namesakes,
    news::News,
    observing::{Choice, Observing},
    probing::{Priority, Probe, Probing, Purpose, Verdict},
    repair::Repair,
    search::Search,
};
pub use self::{backlog::QueuedDatagrams, namesakes::NameConflict};
use crate::{
    datagram::Endpoint,
    message::{
        Ack, Alert, Body, Departure, Description, Message, Nack, NodeId, Opinion, Ping, PingRequest,
        ProbeResult, Refusal, Target, TopologyTag,
    },
    options::Options,
    output::{Output, PeerEvent, SuspicionEvent},
    peer::{ConnectionAge, Errand, Peer, Standing, Subscription},
    peers::{Peers, WITNESSES},
    route::{Location, PingScope},
    timing::{GRACE_PERIOD, PROBE_INTERVAL},
};

mod backlog;
mod context;
mod goodbye;
mod leaving;
mod machines;
mod namesakes;
mod news;
mod observing;
mod probing;
mod repair;
mod search;
mod turn;

/// How many first acks in one interval show that the cluster is still forming.
const FORMING_NEWCOMERS_MIN: usize = 3;

/// One daemon's failure detector. The [crate] documentation describes the protocol.
///
/// A [`Protocol`](crate::Protocol) drives it. Other crates can only look at it.
#[derive(Debug)]
pub struct Detector {
    context: Context,

    observing: Observing,
    probing: Probing,
    news: News,
    repair: Repair,
    search: Search,
    machines: Machines,
    leaving: Leaving,
    namesakes: Namesakes,
    /// Set while datagrams arrive faster than we read them.
    backlog: Option<Backlog>,

    interval: Interval,
    /// When the current round ends. Rounds only run while there are probes, or copies of news.
    round_ends_at: Option<Instant>,
    /// When we last heard from any member.
    received_at: Instant,
    events: VecDeque<(NodeId, PeerEvent)>,
}

/// The current probe interval.
#[derive(Debug)]
struct Interval {
    number: u64,
    ends_at: Instant,
    /// Number of peers whose first ack has arrived in it.
    newcomers: usize,
}

/// How an ack has reached us.
#[derive(Debug, Clone, Copy)]
struct Path {
    /// Where the peer sent it from.
    from: Endpoint,
    /// The daemon that has relayed it.
    witness: Option<NodeId>,
}

/// What the detector's users can read.
impl Detector {
    /// Returns the name of the local node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        self.context.local.name()
    }

    /// Whether a member answers.
    #[must_use]
    pub fn is_alive(&self, name: &NodeName) -> bool {
        self.peers().named(name).is_some_and(Peer::is_alive)
    }

    /// Returns the evidence that a member is dead, until it answers again.
    #[must_use]
    pub fn suspicion(&self, name: &NodeName) -> Option<&Suspicion> {
        Some(&self.peers().named(name)?.death()?.suspicion)
    }

    /// Returns the addresses of the members that answer.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.peers().living().filter_map(|peer| peer.route.address())
    }

    /// Returns the address of a member's daemon. Unless the member has answered, it is the first one to try.
    #[must_use]
    pub fn address(&self, name: &NodeName) -> Option<SocketAddr> {
        let route = &self.peers().named(name)?.route;
        route.destinations(self.options().port, PingScope::Addresses).first().copied()
    }

    /// Returns the members that answer by TCP, and not by UDP.
    pub fn without_udp(&self) -> impl Iterator<Item = &NodeName> {
        self.peers().living().filter(|peer| peer.route.lacks_udp()).map(|peer| &peer.name)
    }

    /// Returns the members that have only answered through witnesses for a while, as they do across a firewall.
    pub fn relayed(&self, now: Instant) -> impl Iterator<Item = &NodeName> {
        self.peers().living().filter(move |peer| peer.is_relayed(now)).map(|peer| &peer.name)
    }

    /// Whether a member is one of the [`relayed`](Self::relayed) ones.
    #[must_use]
    pub fn is_relayed(&self, name: &NodeName, now: Instant) -> bool {
        self.peers().named(name).is_some_and(|peer| peer.is_relayed(now))
    }

    /// Whether an address belongs to this machine.
    #[must_use]
    pub fn is_local_host(&self, host: IpAddr) -> bool {
        host.is_loopback() || self.context.local.hosts.contains(&host)
    }

    /// Whether messages for some members also go out by TCP, because UDP doesn't seem to reach them.
    #[must_use]
    pub fn uses_tcp(&self) -> bool {
        self.context.is_udp_blocked() || self.peers().living().any(|peer| peer.route.may_lack_udp())
    }

    /// Returns the names that two running daemons use, as far as this one has heard from both, or has lost its own name.
    pub fn name_conflicts(&self) -> impl Iterator<Item = &NameConflict> {
        self.namesakes.conflicts()
    }

    pub(crate) fn id(&self) -> NodeId {
        self.context.local.id
    }

    pub(crate) fn is_watcher(&self) -> bool {
        self.context.local.is_watcher
    }

    /// Whether we sent a message ourselves.
    pub(crate) fn is_own(&self, message: &Message) -> bool {
        self.context.local.has_sent(message)
    }

    pub(crate) fn options(&self) -> Options {
        self.context.options
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.context.peers
    }

    /// Returns the daemons that get our news without being living members, such as watchers.
    pub(crate) fn subscribers(&self) -> impl Iterator<Item = Endpoint> {
        self.news.subscribers.endpoints()
    }

    /// Returns when we last heard from any member.
    pub(crate) fn received_at(&self) -> Instant {
        self.received_at
    }

    /// Whether a probe of a peer is running, or its first one is still queued.
    pub(crate) fn is_probing(&self, id: NodeId) -> bool {
        self.probing.is_running(id) || self.peers().get(id).is_some_and(Peer::is_new)
    }

    /// Whether a peer's machine has answered the current probe.
    pub(crate) fn has_reached_machine(&self, id: NodeId) -> bool {
        self.probing.get(id).is_some_and(Probe::has_reached_machine)
    }

    pub(crate) fn has_left(&self) -> bool {
        self.leaving.goodbye.is_some()
    }

    /// Whether some copies of the goodbye have yet to go out.
    pub(crate) fn is_saying_goodbye(&self) -> bool {
        self.leaving.goodbye.as_ref().is_some_and(|goodbye| !goodbye.is_complete())
    }

    /// Returns the number that a ping would have now.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn ping_number(&self, now: Instant) -> crate::ping_number::PingNumber {
        self.context.clock.number(now)
    }
}

/// What the detector's users can ask for.
impl Detector {
    /// Creates a detector without members. A daemon without a node uses [`Description::of_watcher`].
    pub(crate) fn new(options: Options, local: Description, now: Instant) -> Self {
        let id = local.id();
        Self {
            context: Context::new(options, local, now),
            observing: Observing::new(id),
            probing: Probing::new(now),
            news: News::default(),
            repair: Repair::new(id),
            search: Search::new(id),
            machines: Machines::new(id),
            leaving: Leaving::new(id),
            namesakes: Namesakes::default(),
            backlog: None,
            interval: Interval { number: 0, ends_at: now, newcomers: 0 },
            round_ends_at: None,
            received_at: now,
            events: VecDeque::new(),
        }
    }

    /// Sets this machine's IP addresses, which tell the daemons that share it from those on other machines.
    pub(crate) fn set_local_hosts(&mut self, hosts: BTreeSet<IpAddr>) {
        self.context.local.hosts = hosts;
    }

    /// Changes [`Options::timeout`].
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.context.options.timeout = timeout;
    }

    /// Changes the description of the local node, and sends it to all subscribers. The name must be the same.
    pub(crate) fn set_local(&mut self, mut description: Description, now: Instant) {
        // These fields are the detector's own, and must not count as a change.
        let local = &mut self.context.local;
        description.revision = local.description.revision;
        description.observer = local.description.observer;
        description.topologies.clone_from(&local.description.topologies);
        if description == local.description {
            return;
        }

        description.revision.advance();
        local.version = description.version();
        local.description = description;
        self.news.spread_description(&mut self.context, now);
        self.finish(now);
    }

    /// Changes the topologies in the local description. One copy is enough, because the revision in any later message
    /// reveals a lost one.
    pub(crate) fn set_topologies(&mut self, topologies: Option<&[TopologyTag]>) {
        let description = &mut self.context.local.description;
        if description.topologies.as_deref() != topologies {
            description.topologies = topologies.map(Vec::from);
            description.revision.advance();
            self.news.send_description(&mut self.context);
        }
    }

    /// Says goodbye. From now on, the detector only sends the remaining copies, and must be given no more messages.
    pub(crate) fn leave(&mut self, now: Instant) {
        self.leaving.goodbye = Some(Goodbye::new(&mut self.context, now));
        self.handle_timeout(now);
    }

    /// Adds a member, or changes its location. A member that is [up](Standing::Up) jumps the queue for first probes.
    /// Until it answers, we also ask witnesses about it.
    pub(crate) fn set_member(
        &mut self,
        name: &NodeName,
        location: Location,
        standing: Standing,
        now: Instant,
    ) {
        let id = NodeId::of(name);
        if id == self.id() {
            return;
        }

        // A silent peer may answer at its new location, so its probe starts over.
        let has_moved = self.context.peers.locate(id, name, location, now);
        if has_moved && !self.peers().alive().contains(&id) {
            self.probing.start_over(id);
        }

        self.context.peers.update(id, |peer| peer.interest.standing = standing);
        if standing == Standing::Up {
            self.probing.expect(id);
        }
        self.finish(now);
    }

    /// Marks a newly added member as one that was answering before this daemon restarted. Until its first probe ends,
    /// an earlier incarnation can't replace it, and if its machine is up it gets the grace period.
    pub(crate) fn restore_member(&mut self, name: &NodeName, incarnation: Option<u64>) {
        if let Some(peer) = self.context.peers.get_mut(NodeId::of(name)) {
            peer.restore(incarnation);
        }
    }

    /// Sets whether a connector of the local node holds a connection to a member.
    pub(crate) fn set_connected(&mut self, name: &NodeName, is_connected: bool) {
        let id = NodeId::of(name);
        if let Some(peer) = self.context.peers.get_mut(id) {
            peer.set_connected(is_connected);
        }
        // A connection to a machine that we think is unreachable suggests that it's back.
        self.test_port_of_unreachable(id, ConnectionAge::New);
    }

    /// Removes a member.
    pub(crate) fn remove_member(&mut self, name: &NodeName, now: Instant) {
        let id = NodeId::of(name);
        let endpoints = self.endpoints([&id]);
        let peer = self.context.peers.remove(id);
        if let Some(peer) = peer.filter(|peer| peer.is_alive() && !peer.has_left()) {
            self.send(endpoints, Body::Unsubscribe);
            // We were its observer. If it has just died, it will never name another, and nobody would report its death.
            // So tell our subscribers to probe it themselves.
            if peer.observer() == Some(self.id()) {
                self.news.send(&mut self.context, Body::Unobserved(id));
            }
        }

        self.events.push_back((id, PeerEvent::Removed));
        self.probing.cancel(id);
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
        if self.peers().get(id).is_none() {
            self.context.peers.locate(id, name, Location::at(address.ip()), now);
            if is_mutual && !self.is_watcher() && id < self.id() {
                self.context.peers.update(id, Peer::let_ping_first);
            }
        }

        let Some(peer) = self.context.peers.get_mut(id) else { return };
        if let Some(topology) = join.map(str::to_owned)
            && !peer.interest.joins.contains(&topology)
        {
            peer.interest.joins.push(topology);
            // A ping that is already on its way lacks the join, so its ack must not end the probe.
            if self.probing.is_running(id) {
                peer.interest.confirm_from = Some(now);
            }
        }

        if peer.is_alive() {
            // The node is a member of another topology, and this one needs an answer too.
            return self.confirm_member(name, now);
        }

        peer.route.suggest(address);
        // A dead peer's probe starts over, because it may be about to end.
        if peer.is_dead() && !peer.has_backlog(now) {
            self.probing.start(&mut self.context, id, Purpose::Contact(Priority::Expected), now);
        }
        self.probe(id, now);
        self.finish(now);
    }

    /// Lets go of a peer that is no longer a candidate, unless it's a member.
    pub(crate) fn release_candidate(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.context.peers.get_mut(id) else { return };
        // We go on pinging a member, even a dead one, but those pings needn't introduce us.
        peer.interest.joins = Vec::new();
        if peer.interest.standing == Standing::Candidate {
            let name = peer.name.clone();
            self.remove_member(&name, now);
        }
    }

    /// Repeats the result for a node that only became a member after the detector had begun to watch it.
    pub(crate) fn report_again(&mut self, name: &NodeName, now: Instant) {
        let Some(peer) = self.peers().named(name) else { return };
        let Some(liveness) = peer.liveness() else { return };
        if !peer.is_alive() {
            let result = ProbeResult { liveness, incarnation: peer.incarnation() };
            self.context.report(name.clone(), result);
        }
        self.confirm_member(name, now);
    }

    /// Probes a member, and reports its next ack even if nothing has changed. Call it for the result of
    /// [`Membership::take_confirmations`](cluster_core::Membership::take_confirmations).
    pub(crate) fn confirm_member(&mut self, name: &NodeName, now: Instant) {
        let id = NodeId::of(name);
        if let Some(peer) = self.context.peers.get_mut(id) {
            peer.interest.confirm_from = Some(now);
            self.probe_again(id, now);
        }
    }

    /// Probes a peer right away. A dead peer's probe starts over, because it may be about to end.
    pub(crate) fn probe_again(&mut self, id: NodeId, now: Instant) {
        if self.peers().dead().contains(&id) {
            self.probing.start(&mut self.context, id, Purpose::Contact(Priority::Urgent), now);
        }
        self.probe(id, now);
        self.finish(now);
    }

    /// Tests a peer's port, if the peer is unreachable and its connection is of this age.
    pub(crate) fn test_port_of_unreachable(&mut self, id: NodeId, connection: ConnectionAge) {
        let peer =
            self.peers().get(id).filter(|peer| peer.is_unreachable() && peer.connection() == connection);
        if let Some(address) = peer.and_then(|peer| self.address(&peer.name)) {
            self.context.outputs.push_back(Output::Connect(id, address));
        }
    }

    /// Tells all other daemons that an operator has removed a dead member.
    pub(crate) fn announce_forget(&mut self, name: &NodeName) {
        self.send_forget(name, &Vec::from_iter(self.peers().alive().iter().copied()));
    }

    /// Passes that news on to the watchers and to a few members, which makes up for lost datagrams and unequal lists. It
    /// dies out because each daemon removes the member only once.
    pub(crate) fn relay_forget(&mut self, name: &NodeName) {
        let mut members = self.context.peers.witnesses(|_| false, &mut self.context.random);
        members.truncate(WITNESSES);
        self.send_forget(name, &members);
    }

    fn send_forget(&mut self, name: &NodeName, members: &[NodeId]) {
        let mut destinations = self.endpoints(members);
        destinations.extend(self.subscribers());
        self.send(destinations, Body::Forget(NodeId::of(name)));
    }

    /// Carries a message for one of the detector's users.
    pub(crate) fn send(&mut self, to: Vec<Endpoint>, body: Body) {
        self.context.send(to, body);
    }

    /// The same, but the message also introduces the local node to these topologies of the receiver.
    pub(crate) fn send_with_join(&mut self, to: Vec<Endpoint>, body: Body, topologies: Vec<String>) {
        self.context.send_with_join(to, body, topologies);
    }

    /// Returns where to send a message for these peers.
    pub(crate) fn endpoints<'a>(&self, ids: impl IntoIterator<Item = &'a NodeId>) -> Vec<Endpoint> {
        self.context.endpoints(ids)
    }

    /// Returns where to send a rare message for the daemons at these addresses, which needn't be peers.
    pub(crate) fn endpoints_at(&self, addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<Endpoint> {
        let uses_tcp = self.uses_tcp();
        let endpoints =
            |address| [Endpoint::udp(address)].into_iter().chain(uses_tcp.then_some(Endpoint::tcp(address)));
        addresses.into_iter().flat_map(endpoints).collect()
    }

    /// Returns the random numbers that follow from [`Options::seed`].
    pub(crate) fn random(&mut self) -> &mut fastrand::Rng {
        &mut self.context.random
    }

    /// Takes the next output.
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.context.outputs.pop_front()
    }

    /// Takes the next event, for a user that keeps its own facts about the peers.
    pub(crate) fn poll_event(&mut self) -> Option<(NodeId, PeerEvent)> {
        self.events.pop_front()
    }

    /// Frees the memory that a burst of outputs has taken.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.context.outputs.shrink_to_fit();
        self.events.shrink_to_fit();
    }
}

/// What happens as time passes.
impl Detector {
    /// Returns when to call [`Detector::handle_timeout`] next.
    pub(crate) fn poll_timeout(&self) -> Instant {
        if let Some(goodbye) = &self.leaving.goodbye {
            return goodbye.poll_timeout();
        }
        self.round_ends_at
            .into_iter()
            .chain(self.news.poll_timeout())
            .fold(self.interval.ends_at, Instant::min)
    }

    /// Call this instead of [`Detector::handle_timeout`] after a batch of `datagrams` that has more queued behind it.
    pub(crate) fn handle_backlog(&mut self, datagrams: usize, now: Instant) -> QueuedDatagrams {
        let backlog = self.backlog.get_or_insert_with(|| Backlog::new(now));
        if backlog.is_hopeless(self.context.options.timeout, now) {
            self.probing.handle_discard(&self.context);
            self.handle_timeout(now);
            return QueuedDatagrams::Discard;
        }

        // Only a probe has a reason to wait for the queued datagrams.
        let has_waited_enough = backlog.add(datagrams);
        if has_waited_enough || self.probing.is_idle() || self.has_left() {
            self.handle_deadlines(now);
        }
        QueuedDatagrams::Read
    }

    /// Handles all deadlines that have passed. Pass any queued datagrams to [`Detector::handle_message`] first, or use
    /// [`Detector::handle_backlog`].
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.backlog = None;
        self.handle_deadlines(now);
    }

    fn handle_deadlines(&mut self, now: Instant) {
        if let Some(goodbye) = &mut self.leaving.goodbye {
            return goodbye.handle_timeout(&mut self.context, &self.news, now);
        }

        if self.round_ends_at.is_some_and(|at| at <= now) {
            self.round_ends_at = None;
            self.run_round(now);
        }
        if self.interval.ends_at <= now {
            self.run_interval(now);
        }
        self.news.handle_timeout(&mut self.context, now);
        self.finish(now);
    }

    /// Ends the current round of all probes, and starts the next one.
    fn run_round(&mut self, now: Instant) {
        for id in self.probing.end_round() {
            if let Some(verdict) = self.probing.advance(&mut self.context, id, now) {
                self.handle_verdict(id, verdict, now);
            }
        }
        self.news.send_copies(&mut self.context);
    }

    /// Begins the next interval, and does its regular work.
    fn run_interval(&mut self, now: Instant) {
        // While many daemons start together, their member lists differ only for a moment. Repairing the differences
        // would just add to the load, and so would following our successor in the ring, which keeps changing.
        let is_forming = self.interval.newcomers >= FORMING_NEWCOMERS_MIN;
        let number = self.interval.number + 1;
        self.interval = Interval { number, ends_at: now + PROBE_INTERVAL, newcomers: 0 };

        self.probing.handle_interval();
        self.news.subscribers.expire(now);
        self.namesakes.expire(&self.context.peers, now);
        self.leaving.departures.expire(now);

        let timeout = self.probing.timeout(&self.context);
        self.observing.check_observer(&mut self.context, timeout);
        // Our successor keeps changing while peers return, too, and each change costs a message to every member.
        if !is_forming && !self.leaving.is_inquiring() {
            self.choose_observer(Observing::choose_observer);
        }
        for id in self.observing.take_due(&mut self.context, now) {
            self.probe(id, now);
        }

        for id in self.machines.take_due(&mut self.context, number, now) {
            self.test_machine(id, now);
        }

        let partner = self.repair.take_disagreement(&self.context);
        if let Some(partner) = partner
            && !is_forming
        {
            self.find_differences(partner, now);
        }
        for id in self.repair.take_unwatched(&self.context) {
            self.probing.ask_opinion(id);
        }

        self.search.handle_interval(&mut self.context, now);
        self.leaving.ask_about_departures(&mut self.context, number, now);
    }

    fn test_machine(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.peers().get(id) else { return };
        // One attempt can show that a machine is back, but it takes a whole probe to show that it's gone.
        if peer.is_unreachable() {
            self.test_port_of_unreachable(id, peer.connection());
        } else if !self.probing.is_running(id) {
            self.probing.start(&mut self.context, id, Purpose::Machine, now);
        }
    }

    /// Handles digests that differ in several peers.
    fn find_differences(&mut self, partner: NodeId, now: Instant) {
        for id in self.repair.take_alive(&self.context) {
            self.probe(id, now);
        }
        self.send(self.endpoints([&partner]), Body::DeadPeersRequest);
    }

    /// Runs after every input: replaces a lost observer, starts queued probes, and schedules the next round.
    fn finish(&mut self, now: Instant) {
        let observer = self.context.local.description.observer;
        if observer.is_some_and(|id| !self.peers().ring().contains(&id)) {
            self.choose_observer(Observing::choose_observer);
        }
        self.probing.flush(&mut self.context, now);

        let is_busy = !self.probing.is_idle() || self.news.has_copies();
        // Prompt replies shorten a stretched round again.
        let latest = now + self.probing.round_time(&self.context);
        let ends_at = self.round_ends_at.map_or(latest, |at| at.min(latest));
        self.round_ends_at = is_busy.then_some(ends_at);
    }

    /// Chooses an observer by this rule, and announces a new one.
    ///
    /// One copy of that news is enough: a subscriber that misses it either still gets the alert, or pings us itself.
    fn choose_observer(&mut self, rule: fn(&mut Observing, &mut Context) -> Choice) {
        match rule(&mut self.observing, &mut self.context) {
            Choice::Changed => self.news.send_description(&mut self.context),
            Choice::Unchanged => {}
        }
    }
}

/// What a probe leads to.
impl Detector {
    /// Probes a peer, unless a probe is already running.
    fn probe(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.peers().get(id) else { return };
        if self.probing.is_running(id) {
            return;
        }

        if peer.is_alive() {
            self.probing.start(&mut self.context, id, Purpose::Check, now);
        } else if peer.has_backlog(now) {
            search::ping_once(&mut self.context, &[id], Errand::Own, now);
        } else {
            self.probing.enqueue(id);
            self.probing.expect(id);
        }
    }

    /// Handles the result of [`Output::Connect`].
    pub(crate) fn handle_port(&mut self, id: NodeId, port: PortState, now: Instant) {
        self.probing.handle_port(id, port);

        if let Some(peer) = self.context.peers.get_mut(id)
            && let Some(liveness) = peer.handle_port(port)
        {
            let incarnation = peer.incarnation();
            self.declare(id, ProbeResult { liveness, incarnation }, now);
        }
        self.finish(now);
    }

    fn handle_verdict(&mut self, id: NodeId, verdict: Verdict, now: Instant) {
        let Verdict { mut result, is_news, departure, suspicion } = verdict;
        let Some(peer) = self.context.peers.get(id) else { return };
        if is_news {
            self.news.alerts.add(Alert { target: id, result });
        }

        let is_new_death = result.liveness.is_dead() && peer.result() != Some(result);
        if is_new_death {
            let confirmed =
                Output::Suspicion(peer.name.clone(), SuspicionEvent::Confirmed, suspicion.clone());
            self.context.outputs.push_back(confirmed);
        }

        // The membership hears of a departure first, so that the member is never down for another reason.
        if peer.has_left() && !peer.is_silent() {
            leaving::report_departure(&mut self.context, id);
        } else if let Some(departure) = departure.filter(|it| peer.accepts_departure(*it)) {
            self.leaving.depart(&mut self.context, id, departure, now);
            result.incarnation = result.incarnation.max(departure.incarnation);
            // Whoever needs our alert has missed the goodbye too.
            if is_news {
                self.news.departures.add((id, departure));
            }
        }

        self.declare(id, result, now);
        if is_new_death && let Some(peer) = self.context.peers.get_mut(id) {
            peer.set_suspicion(suspicion);
        }
    }

    /// Records the result for a peer that doesn't answer, and reports it if it's new.
    fn declare(&mut self, id: NodeId, result: ProbeResult, now: Instant) {
        let change =
            self.context.peers.update(id, |peer| peer.declare(result, now).then(|| peer.name.clone()));
        let Some(name) = change.flatten() else { return };

        debug!(node = %name, liveness = %result.liveness, "peer does not answer");
        self.context.report(name, result);
        if result.liveness == Liveness::Stopped {
            self.events.push_back((id, PeerEvent::Stopped));
        }
        self.forget_if_dead(id, now);
    }

    /// Carries out a recent request to forget a peer, unless the peer answers.
    fn forget_if_dead(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.context.peers.get_mut(id).filter(|peer| !peer.is_alive()) else { return };
        let requested_until = peer.interest.forget_until.take();
        if requested_until > Some(now) {
            self.context.outputs.push_back(Output::Forget(peer.name.clone()));
        }
    }
}

/// What other daemons' messages lead to.
impl Detector {
    /// Handles a message. Replies go to `from` even if the sender isn't a member, because member lists can differ.
    pub(crate) fn handle_message(&mut self, from: Endpoint, mut message: Message, now: Instant) {
        let sender = message.sender;
        let Some(body) = message.body.take() else { return };
        self.namesakes.handle_message(&self.context, from, &message, now);
        if sender == self.id() {
            // We have pinged ourselves. Other nodes can share the machine, but hardly the basename too.
            let local = self.context.local.name().clone();
            let basename = |name: &NodeName| name.as_str().strip_suffix(name.host()).map(str::to_owned);
            return self.report_misnamed(from, &local, |name| basename(name) == basename(&local));
        }

        // Nobody pings a daemon that has lost its name, so it can only find out from the replies to its own requests.
        if matches!(body, Body::Ping(_) | Body::MembersRequest(_))
            && let Some(holder) = self.namesakes.holder(sender, from.address)
        {
            self.send(vec![from], Body::NameTaken(holder));
        }

        // A paused daemon answers many pings together, so only the first ack of a probe counts.
        let is_answer = matches!(body, Body::Ack(_)) && self.probing.is_running(sender);
        if matches!(body, Body::Ack(_) | Body::Nack(_)) {
            self.context.handle_reply(from.transport, is_answer);
        }

        match body {
            Body::Ping(ping) => self.handle_ping(from, &message, ping, now),
            Body::Ack(ack) => match ack.ping.relay_to {
                // We pinged as a witness, so the ack belongs to whoever asked us.
                Some(requester) => self.send(vec![requester], Body::IndirectAck { ack, from }),
                None => self.handle_ack(ack, Path { from, witness: None }, now),
            },
            Body::IndirectAck { ack, from } => {
                self.handle_ack(ack, Path { from, witness: Some(sender) }, now);
            }
            Body::PingRequest(request) => self.handle_request(from, request),
            Body::Nack(nack) => self.handle_nack(sender, &nack, now),
            Body::Description(description) if description.node.has_left() => {
                self.handle_goodbye(description, now);
            }
            Body::Description(description) => self.handle_description(description, now),
            Body::Alerts(alerts) => self.handle_alerts(from, sender, alerts, now),
            // The restarted daemon lists us, so it will ping us at its own pace. Probing it now would only add to its
            // load.
            Body::Started(id) if self.peers().get(id).is_some_and(Peer::lists_us) => {}
            Body::Started(id) | Body::Unobserved(id) => self.probe(id, now),
            Body::Departures(departures) => self.handle_departures(departures, now),
            Body::NameTaken(holder) => self.namesakes.handle_report(&self.context, from, holder, now),
            Body::Found(ids) => self.handle_found(ids, now),
            Body::Unsubscribe => self.handle_unsubscribe(from, sender, now),
            Body::DeadPeersRequest => repair::send_dead_peers(&mut self.context, from),
            Body::DeadPeers(ids) => self.handle_dead_peers(ids, now),
            Body::Forget(id) => self.handle_forget(id, now),
            // These belong to the guard, discovery and the secret survey.
            Body::Guard(_)
            | Body::MembersRequest(_)
            | Body::Members(_)
            | Body::SecretsRequest
            | Body::Secrets(_) => return,
        }

        if let Some(ping) = message.ping {
            self.handle_ping(from, &message, ping, now);
        }
        self.handle_sender(from, &message, is_answer, now);
        self.finish(now);

        // Merge the ack and the ping only in a first contact. Later on, two datagrams are two chances to refute a
        // suspicion.
        if self.peers().get(sender).is_some_and(|peer| !peer.is_described()) {
            self.context.combine_last_messages();
        }
    }

    /// Pings a sender if we're missing its current description, or if it has a new address.
    fn handle_sender(&mut self, from: Endpoint, header: &Message, is_answer: bool, now: Instant) {
        let id = header.sender;
        let port = self.options().port;
        // An earlier incarnation gets its replies, but changes nothing.
        let Some(peer) = self.context.peers.get(id).filter(|peer| !peer.supersedes(header.incarnation))
        else {
            return;
        };

        self.received_at = now;
        self.probing.handle_member_message();
        if peer.route.has_moved(from) {
            self.context.outputs.push_back(Output::Heard(peer.name.clone(), from.address.ip()));
        }

        let is_candidate =
            self.context.peers.update(id, |peer| peer.route.handle_message(from, is_answer, port));
        let Some(peer) = self.context.peers.get(id) else { return };

        let is_current = peer.is_alive() && !header.revision.is_news_for(peer.revision());
        let is_elsewhere = peer.is_alive() && peer.route.address() != Some(from.address);
        let needs_ping = if peer.route.is_inbound(from, port) {
            false
        } else if is_current {
            // All is well, but the new address is worth a try.
            is_candidate == Some(true)
        } else {
            // The peer is evidently running, so it's worth one ping ahead of its probe's next round.
            let has_extra_ping = self.probing.get_mut(id).is_some_and(Probe::take_extra_ping);
            has_extra_ping || is_elsewhere
        };

        if needs_ping {
            self.context.ping(id, vec![from], now);
        }
        if !is_current {
            self.probe(id, now);
        }
    }

    fn handle_ping(&mut self, from: Endpoint, header: &Message, ping: Ping, now: Instant) {
        let peer = self.peers().get(header.sender);
        let is_superseded = peer.is_some_and(|peer| peer.supersedes(header.incarnation));
        let is_subscribed = peer.is_some() && !is_superseded;
        let is_alive = is_subscribed && peer.is_some_and(Peer::is_alive);

        // A ping subscribes its sender, unless it comes from a witness or from `doctor`.
        if ping.relay_to.is_none() && header.sender != NodeId::ANONYMOUS {
            if is_subscribed {
                self.context.peers.set_subscription(header.sender, Subscription::Active);
            }
            // Living members get our news anyway. Anyone else, such as a watcher, gets it until its lease runs out.
            if is_alive {
                self.observing.handle_ping(&self.context, header.sender);
            } else {
                self.news.subscribers.insert(from, now);
            }
        }
        if self.context.local.description.observer.is_none() {
            self.choose_observer(Observing::choose_first_observer);
        }

        let [digest, _] = self.context.digests();
        let description = self.context.local.description.clone();
        let refusal = is_superseded.then_some(Refusal::Superseded);
        self.send(vec![from], Body::Ack(Ack { ping, description, digest, is_subscribed, refusal }));
    }

    /// Handles an ack. This is the only way for a peer to become alive.
    fn handle_ack(&mut self, ack: Ack, path: Path, now: Instant) {
        let id = ack.description.id();
        let timeout = self.probing.timeout(&self.context);
        let Some(sent_at) = self.context.clock.sent_at(ack.ping.number, now) else { return };
        let Some(peer) = self.context.peers.get_mut(id) else {
            return self.report_misnamed(path.from, ack.description.node.name(), |_| true);
        };

        // Even an ack that a relayed one has overtaken shows that the direct path works.
        let is_direct = path.witness.is_none();
        if is_direct {
            peer.record_direct_path();
        }

        if peer.is_fresh(sent_at, timeout, now) {
            self.handle_fresh_ack(ack, path, sent_at, now);
        } else if is_direct && peer.is_dead() && now > sent_at + timeout {
            // The peer is running but behind, and a probe from every member would keep it there.
            peer.record_backlog(now);
            self.probing.cancel_unless_urgent(id);
        }
    }

    /// Reports the peers that we're probing at an address where a daemon with another name answers. It explains their
    /// silence, and changes no verdict.
    fn report_misnamed(&mut self, from: Endpoint, real: &NodeName, is_suspect: impl Fn(&NodeName) -> bool) {
        let Context { peers, outputs, .. } = &mut self.context;
        for peer in self.probing.ids().filter_map(|id| peers.get(id)) {
            let is_there = peer.route.hosts().contains(&from.address.ip());
            if is_there && !peer.is_described() && is_suspect(&peer.name) {
                outputs.push_back(Output::Misnamed(peer.name.clone(), real.clone()));
            }
        }
    }

    fn handle_fresh_ack(&mut self, ack: Ack, path: Path, sent_at: Instant, now: Instant) {
        let subscription = Subscription::of(&ack);
        let Ack { description, digest, .. } = ack;
        let id = description.id();
        let Some(peer) = self.context.peers.get_mut(id) else { return };
        let probe = self.probing.answered_probe(id, peer, sent_at);
        let is_direct = path.witness.is_none();

        // If an earlier incarnation answers a probe at the later one's address, the later one is gone. Either a clock
        // was set back, or the node's incarnations aren't ordered.
        let has_replaced = probe.is_some()
            && is_direct
            && !description.node.has_left()
            && peer.route.address() == Some(path.from.address);
        if peer.supersedes(description.node.incarnation()) && !has_replaced {
            return;
        }

        // If the address that we had may have stopped working, even a worse one replaces it.
        let is_in_doubt = !peer.is_alive()
            || description.revision.run != peer.revision().run
            || (is_direct && probe.is_some_and(Probe::is_suspicious));
        let further_addresses = path.follow(peer, is_in_doubt, self.context.options.port);
        let was_silent = peer.is_silent();
        let was_unreachable = peer.is_unreachable();

        let has_ended_probe = self.probing.handle_ack(&mut self.context, id, sent_at, now);
        if has_ended_probe {
            self.events.push_back((id, PeerEvent::Answered));
        }
        // Only a direct ping subscribes, so a relayed ack says nothing about subscriptions.
        if is_direct {
            self.follow_subscription(id, path.from, subscription, now);
        }
        self.context.ping(id, further_addresses, now);

        self.leaving.departures.handle_ack(id, sent_at);
        if was_silent {
            // While a partition heals, every daemon is trying its unreachable peers already. And in an overloaded
            // cluster, a message to every member does more harm than waiting for the repair.
            let is_healing = was_unreachable && self.leaving.is_inquiring();
            let is_overloaded = self.probing.is_stretched(&self.context);
            if !is_healing
                && !is_overloaded
                && search::is_ours_to_announce(&self.context, &description, sent_at)
            {
                self.news.found.add(id);
            }
            // It may have been on the other side of a partition, and have heard goodbyes there.
            self.leaving.begin_inquiry(id);
        }

        self.ping_other_networks(&description, now);
        self.describe(description);
        if let Some(peer) = self.context.peers.get_mut(id) {
            peer.record_ack(sent_at, path.witness);
        }

        if let Some(disputed) =
            self.repair.compare_digest(&self.context, self.observing.observed(), id, digest)
        {
            self.probe(disputed, now);
        }
        if was_unreachable {
            self.search.handle_return(&mut self.context, now);
        }
    }

    /// Takes in what a direct ack says about whether its sender lists us.
    fn follow_subscription(&mut self, id: NodeId, from: Endpoint, subscription: Subscription, now: Instant) {
        // It's about to be a living member, and those need no lease.
        self.news.subscribers.remove(from);

        // In a first contact, the peer may list us a moment after sending its ack, and its ping may overtake that ack.
        // The ack must not cancel the subscription that the ping has made.
        let Some(peer) = self.peers().get(id) else { return };
        if subscription != Subscription::Active && !peer.is_described() {
            return;
        }

        let has_forgotten_us = subscription == Subscription::None && peer.subscription != Subscription::None;
        self.context.peers.set_subscription(id, subscription);
        if has_forgotten_us {
            self.context.outputs.push_back(Output::Unlisted(id));
            // The others may have too, as after the goodbye of a daemon that had taken our name.
            for other in self.repair.take_further(&self.context, id) {
                self.probe(other, now);
            }
        }
    }

    fn handle_description(&mut self, description: Description, now: Instant) {
        if self.peers().get(description.id()).is_some_and(|peer| peer.accepts_news(&description)) {
            self.ping_other_networks(&description, now);
            self.describe(description);
        }
    }

    /// Pings a peer once at each of its other addresses, when it appears, returns or gets new ones. The acks show which
    /// of them lead to it from here. We may only have heard of it on a network that we aren't on.
    fn ping_other_networks(&mut self, description: &Description, now: Instant) {
        let id = description.id();
        let Some(peer) = self.context.peers.get_mut(id) else { return };

        let is_known = peer.is_alive() && peer.revision().run == description.revision.run;
        let others = peer.route.take_other_networks(&description.node, is_known);
        self.context.ping(id, others, now);
    }

    /// Takes in a living peer's description, and tells our subscribers if they may have to subscribe to it again.
    fn describe(&mut self, description: Description) {
        let id = description.id();
        let Some(peer) = self.context.peers.get(id) else { return };

        self.interval.newcomers += usize::from(!peer.is_described());
        let has_restarted = peer.is_described() && peer.revision().run != description.revision.run;
        let was_observer = peer.observer() == Some(self.id());
        let is_observer = description.observer == Some(self.id());

        if !peer.has_later_description(description.revision) {
            let name = peer.name.clone();
            self.events.push_back((id, PeerEvent::Described { is_guarded: description.is_guarded }));
            if let Some(Some(observation)) = self.context.peers.update(id, |peer| peer.describe(description))
            {
                self.context.outputs.push_back(Output::Observed(name, observation));
            }
        }
        if has_restarted {
            self.context.peers.forget_observer(id);
        }
        if was_observer && !is_observer {
            self.observing.begin_handover(id);
        }

        // A restarted daemon has forgotten its subscribers, and its observer is the first to notice. Tell them, so that
        // they subscribe again.
        if was_observer && has_restarted {
            self.news.send(&mut self.context, Body::Started(id));
        } else if is_observer && !was_observer {
            self.send(self.subscribers().collect(), Body::Started(id));
        }
    }

    /// Acts as a witness: replies at once with our own opinion, and pings the targets on the sender's behalf.
    fn handle_request(&mut self, from: Endpoint, request: PingRequest) {
        let PingRequest { number, targets, transport } = request;
        let mut opinions = Vec::new();
        let mut addresses = Vec::new();
        for Target { id, address } in targets {
            let peer = self.peers().get(id);
            opinions.push(Opinion {
                target: id,
                result: peer.and_then(Peer::result),
                departure: self.leaving.departure(&self.context, id),
            });

            let may_answer =
                peer.is_some_and(Peer::is_alive) && !self.probing.get(id).is_some_and(Probe::verifies_alert);
            if may_answer || address.is_some() {
                addresses.extend(peer.and_then(|peer| peer.route.address()).into_iter().chain(address));
            }
        }
        addresses.dedup();

        self.send(vec![from], Body::Nack(Nack { number, opinions }));
        let to = addresses.into_iter().map(|address| Endpoint { address, transport });
        self.send(to.collect(), Body::Ping(Ping { number, relay_to: Some(from) }));
    }

    /// Handles a witness's reply, which shows that our own network works and may carry its verdict on the targets.
    fn handle_nack(&mut self, witness: NodeId, nack: &Nack, now: Instant) {
        let Some(sent_at) = self.context.clock.sent_at(nack.number, now) else { return };
        self.handle_witnessed_departures(witness, &nack.opinions, sent_at, now);
        for id in self.probing.handle_nack(&self.context, witness, &nack.opinions, sent_at, now) {
            self.probe(id, now);
        }
    }

    fn handle_alerts(&mut self, from: Endpoint, sender: NodeId, alerts: Vec<Alert>, now: Instant) {
        let peer = self.peers().get(sender);
        let sender = peer.map_or_else(|| from.address.to_string(), |peer| peer.name.to_string());
        for alert in alerts {
            self.probing.handle_alert(&mut self.context, &sender, alert, now);
        }
    }

    /// Handles a node's own goodbye.
    fn handle_goodbye(&mut self, description: Description, now: Instant) {
        let id = description.id();
        let peer = self.peers().get(id);
        // A daemon that has just restarted may not know its node's incarnation yet.
        let incarnation = description.node.incarnation().or_else(|| peer?.incarnation());
        let is_current = peer.is_some_and(|peer| peer.accepts_news(&description));

        // Another channel, such as gossip, may have removed the peer already. We can still be a witness.
        self.leaving.departures.insert(id, Departure { incarnation }, now);
        if is_current {
            self.describe(description);
        } else {
            self.handle_departure(id, Departure { incarnation }, now);
        }
    }

    /// Handles the departures in a witness's reply to a request that we sent at this time.
    fn handle_witnessed_departures(
        &mut self,
        witness: NodeId,
        opinions: &[Opinion],
        sent_at: Instant,
        now: Instant,
    ) {
        // After a partition, our whole side is asking already. Otherwise, the others may be minutes from finding out.
        let tells_others = !self.leaving.is_inquiring();

        for &Opinion { target, departure, .. } in opinions {
            let (Some(departure), Some(peer)) = (departure, self.context.peers.get(target)) else { continue };
            // If the peer has answered since we asked, the witness's news is out of date.
            if peer.answered_at() >= Some(sent_at) {
                continue;
            }

            if peer.is_silent() && peer.accepts_departure(departure) {
                // Where we have missed one goodbye, there may be more.
                self.leaving.begin_inquiry(witness);
                if tells_others {
                    self.news.departures.add((target, departure));
                }
            }
            self.handle_departure(target, departure, now);
        }
    }

    /// Handles the departures that another daemon has only just learned of.
    fn handle_departures(&mut self, departures: Vec<(NodeId, Departure)>, now: Instant) {
        for (id, departure) in departures {
            self.news.departures.cancel_unsent((id, departure));
            self.handle_departure(id, departure, now);
        }
    }

    /// Applies a departure to a silent peer at once, and to any other only if it fails a probe.
    fn handle_departure(&mut self, id: NodeId, departure: Departure, now: Instant) {
        let Some(peer) = self.peers().get(id).filter(|peer| peer.accepts_departure(departure)) else {
            return;
        };
        if peer.is_silent() {
            return self.leaving.depart(&mut self.context, id, departure, now);
        }

        self.probe(id, now);
        if let Some(probe) = self.probing.get_mut(id) {
            probe.departure = Some(departure);
        }
    }

    /// Handles the peers that another daemon's search has found.
    fn handle_found(&mut self, mut ids: Vec<NodeId>, now: Instant) {
        for id in &ids {
            self.news.found.cancel_unsent(*id);
        }
        ids.retain(|id| !self.probing.is_running(*id));
        search::handle_found(&mut self.context, ids, now);
    }

    /// Repeats a ping that a silent peer couldn't read, because its daemon has restarted. Our next turn in the search
    /// may be minutes away.
    pub(crate) fn handle_reset(&mut self, at: Endpoint, now: Instant) {
        // A running probe pings again by itself.
        if let Some(id) = search::silent_peer_at(&self.context, at)
            && !self.probing.is_running(id)
        {
            let errand = search::errand(&self.context);
            search::ping_once(&mut self.context, &[id], errand, now);
        }
    }

    fn handle_unsubscribe(&mut self, from: Endpoint, sender: NodeId, now: Instant) {
        self.news.subscribers.remove(from);
        // The sender has dropped us on purpose, so we don't rejoin at once. It would only drop us again.
        self.context.peers.set_subscription(sender, Subscription::None);
        // By removing us, the sender has also dropped our subscription. A ping renews it.
        self.probe(sender, now);
    }

    /// Probes the peers that we think are alive, but another daemon thinks are dead.
    fn handle_dead_peers(&mut self, dead: Vec<NodeId>, now: Instant) {
        let probed = self.probing.ids().filter(|id| !self.observing.observed().contains(id));
        for id in repair::disputed(&self.context, dead, probed) {
            self.probe(id, now);
        }
    }

    /// The sender may have noticed the death a moment before us, or be on the wrong side of a partition. So we keep the
    /// request for as long as the observer's probe can take, and only carry it out if we find the peer dead too.
    fn handle_forget(&mut self, id: NodeId, now: Instant) {
        let until = now + self.options().timeout + GRACE_PERIOD;
        if let Some(peer) = self.context.peers.get_mut(id) {
            peer.interest.forget_until = Some(until);
            self.forget_if_dead(id, now);
        }
    }
}

impl Path {
    /// Updates a peer's address from the path of its ack. Returns further addresses that are worth a ping.
    fn follow(self, peer: &mut Peer, is_in_doubt: bool, first_port: u16) -> Vec<Endpoint> {
        let is_relayed = self.witness.is_some();
        let mut further = Vec::new();

        // A witness may reach the peer on a network that we aren't on, so its address has to be better than ours.
        let keeps_address =
            is_relayed && !is_in_doubt && peer.route.is_no_better(self.from.address, first_port);
        if !keeps_address {
            let better = peer.route.handle_answer(self.from, is_in_doubt, first_port);
            further.extend(better.into_iter().map(Endpoint::udp));
        }

        // The peer may not know our address either, so contact it directly.
        if is_relayed && !peer.is_alive() {
            further.push(self.from);
        }
        further
    }
}

#[cfg(test)]
mod tests;
