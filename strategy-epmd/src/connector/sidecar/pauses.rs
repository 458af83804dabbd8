//! Keeps a paused node from splitting the healthy nodes.
//!
//! A node that continues after a pause finds its connections closed, and reports each loss to all nodes that
//! it is connected to. Over a new connection, these reports make `global` disconnect the healthy nodes from
//! each other. So two nodes are connected only if both answer, and both have had the time for their reports.

use std::{collections::BTreeSet, time::Duration};

use cluster_sdk::NodeName;
use tokio::time::Instant;

/// Time that a node has for its reports.
const SETTLE: Duration = Duration::from_secs(1);
/// A node that answers a probe later may have continued during the probe.
const PROMPT_MAX: Duration = Duration::from_millis(250);
/// Maximum number of suspects. Beyond it, the first by name is forgotten.
const SUSPECTS_MAX: usize = 10_000;

/// Signs that nodes were paused.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// Nodes whose connection was lost, or whose last probe got no answer.
    suspects: BTreeSet<NodeName>,
    /// Time when the local node answered again, after its connection to `cluster-host` had ended.
    pub(super) local_continued: Option<Instant>,
}

impl Pauses {
    pub(super) fn set_suspect(&mut self, node: &NodeName, is_suspect: bool) {
        if !is_suspect {
            self.suspects.remove(node);
        } else if self.suspects.insert(node.clone()) && self.suspects.len() > SUSPECTS_MAX {
            self.suspects.pop_first();
        }
    }

    /// Returns the time to wait before connecting a node. Both nodes have answered a probe that began at
    /// `probed`.
    pub(super) fn wait(&self, node: &NodeName, probed: Instant, now: Instant) -> Duration {
        let has_continued = self.local_continued.is_some_and(|continued| now < continued + SETTLE);
        if has_continued || self.suspects.contains(node) || now > probed + PROMPT_MAX {
            SETTLE
        } else {
            Duration::ZERO
        }
    }
}
