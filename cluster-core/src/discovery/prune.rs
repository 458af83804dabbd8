//! When a node is removed that its strategy does not report any more.

use std::time::Duration;

/// Settings for the removal of nodes that disappear from the answers of their strategy.
///
/// A node that leaves is removed immediately, whatever these settings are.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PrunePolicy {
    /// Whether missing nodes stay until an operator removes them with
    /// [`Membership::forget`](crate::Membership::forget).
    pub never: bool,
    /// Time from the first complete answer that contains other nodes, but not this one, to the removal of the
    /// node. The default of 10 s is two polling intervals of libcluster, so a single stale answer removes no
    /// node. A longer time tolerates caches that lag more, and keeps a dead node `up` longer if there is no
    /// connector.
    pub after: Duration,
    /// The same time while all answers are empty. An empty answer is more often a fault, such as a deleted
    /// Service, than the end of all nodes. The default of five minutes leaves time to correct it.
    pub hold: Duration,
}

impl Default for PrunePolicy {
    fn default() -> Self {
        Self { never: false, after: Duration::from_secs(10), hold: Duration::from_mins(5) }
    }
}
