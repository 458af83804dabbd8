//! What the failure detector tells the membership.

use std::fmt;

use cluster_types::{Node, Reason, ReasonCode, names};

/// Whether the daemon of a member answers the failure detector.
///
/// The last three values correspond to *faulty* in SWIM. The result of a TCP connection attempt distinguishes
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Liveness {
    /// The daemon has never answered. The member is up only by its heartbeats or its connection.
    Unanswered,
    /// The daemon answers.
    Alive,
    /// Neither the daemon nor its machine answers any more.
    Unreachable,
    /// The machine refuses connections to the daemon. A member whose connection is up stays up.
    Stopped,
    /// The machine accepts connections to the daemon, but the daemon does not answer. Or the daemon answers, and
    /// its Erlang node does not.
    Frozen,
}

/// The failure detector's result for one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observation {
    /// The daemon answers, with this description of its node. A daemon that does not know the incarnation of
    /// its node yet leaves it out.
    Alive(Node),
    /// The daemon has not answered its first probe.
    Unanswered,
    /// The daemon has stopped answering.
    Dead {
        /// A value for which [`Liveness::is_dead`] is true.
        liveness: Liveness,
        /// Incarnation that has stopped answering.
        incarnation: Option<u64>,
    },
    /// The daemon doesn't answer, and has said goodbye to us or to a witness.
    Left {
        /// The incarnation that has left. The earlier ones are gone too.
        incarnation: Option<u64>,
    },
}

impl Observation {
    /// Returns the verdict alone, without the description or the incarnation.
    #[must_use]
    pub fn liveness(&self) -> Liveness {
        match self {
            Self::Alive(_) => Liveness::Alive,
            Self::Unanswered => Liveness::Unanswered,
            Self::Dead { liveness, .. } => *liveness,
            Self::Left { .. } => Liveness::Stopped,
        }
    }
}

impl Liveness {
    /// Whether the daemon used to answer, and has stopped.
    #[must_use]
    pub const fn is_dead(self) -> bool {
        matches!(self, Self::Unreachable | Self::Stopped | Self::Frozen)
    }

    /// Returns why the daemon does not answer, or `None` if it is alive.
    #[must_use]
    pub fn reason(self) -> Option<Reason> {
        Some(match self {
            Self::Alive => return None,
            Self::Unanswered => {
                ReasonCode::Unanswered.because("it has not answered the failure detector").with_help(
                    "run `cluster-host doctor` to find the cause; for nodes without a daemon, set \
                 `failure_detector = false` in the topology",
                )
            }
            Self::Unreachable => {
                ReasonCode::Unreachable.because("the failure detector cannot reach its machine")
            }
            Self::Stopped => {
                ReasonCode::Stopped.because("the failure detector found that its daemon has exited")
            }
            Self::Frozen => ReasonCode::Frozen
                .because("the failure detector found that the node or its daemon does not answer")
                .with_help("if neither is frozen, check the daemon's secret"),
        })
    }
}

names!(Liveness {
    Unanswered => "unanswered", Alive => "alive", Unreachable => "unreachable", Stopped => "stopped", Frozen => "frozen",
} else Unanswered);
