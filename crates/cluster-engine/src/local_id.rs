//! Tells a daemon's nodes apart.

use std::sync::Arc;

/// One of the nodes that a daemon runs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum LocalId {
    /// The daemon's own node, which answers the failure detector.
    Daemon,
    /// The service with this key in [`DesiredState::services`](crate::DesiredState::services).
    Service(Arc<str>),
}
