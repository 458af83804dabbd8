//! Delays connections to a node that may have just been paused, so that it can't split the healthy nodes.
//!
//! With `prevent_overlapping_partitions`, a node reports each connection that it loses to its peers, and
//! their `global` disconnects the lost node too. A node that resumes after a long pause finds all its
//! connections closed. If it has already reconnected when it reports that, the healthy nodes disconnect from
//! each other. So we connect two nodes only once both respond, and have had time to send their reports.
//!
//! This can't help if the application or other code opens the connection. `cluster_host_connector.erl` in the Elixir
//! package follows the same rule, and lists the races that remain.

use std::{collections::BTreeSet, time::Duration};

use cluster_sdk::NodeName;
use tokio::time::Instant;

/// How long a resumed node gets to send its reports.
const SETTLE: Duration = Duration::from_secs(1);
/// A node that takes longer to answer a probe may have resumed in the meantime.
const PROMPT_MAX: Duration = Duration::from_millis(250);
/// Maximum number of suspects. Beyond it, the first by name is forgotten.
const SUSPECTS_MAX: usize = 10_000;

/// Signs that nodes were paused.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// Nodes that may have been paused: their connection was lost, or their last probe got no answer.
    suspects: BTreeSet<NodeName>,
    /// When we last reattached to the local node without it having restarted.
    pub(super) local_resumed_at: Option<Instant>,
}

impl Pauses {
    pub(super) fn set_suspect(&mut self, node: &NodeName, is_suspect: bool) {
        if !is_suspect {
            self.suspects.remove(node);
        } else if self.suspects.insert(node.clone()) && self.suspects.len() > SUSPECTS_MAX {
            self.suspects.pop_first();
        }
    }

    /// Returns how long to wait before connecting to a node. Both nodes have answered a probe that started at
    /// `probed`.
    pub(super) fn wait(&self, node: &NodeName, probed: Instant, now: Instant) -> Duration {
        let has_resumed = self.local_resumed_at.is_some_and(|at| now < at + SETTLE);
        if has_resumed || self.suspects.contains(node) || now > probed + PROMPT_MAX {
            SETTLE
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sign_of_a_pause_is_enough_to_wait() {
        let (node, now) = (NodeName::try_new("a@h").unwrap(), Instant::now());
        let later = |milliseconds| now + Duration::from_millis(milliseconds);
        let mut suspecting = Pauses::default();
        suspecting.set_suspect(&node, true);
        let resumed = Pauses { local_resumed_at: Some(now), ..Pauses::default() };

        assert_eq!(Pauses::default().wait(&node, now, later(10)), Duration::ZERO);
        assert_eq!(Pauses::default().wait(&node, now, later(500)), SETTLE, "a slow answer");
        assert_eq!(suspecting.wait(&node, now, later(10)), SETTLE);
        assert_eq!(resumed.wait(&node, now, later(10)), SETTLE);
        assert_eq!(resumed.wait(&node, later(2_000), later(2_010)), Duration::ZERO);
    }
}
