//! A probe of one peer: the evidence so far, and the verdict. [`round`](super::round) decides what to send.
//!
//! A missing ack may be a lost packet, a broken link, a paused process, a dead machine or a fault on our own side. To
//! tell them apart, a probe pings in *rounds*: first directly, then also through witnesses, while testing the peer's
//! TCP port. A round is *witnessed* if a witness replies, which shows that our own network works. The [crate
//! documentation](crate#terms) defines the other terms.
//!
//! All limits are counted in rounds. A round only ends when the local daemon gets to run, so its own pauses don't count
//! against the peer.

use std::time::Instant;

use cluster_core::{Liveness, NodeName, PortState, Suspicion, Witness};

use super::budget::Priority;
use crate::{
    message::{Departure, ProbeResult},
    peer::Peer,
    timing::ROUNDS,
};

/// How many rounds go without witnesses at first. A late ack is usually just one lost packet.
pub(crate) const DIRECT_ROUNDS: u32 = 2;
/// Witnessed rounds in which a receiver verifies an alert.
const VERIFICATION_ROUNDS: u32 = 2;
/// Witnessed rounds that an alert needs if the peer's port is open. Such a probe rarely asks.
const OPEN_PORT_ROUNDS: u32 = 2;
/// How many attempts a slow peer gets before it counts as frozen. Each uses witnesses and TCP, and at 30 % loss fails
/// with a probability of about 0.1.
pub(crate) const SLOW_ATTEMPTS: u32 = 6;
/// Witnessed rounds after which the peers that a suspect observes are probed too.
const WIDENING_ROUNDS: u32 = 4;
/// Maximum number of witnesses in a [`Suspicion`].
const SHOWN_WITNESSES_MAX: usize = 4;

/// The question that a probe is meant to answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Whether a living peer still answers.
    Check,
    /// Whether a new, unanswered or dead peer answers.
    Contact(Priority),
    /// Whether the machine of a frozen or stopped peer still runs.
    Machine,
}

/// The probe's counters when the port last answered.
#[derive(Debug, Clone, Copy)]
struct PortAnswer {
    round: u32,
    tests: u32,
    witnessed: u32,
}

/// Another daemon's verdict on the peer, from an alert or a nack.
#[derive(Debug, Clone, Copy)]
struct RemoteVerdict {
    result: ProbeResult,
    /// The number of witnessed rounds when the first alert arrived. `None` if there have only been nacks.
    alerted_at: Option<u32>,
    /// Whether the machine has answered after that daemon could not reach it, as across a broken link.
    is_refuted: bool,
}

#[derive(Debug)]
pub(crate) struct Probe {
    pub(crate) purpose: Purpose,
    /// Only replies to pings from this time on count.
    pub(crate) began: Instant,
    /// Time of the last round with pings.
    pub(crate) sent_at: Instant,
    /// Number of the current round, from 0.
    pub(crate) round: u32,
    /// Number of rounds that have gone beyond a direct ping, since we last discarded our queue.
    pub(crate) attempts: u32,
    /// Number of rounds with a request to a witness.
    pub(crate) requested: u32,
    /// Number of rounds in which a witness has replied, and the time of the last of them.
    witnessed: u32,
    last_witnessed: Option<Instant>,
    /// Rounds that the fastest reply of a witness has taken.
    round_trip: Option<u32>,
    report: Option<RemoteVerdict>,
    port_answer: Option<PortAnswer>,
    has_widened: bool,
    /// Whether a message of the peer has caused a ping between two rounds.
    has_extra_ping: bool,
    pub(crate) suspicion: Suspicion,
    /// A departure that we have heard of. It takes effect with the verdict, so an ack overrules it.
    pub(crate) departure: Option<Departure>,
}

impl Probe {
    pub(crate) fn new(purpose: Purpose, now: Instant) -> Self {
        Self {
            purpose,
            began: now,
            sent_at: now,
            round: 0,
            attempts: 0,
            requested: 0,
            witnessed: 0,
            last_witnessed: None,
            round_trip: None,
            report: None,
            port_answer: None,
            has_widened: false,
            has_extra_ping: false,
            suspicion: Suspicion::default(),
            departure: None,
        }
    }

    /// Handles a witness's nack. With long round trips, it may belong to an earlier round.
    pub(crate) fn handle_nack(&mut self, sent_at: Instant, round_trip: u32) {
        // A round counts once, however many of its witnesses reply.
        if self.last_witnessed < Some(sent_at) {
            self.last_witnessed = Some(sent_at);
            self.witnessed += 1;
            self.round_trip = Some(self.round_trip.unwrap_or(ROUNDS).min(round_trip));
        }
    }

