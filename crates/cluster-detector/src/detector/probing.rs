//! Starts probes, runs their rounds, and reports their results.
//!
//! [`Round::plan`] decides what each round sends and what the verdict is. This file carries that out for all running probes,
//! within the [budget](crate::budget). The [crate documentation](crate#terms) defines probes, rounds, witnesses and
//! alerts.

use std::{collections::BTreeSet, time::Instant};

use cluster_core::{NodeName, Observation};
use tracing::debug;

use super::Detector;
use crate::{
    budget::Priority,
    datagram::Endpoint,
    message::{Alert, NodeId, ProbeResult, Target},
    output::{Output, SuspicionEvent},
    peer::{BACKLOG_TIME, GRACE_PERIOD},
    peers::{WITNESSES, around},
    probe::{DIRECT_ROUNDS, Probe, Purpose, ROUNDS},
    round::{Round, RoundKind, TcpPings},
};

/// How many more peers are probed along with a suspect. The search grows by this factor, so that even a mass failure
/// takes only a few steps.
const WIDENING: usize = 4;
/// Maximum number of ports tested per interval to verify other daemons' results. Each test ties up a socket, and
/// hundreds of machines can fail at once.
const VERIFIED_PORTS_MAX: u32 = 32;

impl Detector {
    /// Probes a peer, unless a probe is already running. A peer that isn't alive has to wait for the budget.
    pub(super) fn probe(&mut self, id: NodeId, now: Instant) {
        if self.probes.contains_key(&id) {
            return;
        }

        match self.peers.get(id) {
            Some(peer) if peer.is_alive() => self.start_probe(id, Probe::new(Purpose::Check, now), now),
            Some(peer) if peer.has_backlog(now) => self.ping_once(&[id], false, now),
            Some(_) => {
                self.budget.enqueue(id);
                self.budget.expect(id);
            }
            None => {}
        }
    }

    /// Probes a peer right away. A dead peer's probe starts over, because it may be about to end.
    pub(crate) fn probe_again(&mut self, id: NodeId, now: Instant) {
        if self.peers.dead().contains(&id) {
            self.start_probe(id, Probe::new(Purpose::Contact(Priority::Urgent), now), now);
        }
        self.probe(id, now);
        self.finish(now);
    }

    /// Whether a peer's machine has answered the current probe.
    pub(crate) fn has_reached_machine(&self, id: NodeId) -> bool {
        self.probes.get(&id).is_some_and(Probe::has_reached_machine)
    }

    pub(super) fn start_probe(&mut self, id: NodeId, probe: Probe, now: Instant) {
        self.budget.remove(id);
        self.probes.insert(id, probe);
        self.begin_round(id, 0, now);
    }

    /// Ends the current round of all probes, and starts the next one.
    pub(super) fn run_round(&mut self, now: Instant) {
        // The usual length of a round, and the number of rounds after which a suspect's grace period is over.
        let usual = self.options.timeout / ROUNDS;
        let grace_rounds = GRACE_PERIOD.as_micros() / usual.as_micros().max(1);
        let grace_rounds = ROUNDS.saturating_add(u32::try_from(grace_rounds).unwrap_or(u32::MAX));

        self.silent_rounds = self.silent_rounds.saturating_add(1);
        self.budget.begin_round();

        // The most urgent probes get the budget first, and among equals, those that have had the fewest rounds.
        let mut order = Vec::from_iter(self.probes.iter().map(|(id, it)| (it.priority(), it.round, *id)));
        order.sort_unstable();
        for (_, round, id) in order {
            let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), self.peers.get(id)) else { continue };
            probe.expire_port();

            if let Some(result) = probe.result(peer, grace_rounds, self.silent_rounds >= grace_rounds) {
                self.end_probe(id, result, now);
                continue;
            }
            // A distant peer's ack isn't late yet.
            if round == 0 && !probe.is_reported() && now <= probe.began + usual + peer.round_trip {
                continue;
            }

            // A distant peer has already used up the direct rounds by that wait, so skip the rest of them.
            let next =
                if round == 0 && peer.round_trip > usual { DIRECT_ROUNDS } else { round.saturating_add(1) };

