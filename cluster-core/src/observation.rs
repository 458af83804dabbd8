//! Results of the failure detector.

use std::fmt;

use crate::{name::names, node::Node, reason::Reason};

/// Whether the daemon of a member answers the failure detector.
///
/// The last three values correspond to *faulty* in SWIM. The result of a TCP connection attempt distinguishes
/// them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub enum Liveness {
    /// The daemon has never answered. Only the strategy and the connector judge the member.
    Unanswered,
    /// The daemon answers.
    Alive,
    /// Neither the daemon nor its machine answers any more.
    Unreachable,
    /// The machine refuses connections to the daemon. A member whose connection is up stays up.
    Stopped,
    /// The machine accepts connections to the daemon, but the daemon does not answer.
    Frozen,
}

/// Result of the failure detector for one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// Whether the daemon of the member answers.
    pub liveness: Liveness,
    /// The member as its own daemon describes it. `None` keeps the last description.
    pub node: Option<Node>,
}

impl Liveness {
    /// Whether the daemon has answered before, and has stopped answering.
    #[must_use]
    pub const fn is_dead(self) -> bool {
        matches!(self, Self::Unreachable | Self::Stopped | Self::Frozen)
    }

    /// Returns why the daemon does not answer, or `None` if it is alive.
    #[must_use]
    pub fn reason(self) -> Option<Reason> {
        Some(match self {
            Self::Alive => return None,
            Self::Unanswered => Reason::new("it has never answered the failure detector").with_help(
                "give it [failure_detector] with the same secret and port, allow that port for UDP and TCP, check its \
                 name and clock, and set its `addresses` if its host name does not resolve; libcluster cannot answer",
            ),
            Self::Unreachable => Reason::new("the failure detector cannot reach its machine"),
            Self::Stopped => Reason::new("the failure detector finds that its daemon has ended"),
            Self::Frozen => Reason::new("the failure detector finds that its daemon does not answer")
                .with_help("if the daemon is not frozen, check its secret and its clock"),
        })
    }
}

names!(Liveness {
    Unanswered => "unanswered", Alive => "alive", Unreachable => "unreachable", Stopped => "stopped", Frozen => "frozen",
});