    /// Records the reply of a witness for the operator.
    pub(crate) fn add_witness(&mut self, name: &NodeName, liveness: Option<Liveness>) {
        let witnesses = &mut self.suspicion.witnesses;
        witnesses.retain(|witness| witness.name != *name);
        witnesses.insert(0, Witness { name: name.clone(), liveness });
        witnesses.truncate(SHOWN_WITNESSES_MAX);
    }

    /// Handles an alert. Its sender has done the long probe, so a short one is enough.
    pub(crate) fn handle_alert(&mut self, sender: &str, result: ProbeResult) {
        self.handle_opinion(result);
        if let Some(report) = &mut self.report {
            report.alerted_at.get_or_insert(self.witnessed);
        }
        self.suspicion.raised_by.get_or_insert_with(|| sender.to_owned());
        self.suspicion.alert.get_or_insert(result.liveness);
    }

    /// Handles a witness's own verdict. It may be out of date, so it doesn't shorten the probe.
    pub(crate) fn handle_opinion(&mut self, result: ProbeResult) {
        self.report.get_or_insert(RemoteVerdict { result, alerted_at: None, is_refuted: false }).result =
            result;
    }

    pub(crate) fn handle_port(&mut self, port: PortState) {
        // Until we've asked for a test, a result belongs to an earlier probe. And a firewall's rejection doesn't undo
        // an answer from the machine itself.
        if self.suspicion.port_tests > 0 && (port != PortState::Rejected || !self.has_reached_machine()) {
            self.suspicion.port = Some(port);
            if self.has_reached_machine()
                && let Some(report) = &mut self.report
            {
                report.is_refuted |= report.result.liveness == Liveness::Unreachable;
            }

            let answer =
                PortAnswer { round: self.round, tests: self.suspicion.port_tests, witnessed: self.witnessed };
            self.port_answer =
                (self.has_reached_machine() && self.purpose == Purpose::Check).then_some(answer);
        }
    }

    /// Forgets the port's answer once the port has stayed silent for as many rounds as any verdict takes. The machine
    /// has then died during the grace period, and the peer is unreachable rather than frozen or stopped.
    pub(crate) fn expire_port(&mut self) {
        let tests = self.suspicion.port_tests;
        let witnessed = self.witnessed;
        let is_outdated = |it: PortAnswer| tests >= it.tests + ROUNDS && witnessed >= it.witnessed + ROUNDS;
        if self.port_answer.is_some_and(is_outdated) {
            self.port_answer = None;
            self.suspicion.port = None;
            if let Some(report) = &mut self.report {
                report.is_refuted = false;
            }
        }
    }

    pub(crate) fn priority(&self) -> Priority {
        if let Purpose::Contact(priority) = self.purpose { priority } else { Priority::Urgent }
    }

    /// Whether our first pings have gone unanswered, or another daemon's have.
    pub(crate) fn is_suspicious(&self) -> bool {
        self.round >= DIRECT_ROUNDS || self.is_reported()
    }

    /// Whether another daemon has found the peer dead.
    pub(crate) fn is_reported(&self) -> bool {
        self.report.is_some()
    }

    /// Whether the probe only has to confirm another daemon's alert, which takes fewer rounds.
    pub(crate) fn verifies_alert(&self) -> bool {
        self.report.is_some_and(|report| report.alerted_at.is_some())
    }

    /// Whether there was a round in which no witness replied.
    pub(crate) fn misses_nacks(&self) -> bool {
        self.witnessed < self.requested
    }

    /// Whether the machine has accepted or refused a connection.
    pub(crate) fn has_reached_machine(&self) -> bool {
        matches!(self.suspicion.port, Some(PortState::Open | PortState::Closed))
    }

    /// Returns `true` once, when the suspicion is strong enough to probe further nodes.
    pub(crate) fn take_widening(&mut self) -> bool {
        let is_due = (self.witnessed >= WIDENING_ROUNDS && !self.verifies_alert()) || self.round >= ROUNDS;
        if !is_due || self.purpose != Purpose::Check || self.has_widened {
            return false;
        }
        self.has_widened = true;
        true
    }

    /// Returns `true` once, if a message from the peer may cause a ping between two rounds. That's pointless while the
    /// first round's ping is in flight.
    pub(crate) fn take_extra_ping(&mut self) -> bool {
        let is_due = (self.round > 0 || self.suspicion.pings == 0) && !self.has_extra_ping;
        self.has_extra_ping |= is_due;
        is_due
    }

