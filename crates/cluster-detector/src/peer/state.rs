//! A peer's states and their transitions: the diagram in the [crate documentation](crate#states-of-a-peer), as code.
//!
//! [`State::apply`] is the only place where a state changes. What has died is decided by `Probe::result` for a suspect,
//! and by [`Peer::handle_port`](super::Peer::handle_port) later on.

use std::time::Instant;

use cluster_core::{Liveness, Suspicion};

use crate::message::NodeId;

#[derive(Debug)]
pub(crate) enum State {
    /// Its first probe hasn't ended.
    New(PeerArrival),
    /// That probe has ended without an ack, and nobody has told us that the peer ever ran.
    Unanswered,
    /// It answers.
    Alive(AliveDetails),
    /// An ack is overdue, or another daemon has found it dead. It counts as alive until its probe ends.
    Suspect(AliveDetails),
    /// It has stopped answering.
    Dead(Death),
}

/// Something that has happened, and can change a state.
#[derive(Debug, Clone, Copy)]
pub(super) enum PeerInput {
    /// A fresh ack has arrived. Other descriptions only count for a peer that is alive already, so they change nothing.
    Ack,
    /// A probe has become suspicious.
    Overdue,
    /// A fresh ack has ended that probe. An ack to a ping from before the probe doesn't.
    Refutation,
    /// A probe has ended without an ack, and without a reason to believe that the peer ever ran.
    NoAnswer,
    /// A probe or a port test has shown at this time that the peer is dead.
    Death(DeathCause, Instant),
}

/// How a new peer came to us, which shapes its first probe.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerArrival {
    /// Whether it answered before the local daemon restarted.
    pub(crate) is_restored: bool,
    /// Whether it has heard of us too, and it's up to the peer to send the first ping.
    pub(crate) pings_first: bool,
}

/// What we know about a peer while it answers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AliveDetails {
    /// The version of its description, for the digest.
    pub(super) version: u64,
    /// The witness that relayed its last ack. In a partial partition, few others can.
    pub(super) witness: Option<NodeId>,
    /// Since when all of its acks have been relayed.
    pub(super) relayed_since: Option<Instant>,
}

/// What we know about a peer while it's dead.
#[derive(Debug)]
pub(crate) struct Death {
    pub(crate) cause: DeathCause,
    /// The time of the latest verdict or departure. Only an ack to a later ping revives the peer.
    pub(crate) since: Instant,
    /// Until when the peer is spared our probes, because it seems to be working through a backlog.
    pub(super) backlog_until: Option<Instant>,
    /// The evidence, for the operator.
    pub(crate) suspicion: Box<Suspicion>,
}

/// What has died, according to the peer's TCP port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeathCause {
    /// The machine answers, but the daemon doesn't.
    Daemon(Halt),
    /// The machine doesn't answer. If its daemon had halted before, it will presumably come back that way.
    Unreachable { daemon: Option<Halt> },
}

/// How a daemon has failed on a machine that still runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Halt {
    /// Its port is open.
    Frozen,
    /// Its port is closed.
    Stopped,
}

impl State {
    /// Makes the transition that the input calls for, if there is one.
    pub(super) fn apply(&mut self, input: PeerInput) {
        *self = match (std::mem::replace(self, Self::Unanswered), input) {
            (Self::New(_) | Self::Unanswered | Self::Dead(_), PeerInput::Ack) => {
                Self::Alive(AliveDetails::default())
            }
            (Self::New(_), PeerInput::NoAnswer) => Self::Unanswered,

            (Self::Alive(details), PeerInput::Overdue) => Self::Suspect(details),
            (Self::Suspect(details), PeerInput::Refutation) => Self::Alive(details),

            // A peer that has never answered us gets here if a witness has found it dead.
            (
                Self::New(_) | Self::Unanswered | Self::Alive(_) | Self::Suspect(_),
                PeerInput::Death(cause, at),
            ) => Self::Dead(Death { cause, since: at, backlog_until: None, suspicion: Box::default() }),
            (Self::Dead(death), PeerInput::Death(cause, at)) => {
                Self::Dead(Death { cause: cause.after(death.cause), since: at, backlog_until: None, ..death })
            }

            (unchanged, _) => unchanged,
        };
    }

    /// Returns the state as the membership and other daemons see it, or `None` for a new peer.
    pub(super) fn liveness(&self) -> Option<Liveness> {
        match self {
            Self::New(_) => None,
            Self::Unanswered => Some(Liveness::Unanswered),
            Self::Alive(_) | Self::Suspect(_) => Some(Liveness::Alive),
            Self::Dead(death) => Some(death.cause.liveness()),
        }
    }

    pub(super) fn details(&self) -> Option<&AliveDetails> {
        if let Self::Alive(details) | Self::Suspect(details) = self { Some(details) } else { None }
    }

    pub(super) fn details_mut(&mut self) -> Option<&mut AliveDetails> {
        if let Self::Alive(details) | Self::Suspect(details) = self { Some(details) } else { None }
    }
}

impl PeerInput {
    /// Returns the input that a verdict amounts to. One that isn't a death is [`Liveness::Unanswered`].
    pub(super) fn of_verdict(liveness: Liveness, now: Instant) -> Self {
        match liveness {
            Liveness::Unreachable => Self::Death(DeathCause::Unreachable { daemon: None }, now),
            Liveness::Frozen => Self::Death(DeathCause::Daemon(Halt::Frozen), now),
            Liveness::Stopped => Self::Death(DeathCause::Daemon(Halt::Stopped), now),
            _ => Self::NoAnswer,
        }
    }
}

impl DeathCause {
    /// Returns how the daemon had halted when its machine last answered, if it had.
    pub(crate) fn halt(self) -> Option<Halt> {
        match self {
            Self::Daemon(halt) => Some(halt),
            Self::Unreachable { daemon } => daemon,
        }
    }

    /// Returns this cause as the successor of an earlier one.
    fn after(self, earlier: Self) -> Self {
        match self {
            Self::Daemon(_) => self,
            Self::Unreachable { .. } => Self::Unreachable { daemon: earlier.halt() },
        }
    }

    fn liveness(self) -> Liveness {
        match self {
            Self::Daemon(halt) => halt.liveness(),
            Self::Unreachable { .. } => Liveness::Unreachable,
        }
    }
}

impl Halt {
    pub(super) fn liveness(self) -> Liveness {
        match self {
            Self::Frozen => Liveness::Frozen,
            Self::Stopped => Liveness::Stopped,
        }
    }
}
