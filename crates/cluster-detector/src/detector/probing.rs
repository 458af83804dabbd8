//! Runs the probes: starts them, sends their rounds, gathers their evidence, and returns their verdicts.
//!
//! [`probe`] weighs one probe's evidence, and [`round`] decides what it sends. This file carries that out for all running
//! probes, within the [`budget`]. The [crate documentation](crate#terms) defines probes, rounds, witnesses and alerts.
//!
//! A slow peer whose TCP port answers is pinged less, or a throttled cluster would never catch up. Its kernel answers
//! on that port at no cost to the daemon. For the same reason, we only search other ports early on a machine that nodes
//! share. Fewer substitute observers, or a queue for handshakes, would gain nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_core::{PortState, Suspicion};

use self::{
    budget::Budget,
    round::{Round, RoundKind, Situation, TcpPings},
};
pub(super) use self::{
    budget::Priority,
    probe::{Probe, Purpose},
};
use super::context::Context;
use crate::{
    datagram::PeerAddress,
    message::{Alert, Departure, NodeId, Opinion, ProbeResult, Target},
    output::{Output, SuspicionEvent},
    peer::Peer,
    peers::{WITNESSES, around},
    timing::ROUNDS,
};

mod budget;
mod probe;
mod round;

/// How many more peers are probed along with a suspect. The search grows by this factor, so that even a mass failure
/// takes only a few steps.
const WIDENING: usize = 4;
/// Maximum number of ports tested per interval to verify other daemons' results. Each test ties up a socket, and
/// hundreds of machines can fail at once.
const VERIFIED_PORTS_MAX: u32 = 32;
/// How many of a slow peer's successors in the ring probe it at the full pace. They take over if its observer fails too.
const SUCCESSORS: usize = 3;
/// How many of the other daemons do so at any time, on average, even if they all have a probe running.
const BYSTANDERS: usize = 4;
/// For how many grace periods our own overload can put off a verdict. A lasting flood must not hide a frozen peer.
const OVERLOAD_GRACE_PERIODS_MAX: u32 = 4;

#[derive(Debug)]
pub(super) struct Probing {
    probes: BTreeMap<NodeId, Probe>,
    budget: Budget,
    /// Indirect pings that the current input has requested.
    requests: Vec<Target>,
    /// The witness that replied most recently.
    last_witness: Option<NodeId>,
    /// Number of ports that were tested in this interval to verify alerts.
    verified_ports: u32,
    /// Number of rounds since we last heard from any member.
    silent_rounds: u32,
    /// When a peer last answered for the first time.
    newcomer_at: Instant,
}

/// The outcome of a probe that has got no ack.
#[derive(Debug)]
pub(super) struct ProbeOutcome {
    pub(super) result: ProbeResult,
    /// Whether our subscribers need an alert.
    pub(super) is_news: bool,
    /// A departure that we have heard of during the probe.
    pub(super) departure: Option<Departure>,
    pub(super) suspicion: Suspicion,
}

