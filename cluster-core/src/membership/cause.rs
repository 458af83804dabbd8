//! Cause of a change of a member.

use crate::{name::TopologyName, reason::Reason};

/// Cause of a change, for the events.
#[derive(Debug, Clone, Default)]
pub(super) struct Cause {
    pub(super) topology: Option<TopologyName>,
    pub(super) reason: Option<Reason>,
    /// Whether an attempt to connect has failed.
    pub(super) has_failed: bool,
    /// Whether the node has started again.
    pub(super) has_restarted: bool,
}

impl Cause {
    pub(super) fn new(topology: &TopologyName, reason: &str) -> Self {
        Self { topology: Some(topology.clone()), reason: Some(reason.into()), ..Self::default() }
    }
}
