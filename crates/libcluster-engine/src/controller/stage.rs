//! How far a controller has come on its way to a stop.

use std::{collections::BTreeSet, time::Instant};

use cluster_core::LocalKey;
use cluster_types::{ExportKind, StopReason};

use super::failure_detector::FailureDetector;

/// The stages, in their order.
///
/// | Stage | Skipped if | Ends when |
/// |---|---|---|
/// | `Running` | | the engine is asked to stop |
/// | `LastChecks` | it's clear which nodes leave | each check has a result |
/// | `Goodbye` | all nodes stay, or there is no failure detector | every copy of the goodbye is out |
/// | `Exits`, of the strategies | | they have exited, or at the deadline |
/// | `Exits`, of the connectors | | likewise |
#[derive(Debug)]
pub(super) enum Stage {
    Running,
    /// Everything keeps running, so that the daemon still answers pings and commands.
    LastChecks {
        awaited: BTreeSet<LocalKey>,
        failed: BTreeSet<LocalKey>,
    },
    /// Only the detector runs. A copy may be waiting for a handshake, so it keeps reading, at least until `open_until`.
    Goodbye {
        detector: Box<FailureDetector>,
        open_until: Instant,
        /// What the strategies will be told. It's `Restart` if only some of the nodes leave.
        reason: StopReason,
    },
    /// The instances of one kind have been asked to stop.
    Exits {
        kind: ExportKind,
        deadline: Instant,
    },
    Stopped,
}

impl Stage {
    /// Returns when a stage of the stop needs [`Input::Timeout`](super::Input::Timeout).
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Goodbye { detector, .. } if detector.protocol.is_saying_goodbye() => {
                Some(detector.protocol.poll_timeout())
            }
            Self::Goodbye { open_until: deadline, .. } | Self::Exits { deadline, .. } => Some(*deadline),
            Self::Running | Self::LastChecks { .. } | Self::Stopped => None,
        }
    }

    /// Returns the detector while it says goodbye.
    pub(super) fn detector(&self) -> Option<&FailureDetector> {
        if let Self::Goodbye { detector, .. } = self { Some(detector) } else { None }
    }

    pub(super) fn detector_mut(&mut self) -> Option<&mut FailureDetector> {
        if let Self::Goodbye { detector, .. } = self { Some(detector) } else { None }
    }
}