            if probe.take_widening() {
                self.widen(id, now);
            }
            self.begin_round(id, next, now);
        }
        self.send_broadcasts();
    }

    fn end_probe(&mut self, id: NodeId, mut result: ProbeResult, now: Instant) {
        let (Some(probe), Some(peer)) = (self.probes.remove(&id), self.peers.get_mut(id)) else { return };
        if peer.is_dead() && probe.is_port_open() {
            // Our pings are probably waiting in its receive buffer, and another probe would only add to them.
            peer.backlog_until = Some(now + BACKLOG_TIME);
        }
        if probe.has_reached_machine() && !peer.is_alive() {
            // The machine is up, so its daemon may be listening on another port.
            peer.route.begin_port_search();
        }

        // Without witnesses, the fault could be ours. A result that we only verified isn't passed on, unless we're the
        // peer's observer, whose alert its subscribers rely on.
        let is_ours_to_report = !probe.is_reported() || peer.observer == Some(self.id);
        let sends_alert = peer.is_alive() && probe.is_witnessed() && is_ours_to_report;
        if sends_alert {
            self.broadcasts.alerts.add(Alert { target: id, result });
        }

        let was_silent = peer.is_silent();
        if result.liveness.is_dead() && peer.result() != Some(result) {
            let name = peer.name.clone();
            let suspicion = probe.suspicion.clone();
            self.outputs.push_back(Output::Suspicion(name, SuspicionEvent::Confirmed, suspicion));
            peer.suspicion = Some(Box::new(probe.suspicion));
        }

        // The membership hears of a departure first, so that the member is never down for another reason.
        if peer.has_left && !was_silent {
            self.report_departure(id);
        } else if let Some(departure) = probe.departure.filter(|it| peer.accepts_departure(*it)) {
            self.depart(id, departure, now);
            result.incarnation = result.incarnation.max(departure.incarnation);
            // Whoever needs our alert has missed the goodbye too.
            if sends_alert {
                self.broadcasts.departures.add((id, departure));
            }
        }
        self.declare(id, result, now);
    }

    /// Records the result for a peer that doesn't answer, and reports it if it's new.
    pub(super) fn declare(&mut self, id: NodeId, result: ProbeResult, now: Instant) {
        let change = self.peers.update(id, |peer| peer.declare(result, now).then(|| peer.name.clone()));
        if let Some(name) = change.flatten() {
            debug!(node = %name, liveness = %result.liveness, "peer does not answer");
            self.report(name, result);
            self.forget_if_dead(id, now);
        }
    }

    /// Carries out a recent request to forget a peer, unless the peer answers.
    pub(super) fn forget_if_dead(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.peers.get_mut(id).filter(|peer| !peer.is_alive()) else { return };
        let requested_until = peer.forget_until.take();
        if requested_until > Some(now) {
            self.outputs.push_back(Output::Forget(peer.name.clone()));
        }
    }

    pub(super) fn report(&mut self, name: NodeName, ProbeResult { liveness, incarnation }: ProbeResult) {
        let dead = Observation::Dead { liveness, incarnation };
        let observation = if liveness.is_dead() { dead } else { Observation::Unanswered };
        self.outputs.push_back(Output::Observed(name, observation));
    }

    /// Probes the peers whose observers are suspects, since nobody would report their death. If we hear from no daemon
    /// at all, that means every peer.
    fn widen(&mut self, suspect: NodeId, now: Instant) {
        let is_silent = self.silent_rounds >= ROUNDS;
        let mut further = BTreeSet::new();
        // Walk the ring backwards, because each peer is observed by its successor.
        for id in around(self.peers.alive(), suspect).rev().filter(|id| !self.probes.contains_key(id)) {
            let observer = self.peers.get(id).and_then(|peer| peer.observer);
            let is_in_doubt = |it| further.contains(&it) || self.probes.contains_key(&it);
            if is_silent || observer.is_some_and(is_in_doubt) {
                further.insert(id);
            }
            if !is_silent && further.len() >= WIDENING {
                break;
            }
        }
        for id in further {
            self.probe(id, now);
        }
    }

    /// Begins a probe's next round, if the budget allows its pings.
    fn begin_round(&mut self, id: NodeId, round: u32, now: Instant) {
        let shares_machine = round > 0 && self.peers.shares_machine(id, self.name());
        let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), self.peers.get(id)) else { return };
        if round == 0 && peer.pings_first && peer.liveness().is_none() {
            // If its ping doesn't come, ours goes out with the usual retry.
            return;
        }
        let plan = Round::plan(probe, round, peer, shares_machine);

        // While other new peers' first acks keep arriving, this peer's is probably queued behind them, and another ping
        // would only add to the load. The clamp keeps a steady stream of newcomers from delaying that ping forever.
        let progress_at = self.newcomer_at.clamp(probe.sent_at, probe.sent_at + 2 * self.options.timeout);
        let is_early = now < progress_at + self.budget.retry_time(self.options.timeout);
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
        if peer.is_alive() && probe.is_suspicious() && !probe.is_raised {
            probe.is_raised = true;
            let name = peer.name.clone();
            let suspicion = probe.suspicion.clone();
            self.outputs.push_back(Output::Suspicion(name, SuspicionEvent::Raised, suspicion));
        }
        if let Some(plan) = plan {
            self.send_round(id, plan, now);
        }
    }

    fn send_round(&mut self, id: NodeId, round: Round, now: Instant) {
        let has_udp_failed = self.uses_tcp();
        let (Some(probe), Some(peer)) = (self.probes.get_mut(&id), self.peers.get(id)) else { return };
        let mut destinations = peer.route.destinations(self.options.port, round.search);
        let Some(&address) = destinations.first() else { return };
        if round.kind == RoundKind::SearchOnly {
            destinations.remove(0);
        }

        probe.suspicion.pings += 1;
        probe.sent_at = now;

        if round.tests_port && (!probe.is_reported() || self.verified_ports < VERIFIED_PORTS_MAX) {
            self.verified_ports += u32::from(probe.is_reported());
            probe.suspicion.port_tests += 1;
            self.outputs.push_back(Output::Connect(id, address));
        }

        // While UDP is failing, also use TCP for any peer that has a chance of answering.
        let mut tcp = round.tcp;
        if has_udp_failed && (peer.was_answering() || probe.has_reached_machine()) {
            tcp = tcp.max(TcpPings::First);
        }
        let by_tcp = Vec::from_iter(tcp.select(&destinations).iter().copied().map(Endpoint::tcp));

        let asks_witnesses = round.kind == RoundKind::Indirect;
        if asks_witnesses && self.peers.alive().iter().any(|other| *other != id) {
            // Without an address, a witness only pings a peer that is answering it.
            let address = (peer.was_answering() && !probe.verifies_alert()).then_some(address);
            self.requests.push(Target { id, address });
        } else if asks_witnesses && !matches!(probe.purpose, Purpose::Contact(_)) {
            // In a cluster of two, further direct pings replace the witnesses. There is nobody to send a nack, so we
            // count one ourselves.
            destinations.extend([address; WITNESSES]);
            probe.handle_nack(now, 0);
        }

        self.ping(id, destinations.into_iter().map(Endpoint::udp).chain(by_tcp).collect(), now);
    }
}
