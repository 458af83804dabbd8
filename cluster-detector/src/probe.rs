//! Probe of one peer: the evidence so far, and the conclusion that it allows.
//!
//! All limits are numbers of rounds. A round lasts until the observer runs again, so its own pauses do not
//! count.

use cluster_core::Liveness;

use crate::{message::Conclusion, peers::Peer, route::Search};

/// Rounds in [`Options::timeout`](crate::Options::timeout). At 30 % loss, a round with two witnesses fails
/// with a probability of 0.29. So a living node is found dead in about one of 10^8 probes.
pub(crate) const ROUNDS: u32 = 16;
/// First rounds, which have no witnesses. A late ring message is usually a single lost packet.
const DIRECT_ROUNDS: u32 = 2;
/// Witnessed rounds in which a receiver verifies an alert.
const VERIFICATION_ROUNDS: u32 = 2;
/// Witnessed rounds after which the predecessors of a suspect are probed too, because the suspect was their
/// observer.
const WIDENING_ROUNDS: u32 = 4;
/// Distance between the steps that need no haste, such as pings after `2 * ROUNDS`.
const SPARSE_ROUNDS: u32 = 4;

/// Result of a TCP connection to the port of a suspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortState {
    /// The kernel accepted the connection: the daemon exists.
    Open,
    /// The kernel refused the connection: the daemon has ended.
    Closed,
    /// A firewall refused the connection with an ICMP message. It shows nothing about the machine.
    Rejected,
}

#[derive(Debug)]
pub(crate) struct Probe {
    /// Number of the current round, from 0.
    round: u32,
    /// Number of rounds in which a witness has replied, and the last of them.
    witnessed: u32,
    last_witnessed: Option<u32>,
    /// Rounds that the fastest reply of a witness has taken.
    round_trip: Option<u32>,
    /// Value of `witnessed` that allows a conclusion.
    required: u32,
    /// Conclusion of another observer.
    hearsay: Option<Conclusion>,
    port: Option<PortState>,
    /// Whether the machine has answered after another observer could not reach it, as across a broken link.
    is_hearsay_refuted: bool,
    /// Whether a request was sent to a witness.
    pub(crate) has_witnesses: bool,
    has_widened: bool,
}

impl Probe {
    pub(crate) fn new() -> Self {
        Self {
            round: 0,
            witnessed: 0,
            last_witnessed: None,
            round_trip: None,
            required: ROUNDS - DIRECT_ROUNDS,
            hearsay: None,
            port: None,
            is_hearsay_refuted: false,
            has_witnesses: false,
            has_widened: false,
        }
    }

    // Evidence

    /// Handles the reply of a witness. It may belong to an earlier round, if round trips are long.
    pub(crate) fn handle_witness(&mut self, round: u32) {
        if round <= self.round && self.last_witnessed < Some(round) {
            self.last_witnessed = Some(round);
            self.witnessed += 1;
            self.round_trip = Some(self.round_trip.unwrap_or(ROUNDS).min(self.round - round));
        }
    }

    /// Handles an alert. Its sender has done the long probe, so a short one is enough.
    pub(crate) fn handle_alert(&mut self, conclusion: Conclusion) {
        self.hearsay = Some(conclusion);
        self.required = self.required.min(self.witnessed + VERIFICATION_ROUNDS);
    }

    /// Handles the conclusion of a witness. It may be out of date, so the probe is not shortened.
    pub(crate) fn handle_opinion(&mut self, conclusion: Conclusion) {
        self.hearsay = Some(conclusion);
    }

    pub(crate) fn handle_port(&mut self, port: PortState) {
        if port != PortState::Rejected {
            self.port = Some(port);
            self.is_hearsay_refuted |= self.is_reported_unreachable();
        }
    }

    pub(crate) fn next_round(&mut self) {
        self.round = self.round.saturating_add(1);
    }

    // Decisions

    pub(crate) fn round(&self) -> u32 {
        self.round
    }

    pub(crate) fn sends_pings(&self) -> bool {
        self.round < 2 * ROUNDS || self.is_sparse_round()
    }

    /// Whether the first pings have failed, or those of another observer.
    pub(crate) fn is_suspicious(&self) -> bool {
        self.round >= DIRECT_ROUNDS || self.hearsay.is_some()
    }

    /// Returns the addresses to ping. If the port of a peer is open, it is usually only slow, and a search of further
    /// ports would add to the load. That is different if it `shares_machine` with another node.
    pub(crate) fn search(&self, is_alive: bool, shares_machine: bool) -> Search {
        let is_last_chance = !is_alive && self.round >= ROUNDS - SPARSE_ROUNDS;
        match self.port {
            Some(PortState::Closed) => Search::Ports { round: self.round },
            Some(_) if shares_machine || is_last_chance => Search::Ports { round: self.round },
            _ if !is_alive || self.is_suspicious() => Search::Addresses,
            _ => Search::None,
        }
    }

