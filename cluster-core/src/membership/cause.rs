//! Cause of a change of a member.

use crate::{
    connections::Recovery,
    name::TopologyName,
    reason::{Reason, ReasonCode},
};

/// Cause of a change, for the events.
#[derive(Debug, Clone, Default)]
pub(super) struct Cause {
    pub(super) topology: Option<TopologyName>,
    pub(super) reason: Option<Reason>,
    /// Whether an attempt to connect has failed.
    pub(super) has_failed: bool,
    pub(super) recovery: Recovery,
}

impl Cause {
    pub(super) fn new(topology: &TopologyName, reason: Option<Reason>) -> Self {
        Self { topology: Some(topology.clone()), reason, ..Self::default() }
    }

    /// Returns a change of the configuration as the cause.
    pub(super) fn reconfigured(topology: &TopologyName, reason: &str) -> Self {
        Self::new(topology, Some(ReasonCode::Reconfigured.because(reason)))
    }
}
