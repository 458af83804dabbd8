//! Decides how many events the log keeps.

use cluster_core::{Event, EventKind, Snapshot};
use serde::{Deserialize, Serialize};

/// How many events the log has room for in a small cluster. A large one gets four for each member.
pub const RETENTION_EVENTS_MIN: usize = 1_024;
/// A member's life takes four events: discovered, up, down and left.
const EVENTS_PER_MEMBER: usize = 4;

/// Sizes the log for the cluster's recent peak.
///
/// Time is measured in *turns*, in each of which the log replaces all its events. A peak counts for its own turn and the
/// next, so the log doesn't shrink under a client that is still reading about the members that have left.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Retention {
    /// The most room that was needed in this turn and in the previous one, in events.
    peak: usize,
    previous_peak: usize,
    /// The number of events in this turn so far.
    events: usize,
}

impl Retention {
    /// Makes room for events that are about to be published.
    pub fn record(&mut self, events: &[Event], after: &Snapshot) {
        if self.events >= self.events_max() {
            *self = Self { peak: 0, previous_peak: self.peak, events: 0 };
        }
        self.events = self.events.saturating_add(events.len());

        let left = events.iter().filter(|event| event.kind == EventKind::NodeLeft).count();
        let for_members = EVENTS_PER_MEMBER * (after.members.len() + left);
        // No client can read in the middle of a batch, so it has to fit however many events each member has in it.
        self.peak = self.peak.max(for_members).max(2 * events.len());
    }

    /// Returns how many events the log should keep.
    pub fn events_max(&self) -> usize {
        RETENTION_EVENTS_MIN.max(self.peak).max(self.previous_peak)
    }
}
