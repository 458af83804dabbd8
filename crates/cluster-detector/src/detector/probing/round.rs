//! What a [`Probe`] sends in each of its rounds.
//!
//! A round lasts a sixteenth of the timeout, which is 50 ms by default. [`Round::plan`] first asks whether the probe
//! sends anything in it, and then makes each of the round's choices in a function of its own.
//!
//! This is the usual case, in which a living peer has just lost power, so nothing answers:
//!
//! | Rounds | [`Phase`] | Pings | Asks witnesses | Tests the TCP port |
//! |---|---|---|---|---|
//! | 0 | `Early` | the best address | no | no |
//! | 1 | `Early` | the best address | no | yes |
//! | 2 to 15 | `Late` | all addresses | yes | yes |
//! | 16 to 31 | `Late` | all addresses | yes | in every fourth round |
//! | 34, 38, 42 … | `BackingOff` | all addresses | yes | yes |
//!
//! The verdict takes 14 witnessed rounds, so it normally comes at the end of round 15.
//!
//! Every fourth round, starting with round 2, is a *checkpoint*. The probe of a peer that wasn't alive to begin with only
//! sends in those.
//!
//! A round with witnesses costs the cluster a dozen datagrams, and a port test costs the peer nothing. So the test comes
//! first. If the port is open, the peer is merely *slow*, and more pings would make it slower. This is the probe of a
//! frozen daemon, with the default timeout:
//!
//! | Rounds | Sends | Who does |
//! |---|---|---|
//! | 0 and 1 | a plain ping, and in round 1 the port test | every prober |
//! | 10 | a checkpoint: pings by UDP, by TCP and through witnesses | every prober |
//! | 6, 14, 18, 22, 26 and 30 | a plain ping | those that don't [defer](Situation::defers) |
//! | 24, 38, 52 … | a checkpoint | the same |
//! | 17, 33, 49 … | only a port test | every prober |
//!
//! The verdict takes the grace period, which ends with round 95, and [`SLOW_ATTEMPTS`] checkpoints.
//!
//! A plan depends only on the probe, its peer and the [`Situation`]. When the detector sends it, it adds what it knows about the cluster:
//! it also uses TCP where UDP is failing, limits the port tests, and pings more often itself if it has no witnesses.

use super::{
    budget::Priority,
    probe::{DIRECT_ROUNDS, Probe, Purpose, SLOW_ATTEMPTS},
};
use crate::{
    peer::{Halt, Peer},
    route::PingScope,
    timing::ROUNDS,
};

/// Rounds from one checkpoint to the next.
const CHECKPOINT_ROUNDS: u32 = 4;
/// The first checkpoint, which is also the first round in which an urgent probe asks witnesses.
const FIRST_CHECKPOINT: u32 = DIRECT_ROUNDS;
/// A slow peer's first checkpoint. It's in the second half of the timeout, so it tries TCP too.
const SLOW_CHECKPOINT: u32 = FIRST_CHECKPOINT + 2 * CHECKPOINT_ROUNDS;
/// How long the early phase lasts for a peer that we have no reason to miss yet.
const PATIENT_ROUNDS: u32 = 4;
/// How long we search the other ports for a peer that was up before we restarted.
const LAST_SEARCH_ROUNDS: u32 = 4;
/// The round in which a probe starts to back off, after twice the timeout.
const BACKOFF_ROUND: u32 = 2 * ROUNDS;

/// What to send in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Round {
    pub(crate) kind: RoundKind,
    /// The peer's addresses that get a ping by UDP.
    pub(crate) search: PingScope,
    /// Which of those get one by TCP too.
    pub(crate) tcp: TcpPings,
    /// Whether to find out if the peer's TCP port is open, closed or silent.
    pub(crate) tests_port: bool,
    /// Whether the round waits for [`Budget::retry_time`](super::budget::Budget::retry_time).
    pub(crate) can_wait: bool,
}

/// Who pings the peer in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundKind {
    /// Only we do.
    Direct,
    /// We do, and we ask witnesses to do the same.
    Indirect,
    /// Nobody pings its best address. We only look for it at the others, and on its machine's other ports.
    SearchOnly,
    /// Nobody does. We only test its TCP port.
    PortOnly,
}

/// What a plan needs to know beyond the probe and its peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Situation {
    /// Whether another node runs on the peer's machine, so that an open port may not be the peer's own.
    pub(crate) shares_machine: bool,
    /// See [`Options::grace_rounds`](crate::Options::grace_rounds).
    pub(crate) grace_rounds: u32,
    /// Whether the peer is slow, and it's other daemons' turn to ping it.
    pub(crate) defers: bool,
}

