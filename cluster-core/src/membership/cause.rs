//! Why a member changed.

use cluster_types::{Reason, ReasonCode, TopologyName};

use crate::connections::Recovery;

/// What triggered an update. The resulting events pass it on.
#[derive(Debug, Clone, Default)]
pub(super) struct Cause {
    pub(super) topology: Option<TopologyName>,
    pub(super) reason: Option<Reason>,
    /// Whether a connection attempt has failed.
    pub(super) has_failed: bool,
    pub(super) recovery: Recovery,
}

impl Cause {
    pub(super) fn new(topology: &TopologyName, reason: Option<Reason>) -> Self {
        Self { topology: Some(topology.clone()), reason, ..Self::default() }
    }

    /// Blames a configuration change.
    pub(super) fn reconfigured(topology: &TopologyName, reason: &str) -> Self {
        Self::new(topology, Some(ReasonCode::Reconfigured.because(reason)))
    }
}
