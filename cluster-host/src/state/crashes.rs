//! What remains of the epochs that didn't end with a clean stop.

use cluster_core::{Cursor, Epoch, Health, MissingCause, Snapshot};
use serde::{Deserialize, Serialize};

/// A hook that has been stuck for more crashes than this only gets a resync.
const CRASHES_MAX: usize = 16;

/// The last saved event of each recent epoch, oldest first.
///
/// A new epoch inherits the saved events along with their revisions. This list lets a hook find the ones it hasn't had.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Crashes(Vec<Cursor>);

impl Crashes {
    pub(crate) fn push(&mut self, last_saved: Cursor) {
        self.0.push(last_saved);
        self.0.drain(..self.0.len().saturating_sub(CRASHES_MAX));
    }

    /// Returns the revision after which a subscriber at `position` lacks the saved events, if its epoch has crashed.
    pub(crate) fn resume_after(&self, position: Cursor) -> Option<u64> {
        let last_saved = self.0.iter().find(|end| end.epoch == position.epoch)?;
        Some(position.revision.min(last_saved.revision))
    }

    /// Returns the epoch that first published an event, unless that is the current one.
    pub(crate) fn epoch_of(&self, revision: u64) -> Option<Epoch> {
        self.0.iter().find(|end| revision <= end.revision).map(|end| end.epoch)
    }
}

/// Whether every source has answered since the daemon started. Until then, a member that joined just before a crash may
/// be missing, and a resync would make it appear to leave.
pub(crate) fn has_recovered(snapshot: &Snapshot) -> bool {
    snapshot.topologies.values().all(|status| match status.health {
        Health::Starting => false,
        // A topology with seeds is running before they have answered.
        Health::Running => status.answered && status.seeds_answer != Some(false),
        // Restored members count as an answer too, so look at what the source has said about them.
        _ => status.answered && status.missing.iter().all(|node| node.cause != MissingCause::NoAnswer),
    })
}