    /// Whether enough rounds have been witnessed. Verifying an alert takes one more round trip, because the suspect may
    /// be slower than the witnesses.
    pub(crate) fn is_witnessed(&self) -> bool {
        let complete = if self.is_port_open() { OPEN_PORT_ROUNDS } else { ROUNDS - DIRECT_ROUNDS };
        let alerted_at = self.report.and_then(|report| report.alerted_at);
        let verified = alerted_at.map(|at| at + VERIFICATION_ROUNDS + self.round_trip.unwrap_or(0));
        self.witnessed >= verified.unwrap_or(complete).min(complete)
    }

    /// Returns the verdict, or `None` if the probe goes on. It ends after `grace_rounds` at the latest, unless a slow
    /// peer has yet to get its [attempts](SLOW_ATTEMPTS). A daemon that takes turns usually gets an alert before that.
    ///
    /// A daemon that `is_cut_off` ends all its suspicions in the same round. Otherwise its members would go down one by
    /// one before it noticed that it's isolated.
    pub(crate) fn result(&self, peer: &Peer, grace_rounds: u32, is_cut_off: bool) -> Option<ProbeResult> {
        // The port tells us what has died: the machine, the daemon, or just its ability to answer.
        // If a firewall drops the packets to a closed port, a restarting daemon looks like a dead machine, and gets no
        // grace period.
        let (own, has_grace) = match self.suspicion.port {
            None | Some(PortState::Rejected) => (Liveness::Unreachable, false),
            // A daemon that has said goodbye isn't restarting.
            Some(PortState::Closed) if self.departure.is_some() => (Liveness::Stopped, false),
            // The peer's daemon may be restarting along with ours.
            Some(PortState::Closed) => (Liveness::Stopped, peer.outlives_daemon() || peer.is_restored()),
            Some(PortState::Open) => (Liveness::Frozen, true),
        };
        let (liveness, has_grace) = match self.report.map(|it| it.result.liveness) {
            // An observer that couldn't reach the machine hasn't waited out the grace period.
            Some(Liveness::Unreachable) if self.is_machine_in_doubt() => (Liveness::Unreachable, has_grace),
            Some(Liveness::Unreachable) | None => (own, has_grace),
            // One that reports anything else has, so we needn't wait again.
            Some(liveness) => (liveness, false),
        };

        let rounds = self.round.saturating_add(1);
        let incarnation = peer.incarnation();
        let rounds_min = if self.purpose == Purpose::Check { DIRECT_ROUNDS } else { ROUNDS };
        let has_expired = rounds >= if is_cut_off { rounds_min } else { grace_rounds };
        if !matches!(self.purpose, Purpose::Contact(_)) {
            // A last survivor has no witnesses, and decides after the grace period.
            let awaits_turn = self.is_slow() && self.attempts < SLOW_ATTEMPTS && !is_cut_off;
            let is_over = (has_expired && !awaits_turn) || (self.is_witnessed() && !has_grace);
            return is_over.then_some(ProbeResult { liveness, incarnation });
        }

        // From here on, the peer wasn't alive to begin with.
        let is_verified = self.witnessed >= VERIFICATION_ROUNDS;
        // The peer was up before we restarted, so give it its grace period, and wait for the witnesses that we have
        // asked. After a start without UDP, they take seconds to reply.
        if peer.is_restored() && !has_expired && (has_grace || (self.requested > 0 && !is_verified)) {
            return None;
        }

        // Only a peer that has answered can be found dead. An answer to another daemon is enough.
        match self.report.map(|it| it.result) {
            Some(reported) if is_verified && !peer.has_died(reported.incarnation) => {
                Some(ProbeResult { liveness, ..reported })
            }
            _ => (rounds >= ROUNDS).then(|| ProbeResult {
                liveness: peer.liveness().unwrap_or(Liveness::Unanswered),
                incarnation,
            }),
        }
    }

    /// Whether another daemon couldn't reach the machine, and we haven't reached it since.
    pub(crate) fn is_machine_in_doubt(&self) -> bool {
        self.report.is_some_and(|it| it.result.liveness == Liveness::Unreachable && !it.is_refuted)
    }

    /// Whether a living peer's port is open, and no other daemon has found the peer frozen or stopped. It's then most
    /// likely short of CPU time.
    pub(crate) fn is_slow(&self) -> bool {
        let has_halted = self.report.is_some_and(|it| it.result.liveness != Liveness::Unreachable);
        self.purpose == Purpose::Check && self.is_port_open() && !has_halted && !self.is_machine_in_doubt()
    }

    /// Returns how many rounds before this one the port last answered.
    pub(crate) fn port_answer_age(&self, round: u32) -> Option<u32> {
        Some(round.saturating_sub(self.port_answer?.round))
    }

    pub(crate) fn is_port_open(&self) -> bool {
        self.suspicion.port == Some(PortState::Open)
    }
}