impl Probing {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            probes: BTreeMap::new(),
            budget: Budget::default(),
            requests: Vec::new(),
            last_witness: None,
            verified_ports: 0,
            silent_rounds: 0,
            newcomer_at: now,
        }
    }

    /// Returns a peer's running probe.
    pub(super) fn get(&self, id: NodeId) -> Option<&Probe> {
        self.probes.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: NodeId) -> Option<&mut Probe> {
        self.probes.get_mut(&id)
    }

    pub(super) fn is_running(&self, id: NodeId) -> bool {
        self.probes.contains_key(&id)
    }

    /// Returns the peers with a running probe.
    pub(super) fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.probes.keys().copied()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.probes.is_empty()
    }

    /// Returns how long a round lasts at the moment.
    pub(super) fn round_time(&self, context: &Context) -> Duration {
        self.budget.round_time(context.options.round_time())
    }

    /// Whether replies are so late that rounds last longer than usual.
    pub(super) fn is_stretched(&self, context: &Context) -> bool {
        self.round_time(context) > context.options.round_time()
    }

    /// Returns the timeout, stretched as the rounds are.
    pub(super) fn timeout(&self, context: &Context) -> Duration {
        self.round_time(context) * ROUNDS
    }

    /// Returns how long any request may take to be answered, judging by the recent round trips.
    pub(super) fn retry_time(&self, context: &Context) -> Duration {
        self.budget.retry_time(context.options.timeout)
    }

    /// Starts a probe, which replaces a running one.
    pub(super) fn start(&mut self, context: &mut Context, id: NodeId, purpose: Purpose, now: Instant) {
        self.insert(context, id, Probe::new(purpose, now), now);
    }

    fn insert(&mut self, context: &mut Context, id: NodeId, probe: Probe, now: Instant) {
        self.budget.remove(id);
        self.probes.insert(id, probe);
        self.begin_round(context, id, 0, now);
    }

    /// Queues a probe of a peer that isn't alive, until the budget has room for it.
    pub(super) fn enqueue(&mut self, id: NodeId) {
        self.budget.enqueue(id);
    }

    /// Moves a queued probe ahead, because we expect its peer to answer.
    pub(super) fn expect(&mut self, id: NodeId) {
        self.budget.expect(id);
    }

    /// Replaces a running probe with a queued one.
    pub(super) fn start_over(&mut self, id: NodeId) {
        self.probes.remove(&id);
        self.budget.enqueue(id);
    }

    /// Drops a peer's probe, whether it's running or queued.
    pub(super) fn cancel(&mut self, id: NodeId) {
        self.probes.remove(&id);
        self.budget.remove(id);
    }

    /// The same, except that an urgent probe goes on, because somebody is waiting for its result.
    pub(super) fn cancel_unless_urgent(&mut self, id: NodeId) {
        self.budget.remove(id);
        if self.get(id).is_some_and(|probe| probe.priority() != Priority::Urgent) {
            self.probes.remove(&id);
        }
    }

    /// Adds a question about a peer to the next request to a witness.
    pub(super) fn ask_opinion(&mut self, id: NodeId) {
        self.requests.push(Target { id, address: None });
    }

    /// Handles any message from a member, which shows that we aren't cut off.
    pub(super) fn handle_member_message(&mut self) {
        self.silent_rounds = 0;
    }

    /// Handles a peer's fresh ack to the ping from `sent_at`. Returns whether that has ended a probe.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        id: NodeId,
        sent_at: Instant,
        now: Instant,
    ) -> bool {
        let Some(peer) = context.peers.get_mut(id) else { return false };
        self.budget.remove(id);
        if !peer.is_described() {
            self.newcomer_at = now;
        }

        if self.answered_probe(id, peer, sent_at).is_none() {
            return false;
        }
        let Some(probe) = self.probes.remove(&id) else { return false };

        let round_trip = now.saturating_duration_since(sent_at);
        peer.add_round_trip(round_trip, context.options.timeout);
        self.budget.add_round_trip(round_trip);
        self.budget.refund();

        let was_suspect = peer.refute();
        if was_suspect {
            let refuted = Output::Suspicion(peer.name.clone(), SuspicionEvent::Refuted, probe.suspicion);
            context.outputs.push_back(refuted);
        }
        true
    }

    /// Returns the probe that a fresh ack to the ping from `sent_at` would end. An ack to a ping from before the probe
    /// doesn't clear a suspect.
    pub(super) fn answered_probe(&self, id: NodeId, peer: &Peer, sent_at: Instant) -> Option<&Probe> {
        self.get(id).filter(|probe| probe.began <= sent_at || !peer.is_alive())
    }

    /// Handles a witness's reply to our request from `sent_at`, which shows that our own network works.
    ///
    /// Returns the peers that need a probe, because the reply shows that we've missed an alert about them.
    pub(super) fn handle_nack(
        &mut self,
        context: &Context,
        witness: NodeId,
        opinions: &[Opinion],
        sent_at: Instant,
        now: Instant,
    ) -> Vec<NodeId> {
        let round_trip = now.saturating_duration_since(sent_at);
        let rounds = round_trip.as_micros() / self.round_time(context).as_micros().max(1);
        let rounds = u32::try_from(rounds).unwrap_or(u32::MAX);
        self.budget.add_round_trip(round_trip);
        self.last_witness = Some(witness);

        let mut missed = Vec::new();
        for &Opinion { target, result, .. } in opinions {
            let peer = context.peers.get(target);
            let news = result.filter(|result| peer.is_some_and(|peer| peer.accepts_result(*result, now)));

            if let Some(probe) = self.probes.get_mut(&target)
                && let Some(witness) = context.peers.get(witness)
                && probe.began <= sent_at
            {
                probe.handle_nack(sent_at, rounds);
                probe.add_witness(&witness.name, result.map(|it| it.liveness));
                if let Some(result) = news {
                    probe.handle_opinion(result);
                }
            } else if news.is_some() && context.peers.unwatched().contains(&target) {
                // We had only asked for the witness's opinion, with `ask_opinion`, and it knows of a death that we
                // missed.
                missed.push(target);
            }
        }
        missed
    }

    /// Verifies an alert with a probe of our own, instead of taking the sender's word for it.
    pub(super) fn handle_alert(&mut self, context: &mut Context, sender: &str, alert: Alert, now: Instant) {
        let Alert { target, result } = alert;
        let Some(peer) = context.peers.get(target).filter(|peer| peer.accepts_result(result, now)) else {
            return;
        };

        // Add the alert to a running probe, which keeps the evidence that it has gathered. A probe that only tests the
        // peer's machine has none, so a new probe replaces it.
        if let Some(probe) = self.probes.get_mut(&target).filter(|probe| probe.purpose != Purpose::Machine) {
            return probe.handle_alert(sender, result);
        }

        let purpose = if peer.is_alive() { Purpose::Check } else { Purpose::Contact(Priority::Expected) };
        let mut probe = Probe::new(purpose, now);
        probe.handle_alert(sender, result);
        self.insert(context, target, probe, now);
    }

    pub(super) fn handle_port(&mut self, id: NodeId, port: PortState) {
        let Some(probe) = self.probes.get_mut(&id) else { return };
        probe.handle_port(port);

        // The machine has answered, which is all that this probe wanted to know.
        if probe.purpose == Purpose::Machine && probe.has_reached_machine() {
            self.probes.remove(&id);
            self.budget.refund();
        }
    }

    /// Handles the loss of our queued datagrams. The acks may have been among them, so slow peers get new attempts.
    pub(super) fn handle_discard(&mut self, context: &Context) {
        let rounds_max = context.options.grace_rounds().saturating_mul(OVERLOAD_GRACE_PERIODS_MAX);
        for probe in self.probes.values_mut().filter(|probe| probe.round < rounds_max) {
            probe.attempts = 0;
        }
    }

    pub(super) fn handle_interval(&mut self) {
        self.verified_ports = 0;
    }

    /// Ends the current round. Returns the running probes, in the order in which to [`advance`](Self::advance) them.
    pub(super) fn end_round(&mut self) -> Vec<NodeId> {
        self.silent_rounds = self.silent_rounds.saturating_add(1);
        self.budget.begin_round();

        // The most urgent probes get the budget first, and among equals, those that have had the fewest rounds.
        let mut order = Vec::from_iter(self.probes.iter().map(|(id, it)| (it.priority(), it.round, *id)));
        order.sort_unstable();
        order.into_iter().map(|(.., id)| id).collect()
    }

    /// Ends a probe with its verdict, or takes it to its next round.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        id: NodeId,
        now: Instant,
    ) -> Option<ProbeOutcome> {
        let probe = self.probes.get_mut(&id)?;
        let peer = context.peers.get(id)?;
        probe.expire_port();

        let usual = context.options.round_time();
        let grace_rounds = context.options.grace_rounds();
        if let Some(result) = probe.result(peer, grace_rounds, self.silent_rounds >= grace_rounds) {
            return self.end(context, id, result, now);
        }

        // A distant peer's ack isn't late yet.
        if probe.round == 0 && !probe.is_reported() && now <= probe.began + usual + peer.round_trip() {
            return None;
        }

        let next = probe.round.saturating_add(1);
        let widens = probe.take_widening();
        if widens {
            self.widen(context, id, now);
        }
        self.begin_round(context, id, next, now);
        None
    }

    fn end(
        &mut self,
        context: &mut Context,
        id: NodeId,
        result: ProbeResult,
        now: Instant,
    ) -> Option<ProbeOutcome> {
        let probe = self.probes.remove(&id)?;
        let peer = context.peers.get_mut(id)?;
        if probe.is_port_open() {
            // A dead peer probably has our pings in its receive buffer, and another probe would only add to them.
            peer.record_backlog(now);
        }
        if probe.has_reached_machine() && !peer.is_alive() {
            // The machine is up, so its daemon may be listening on another port.
            peer.route.begin_port_search();
        }

        // Without witnesses, the fault could be ours. A result that we only verified isn't passed on, unless we're the
        // peer's observer, whose alert its subscribers rely on.
        let is_ours_to_report = !probe.is_reported() || peer.observer() == Some(context.local.id);
        let is_news = peer.is_alive() && probe.is_witnessed() && is_ours_to_report;
        Some(ProbeOutcome { result, is_news, departure: probe.departure, suspicion: probe.suspicion })
    }

    /// Probes the peers whose observers are suspects, since nobody would report their death. If we hear from no daemon
    /// at all, that means every peer.
    fn widen(&mut self, context: &mut Context, suspect: NodeId, now: Instant) {
        let is_silent = self.silent_rounds >= ROUNDS;
        let mut further = BTreeSet::new();
        // Walk the ring backwards, because each peer is observed by its successor.
        for id in around(context.peers.alive(), suspect).rev().filter(|id| !self.is_running(*id)) {
            let observer = context.peers.get(id).and_then(Peer::observer);
            let is_in_doubt = |it| further.contains(&it) || self.is_running(it);
            if is_silent || observer.is_some_and(is_in_doubt) {
                further.insert(id);
            }
            if !is_silent && further.len() >= WIDENING {
                break;
            }
        }
        for id in further {
            self.start(context, id, Purpose::Check, now);
        }
    }

    /// Begins a probe's next round, if the budget allows its pings.
    fn begin_round(&mut self, context: &mut Context, id: NodeId, round: u32, now: Instant) {
        let timeout = context.options.timeout;
        let situation = Situation {
            shares_machine: round > 0 && context.shares_machine(id),
            grace_rounds: context.options.grace_rounds(),
            defers: self.get(id).is_some_and(Probe::is_slow) && !self.has_turn(context, id),
        };
        let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), context.peers.get_mut(id)) else { return };
        if round == 0 && peer.arrival().is_some_and(|arrival| arrival.pings_first) {
            // If its ping doesn't come, ours goes out with the usual retry.
            return;
        }
        let plan = Round::plan(probe, round, peer, situation);

        // While other new peers' first acks keep arriving, this peer's is probably queued behind them, and another ping
        // would only add to the load. The clamp keeps a steady stream of newcomers from delaying that ping forever.
        let progress_at = self.newcomer_at.clamp(probe.sent_at, probe.sent_at + 2 * timeout);
        let is_early = now < progress_at + self.budget.retry_time(timeout);
        if let Some(plan) = plan {
            // Either way, the probe stays in its current round and tries again at the next one.
            if plan.can_wait && is_early {
                return;
            }
            if !self.budget.spend(probe.priority()) {
                return;
            }
        }

        probe.round = round;
        if probe.is_suspicious() {
            let is_new_suspect = peer.suspect();
            if is_new_suspect {
                let raised =
                    Output::Suspicion(peer.name.clone(), SuspicionEvent::Raised, probe.suspicion.clone());
                context.outputs.push_back(raised);
            }
        }
        if let Some(plan) = plan {
            self.send_round(context, id, plan, now);
        }
    }

    /// Decides whether we may ping a slow peer this time.
    ///
    /// Many daemons can have a reason to probe the same peer, and the slower it is, the more of their probes overlap. So
    /// those that nobody relies on for a verdict take turns, at random.
    fn has_turn(&self, context: &mut Context, id: NodeId) -> bool {
        let Context { local, peers, random, .. } = context;
        // If the peer doesn't list us, we can't tell who else is probing it.
        let is_observer = peers.get(id).is_some_and(|peer| peer.observer() == Some(local.id));
        if is_observer || !peers.ring().contains(&id) {
            return true;
        }

        // Our other suspects may be frozen too, so we can't rely on them to probe this peer.
        let is_suspect = |other: &NodeId| self.get(*other).is_some_and(Probe::is_suspicious);
        let others = Vec::from_iter(around(peers.ring(), id).filter(|other| !is_suspect(other)));

        let distance = |other: NodeId| other.0.wrapping_sub(id.0);
        let is_successor = others.get(SUCCESSORS - 1).is_none_or(|last| distance(local.id) < distance(*last));
        is_successor || random.usize(..=others.len()) < BYSTANDERS
    }

    fn send_round(&mut self, context: &mut Context, id: NodeId, round: Round, now: Instant) {
        let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), context.peers.get(id)) else { return };
        let mut destinations = peer.route.destinations(context.options.port, round.search);
        let Some(&address) = destinations.first() else { return };
        match round.kind {
            RoundKind::Direct | RoundKind::Indirect => {}
            RoundKind::SearchOnly => _ = destinations.remove(0),
            RoundKind::PortOnly => destinations.clear(),
        }

        probe.suspicion.pings += u32::from(round.kind != RoundKind::PortOnly);
        probe.attempts += u32::from(round.kind == RoundKind::Indirect);
        probe.sent_at = now;

        if round.tests_port && (!probe.is_reported() || self.verified_ports < VERIFIED_PORTS_MAX) {
            self.verified_ports += u32::from(probe.is_reported());
            probe.suspicion.port_tests += 1;
            context.outputs.push_back(Output::Connect(id, address));
        }

        // Where UDP is failing, also use TCP if the peer has a chance of answering.
        let mut tcp = round.tcp;
        if context.needs_tcp(peer) && (peer.was_answering() || probe.has_reached_machine()) {
            tcp = tcp.max(TcpPings::First);
        }
        let by_tcp = Vec::from_iter(tcp.select(&destinations).iter().copied().map(PeerAddress::tcp));

        let asks_witnesses = round.kind == RoundKind::Indirect;
        if asks_witnesses && context.peers.alive().iter().any(|other| *other != id) {
            // Without an address, a witness only pings a peer that is answering it.
            let address = (peer.was_answering() && !probe.verifies_alert()).then_some(address);
            self.requests.push(Target { id, address });
        } else if asks_witnesses && !matches!(probe.purpose, Purpose::Contact(_)) {
            // In a cluster of two, further direct pings replace the witnesses. There is nobody to send a nack, so we
            // count one ourselves.
            destinations.extend([address; WITNESSES]);
            probe.handle_nack(now, 0);
        }

        context.ping(id, destinations.into_iter().map(PeerAddress::udp).chain(by_tcp).collect(), now);
    }

    /// Runs after every input: starts the queued probes that the budget has room for, and asks the witnesses.
    pub(super) fn flush(&mut self, context: &mut Context, now: Instant) {
        // Rounds only run while there are probes, so nothing else would refill the budget.
        if self.is_idle() {
            self.budget.begin_round();
        }

        while let Some((id, priority)) = self.budget.dequeue(context.local.id, self.probes.len()) {
            self.start(context, id, Purpose::Contact(priority), now);
        }
        self.send_requests(context, now);
    }

    /// Sends the requests for indirect pings. They share witnesses and datagrams, because many nodes can die together.
    fn send_requests(&mut self, context: &mut Context, now: Instant) {
        if self.requests.is_empty() {
            return;
        }

        let is_suspect = |id: &NodeId| self.get(*id).is_some_and(Probe::is_suspicious);
        let candidates = context.peers.witnesses(is_suspect, &mut context.random);
        let mut requests: BTreeMap<NodeId, Vec<Target>> = BTreeMap::new();
        for target in std::mem::take(&mut self.requests) {
            for witness in self.choose_witnesses(context, target.id, &candidates) {
                requests.entry(witness).or_default().push(target);
            }
        }

        for (witness, targets) in requests {
            context.ask_witness(witness, &targets, now);
        }
    }

    fn choose_witnesses(&mut self, context: &Context, target: NodeId, candidates: &[NodeId]) -> Vec<NodeId> {
        // A witness that has reached the peer before comes first. In a partial partition, few others can.
        let mut witnesses = Vec::from_iter(context.peers.get(target).and_then(Peer::witness));
        witnesses.extend(candidates);
        witnesses.retain(|id| *id != target && context.peers.alive().contains(id));
        witnesses.dedup();

        // A request without a probe only asks for an opinion.
        let Some(probe) = self.probes.get_mut(&target) else {
            witnesses.truncate(1);
            return witnesses;
        };
        witnesses.truncate(WITNESSES);

        // Most of the random witnesses may be dead too.
        if probe.misses_nacks()
            && let Some(id) = self.last_witness
            && id != target
            && !witnesses.contains(&id)
        {
            witnesses.push(id);
        }
        probe.requested += 1;
        witnesses
    }
}