/// Which of a round's destinations are pinged by TCP as well as by UDP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TcpPings {
    None,
    First,
    All,
}

/// How far a probe has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The ack may simply have been lost, so the probe involves nobody else. This lasts two rounds, or four for a
    /// peer that is neither urgent nor on a shared machine. It ends as soon as another daemon reports the peer dead.
    Early,
    /// The ack is overdue, so the probe brings in the witnesses and the port test.
    Late,
    /// Twice the timeout has passed, and pinging in every round would no longer tell us anything.
    BackingOff,
}

/// Everything that a round's choices depend on.
struct Planner<'a> {
    probe: &'a Probe,
    peer: &'a Peer,
    /// The round's number, from 0.
    number: u32,
    situation: Situation,
}

impl Round {
    /// Plans the round with this `number`, or returns `None` if the probe sits it out.
    pub(crate) fn plan(probe: &Probe, number: u32, peer: &Peer, situation: Situation) -> Option<Self> {
        let planner = Planner { probe, peer, number, situation };
        Some(Self {
            kind: planner.kind()?,
            search: planner.search(),
            tcp: planner.tcp(),
            tests_port: planner.tests_port(),
            can_wait: number > 0 && !planner.is_urgent() && !situation.shares_machine,
        })
    }
}

impl TcpPings {
    /// Returns the ones among a round's `destinations` that get a ping by TCP.
    pub(crate) fn select<T>(self, destinations: &[T]) -> &[T] {
        match self {
            Self::None => &[],
            Self::First => destinations.get(..1).unwrap_or_default(),
            Self::All => destinations,
        }
    }
}