    /// Whether the round pings the open port by TCP. A late answer by UDP is more likely at first.
    pub(crate) fn pings_by_tcp(&self) -> bool {
        self.is_port_open() && self.round >= ROUNDS / 2
    }

    /// Whether the round has witnesses. A peer that is not `expected` to answer causes less traffic.
    pub(crate) fn needs_witnesses(&self, is_expected: bool) -> bool {
        self.is_suspicious() && (is_expected || self.hearsay.is_some() || self.is_sparse_round())
    }

    /// Whether the round tests the TCP port. The kernel repeats a lost attempt only after a second. At 30 % loss,
    /// the attempts of all rounds miss a paused daemon in about one of 10^4 probes.
    pub(crate) fn needs_connection(&self, is_expected: bool) -> bool {
        let is_urgent = is_expected && self.port.is_none() && (DIRECT_ROUNDS..ROUNDS).contains(&self.round);
        !self.is_port_open() && self.hearsay.is_none() && (is_urgent || self.is_sparse_round())
    }

    /// Whether the round tests the TCP port because another observer has not reached the machine.
    pub(crate) fn verifies_port(&self) -> bool {
        let is_due = self.round <= DIRECT_ROUNDS || self.has_port() || self.is_sparse_round();
        is_due && self.is_reported_unreachable() && !self.is_hearsay_refuted
    }

    fn is_reported_unreachable(&self) -> bool {
        self.hearsay.is_some_and(|it| it.liveness == Liveness::Unreachable)
    }

    /// Whether the machine has accepted or refused a connection.
    pub(crate) fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// Whether pings by TCP go to all destinations of the search, which UDP has tried by then.
    pub(crate) fn searches_by_tcp(&self) -> bool {
        self.has_port() && (ROUNDS / 2..ROUNDS).contains(&self.round)
    }

    fn is_port_open(&self) -> bool {
        self.port == Some(PortState::Open)
    }

    fn is_sparse_round(&self) -> bool {
        self.round % SPARSE_ROUNDS == DIRECT_ROUNDS
    }

    /// Returns `true` once, when the suspicion is strong enough to probe further nodes.
    pub(crate) fn take_widening(&mut self) -> bool {
        let is_due = self.witnessed >= WIDENING_ROUNDS || self.round >= ROUNDS;
        is_due && !std::mem::replace(&mut self.has_widened, true)
    }

    /// Whether the other members need the conclusion. Without witnesses, the observer itself may be the
    /// cause.
    pub(crate) fn is_alerting(&self) -> bool {
        self.hearsay.is_none() && self.is_witnessed()
    }

    /// Whether enough rounds have had a witness. The verification of an alert lasts a further round trip, because the
    /// suspect may be slower than the witnesses.
    fn is_witnessed(&self) -> bool {
        self.witnessed >= (self.required + self.round_trip.unwrap_or(0)).min(ROUNDS - DIRECT_ROUNDS)
    }

    /// Returns the liveness of the peer and the start that it is about, if the probe is over.
    /// `grace_rounds` is the longest probe.
    pub(crate) fn result(&self, peer: &Peer, grace_rounds: u32) -> Option<(Liveness, Option<u64>)> {
        let (own, has_grace) = match self.port {
            None | Some(PortState::Rejected) => (Liveness::Unreachable, false),
            // The daemon of the peer may restart together with the local one.
            Some(PortState::Closed) => (Liveness::Stopped, peer.outlives_daemon || peer.is_restored),
            Some(PortState::Open) => (Liveness::Frozen, true),
        };
        let (liveness, has_grace) = match self.hearsay.map(|it| it.liveness) {
            // An observer that has not reached the machine has granted no grace period.
            Some(Liveness::Unreachable) if !self.is_hearsay_refuted => (Liveness::Unreachable, has_grace),
            Some(Liveness::Unreachable) | None => (own, has_grace),
            Some(liveness) => (liveness, false),
        };
        let has_expired = self.round >= grace_rounds;
        if peer.is_alive() {
            // A last survivor has no witnesses, and decides after the grace period.
            let is_over = has_expired || (self.is_witnessed() && !has_grace);
            return is_over.then_some((liveness, peer.incarnation));
        }
        let is_verified = self.witnessed >= VERIFICATION_ROUNDS;
        // After a start without UDP, the witnesses reply only after seconds.
        if peer.is_restored && !has_expired && (has_grace || (self.has_witnesses && !is_verified)) {
            return None;
        }
        // Only a peer that has answered can be found dead. An answer to another observer is enough.
        match self.hearsay.filter(|it| is_verified && !peer.has_died(it.incarnation)) {
            Some(hearsay) => Some((liveness, hearsay.incarnation)),
            None => (self.round >= ROUNDS)
                .then(|| (peer.liveness().unwrap_or(Liveness::Unanswered), peer.incarnation)),
        }
    }
}
