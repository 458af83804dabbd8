//! When to remove a node that its strategy has stopped reporting.

use std::time::Duration;

/// Controls the removal of nodes that disappear from their strategy's answers.
///
/// A node that leaves is removed immediately, whatever these settings are.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PrunePolicy {
    /// Whether missing nodes stay until an operator removes them with
    /// [`Membership::forget`](crate::Membership::forget).
    pub never: bool,
    /// How long a node stays after the first complete answer that has other nodes but not this one. The default of 10 s
    /// is two of libcluster's polling intervals, so a single stale answer removes nothing. A longer time tolerates
    /// slower caches, but without a connector it also keeps a dead node `up` for longer.
    pub after: Duration,
    /// How long a node stays while all answers are empty. An empty answer is more likely a mistake, such as a deleted
    /// Service, than the end of every node. The default of five minutes leaves time to fix it.
    pub hold: Duration,
}

impl Default for PrunePolicy {
    fn default() -> Self {
        Self { never: false, after: Duration::from_secs(10), hold: Duration::from_mins(5) }
    }
}