impl Planner<'_> {
    fn kind(&self) -> Option<RoundKind> {
        if self.watches_frozen_machine() {
            return Some(RoundKind::PortOnly);
        }

        let is_scheduled = self.is_scheduled();
        let fills_in = self.pings_in_every_round();
        if is_scheduled || (fills_in && !self.probe.is_port_open()) {
            return Some(if self.escalates() { RoundKind::Indirect } else { RoundKind::Direct });
        }

        if self.repeats_slow_ping() {
            return Some(RoundKind::Direct);
        }

        // With an open port, an unscheduled round exists only to search, so spare the slow peer.
        if fills_in {
            return Some(RoundKind::SearchOnly);
        }
        self.is_port_answer_old().then_some(RoundKind::PortOnly)
    }

    /// Whether every probe pings in this round, however relaxed it is.
    fn is_scheduled(&self) -> bool {
        // The port has missed the test that was due after a timeout, so the machine may have died.
        let has_port_fallen_silent = self.probe.port_answer_age(self.number) > Some(ROUNDS);
        self.number == 0 || self.is_checkpoint() || has_port_fallen_silent
    }

    /// Whether a slow peer gets a plain ping between its checkpoints. It may not be slow at all, but have lost our
    /// packets, and then we need its ack before a real pause can add to the same grace period.
    fn repeats_slow_ping(&self) -> bool {
        let is_due = self.number > FIRST_CHECKPOINT && self.number % CHECKPOINT_ROUNDS == FIRST_CHECKPOINT;
        is_due && self.probe.is_slow() && self.phase() != Phase::BackingOff && !self.situation.defers
    }

    fn is_port_answer_old(&self) -> bool {
        self.probe.port_answer_age(self.number) >= Some(ROUNDS)
    }

    /// Whether the probe also uses the rounds between the scheduled ones.
    fn pings_in_every_round(&self) -> bool {
        if self.phase() == Phase::BackingOff {
            return false;
        }

        // A peer whose port is open is usually just slow, and more pings would add to its load.
        self.searches_ports() || (self.is_urgent() && !self.probe.is_port_open())
    }

    fn search(&self) -> PingScope {
        if self.searches_ports() {
            return PingScope::Ports { round: self.number };
        }

        // At first contact, we don't know yet which address works.
        let is_contact = matches!(self.probe.purpose, Purpose::Contact(_));
        if is_contact || self.escalates() { PingScope::Addresses } else { PingScope::None }
    }

    fn tcp(&self) -> TcpPings {
        // In the first half of the timeout, a late ack is more likely than blocked UDP.
        if self.number < ROUNDS / 2 {
            return TcpPings::None;
        }

        // If UDP is blocked, only TCP can show which of a shared machine's ports is the peer's.
        if self.number < ROUNDS && self.situation.shares_machine && self.searches_ports() {
            return TcpPings::All;
        }

        // By now the port has been tested, and a ping by TCP can only work if it's open.
        let is_plain_ping = self.repeats_slow_ping() && !self.is_scheduled();
        if self.probe.is_port_open() && !is_plain_ping { TcpPings::First } else { TcpPings::None }
    }

    fn tests_port(&self) -> bool {
        let probe = self.probe;

        // The machine may have died since it answered.
        if self.is_port_answer_old() {
            return true;
        }

        // Another daemon has tested the port already. We only do so to refute its claim that the machine is unreachable.
        if probe.is_reported() {
            let is_due = self.number <= DIRECT_ROUNDS || probe.has_reached_machine() || self.is_checkpoint();
            return is_due && probe.is_machine_in_doubt() && self.peer.was_answering();
        }

        // An open port has told us all that it can.
        if probe.is_port_open() {
            return false;
        }

        // The answer decides whether the next round needs witnesses.
        let is_last_direct_round = probe.purpose == Purpose::Check && self.number == DIRECT_ROUNDS - 1;
        if is_last_direct_round || self.watches_frozen_machine() {
            return true;
        }

        // Until the port answers, test it in each escalated round of the first timeout, because the kernel repeats a lost
        // attempt only after a second. At 30 % loss, they all miss a paused daemon in about one of 10^4 probes,
        // or far more often if ARP requests are lost too.
        let is_due = self.is_checkpoint() || (!probe.has_reached_machine() && self.number < ROUNDS);
        is_due && (self.escalates() || probe.purpose == Purpose::Machine)
    }

    /// Whether this is the first round of a test of a frozen daemon's machine. Every member with a connection runs those,
    /// so they only ping if the port stays silent.
    fn watches_frozen_machine(&self) -> bool {
        self.number == 0 && self.probe.purpose == Purpose::Machine && self.peer.halt() == Some(Halt::Frozen)
    }

    /// Whether this round goes beyond a plain ping. An urgent probe does so in each round once the ack is late, and
    /// any other only at checkpoints.
    fn escalates(&self) -> bool {
        self.phase() != Phase::Early && (self.is_urgent() || self.is_checkpoint())
    }

    /// Whether to look for the peer's daemon on its machine's other ports.
    fn searches_ports(&self) -> bool {
        let probe = self.probe;

        // Every further port costs a handshake, so we only search a machine that is known to be up.
        if !probe.has_reached_machine() {
            return false;
        }
        if self.situation.shares_machine {
            return true;
        }

        // If the port is closed, the daemon may have restarted on another one.
        if probe.purpose == Purpose::Check {
            return !probe.is_port_open() && !self.peer.has_left();
        }

        // A daemon of another cluster may have the first port. That's rare, so we only look as a last resort: just before
        // we back off if the peer was up before our restart, and otherwise once, in the round before its verdict.
        if self.peer.is_restored() {
            (BACKOFF_ROUND - LAST_SEARCH_ROUNDS..BACKOFF_ROUND).contains(&self.number)
        } else {
            probe.is_port_open() && self.number == ROUNDS - 1
        }
    }

    fn phase(&self) -> Phase {
        if self.number >= BACKOFF_ROUND {
            return Phase::BackingOff;
        }

        let early_rounds =
            if self.is_urgent() || self.situation.shares_machine { DIRECT_ROUNDS } else { PATIENT_ROUNDS };
        if self.number < early_rounds && !self.probe.is_reported() { Phase::Early } else { Phase::Late }
    }

    /// Whether the peer may just have died, so that somebody is waiting for the verdict.
    fn is_urgent(&self) -> bool {
        // It was up before we restarted, and so far nothing shows that its machine still is.
        let is_missed =
            self.peer.is_restored() && !self.probe.has_reached_machine() && self.number >= PATIENT_ROUNDS;

        self.probe.priority() == Priority::Urgent || self.probe.is_reported() || is_missed
    }

    /// Whether this is one of the rounds 2, 6, 10 and so on. If the peer's port is open, there are fewer, unless we're
    /// verifying an alert.
    fn is_checkpoint(&self) -> bool {
        if self.probe.is_slow() {
            return self.is_slow_checkpoint();
        }

        let is_sparing = self.probe.is_port_open() && !self.probe.verifies_alert();
        let distance = if is_sparing { 2 * CHECKPOINT_ROUNDS } else { CHECKPOINT_ROUNDS };
        self.number % distance == FIRST_CHECKPOINT
    }

    fn is_slow_checkpoint(&self) -> bool {
        let Some(since_first) = self.number.checked_sub(SLOW_CHECKPOINT) else { return false };
        let distance = (self.situation.grace_rounds.saturating_sub(SLOW_CHECKPOINT) / SLOW_ATTEMPTS).max(1);

        // Nobody skips the first. Its witnesses reveal an alert that we have missed, and its TCP a lack of UDP.
        since_first == 0 || (since_first.is_multiple_of(distance) && !self.situation.defers)
    }
}
