//! The wait for the other daemons' services after a start.
//!
//! A source only reports the daemons' nodes, and their services arrive later, through the failure detector. The detector
//! holds a daemon's first answer back until it has that daemon's services. So until a node has answered, any service
//! may have instances there.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use cluster_types::{NodeName, internal::later};

/// How long a daemon waits for the services of one that it has just found.
///
/// They normally take a few round trips, but an overloaded machine needs seconds. Until they arrive, even a misspelled
/// service gets an error rather than an empty answer, so the wait has to end.
pub const SERVICES_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct FirstProbes {
    /// The nodes whose first answer is still to be expected.
    pending: BTreeSet<NodeName>,
    /// When the wait ends. `None` until it has begun.
    deadline: Option<Instant>,
}

impl FirstProbes {
    pub(crate) fn set(&mut self, name: &NodeName, is_pending: bool) {
        if is_pending {
            self.pending.insert(name.clone());
        } else {
            self.pending.remove(name);
        }
    }

    /// Begins the wait, unless it has begun already.
    pub(super) fn begin(&mut self, now: Instant) {
        self.deadline.get_or_insert_with(|| later(now, SERVICES_WAIT_MAX));
    }

    /// Lets the wait begin again.
    pub(super) fn reset(&mut self) {
        self.deadline = None;
    }

    /// Returns when the wait ends at the latest, or `None` if there is nothing to wait for.
    pub(super) fn awaited_until(&self, now: Instant) -> Option<Instant> {
        self.deadline.filter(|deadline| now < *deadline && !self.pending.is_empty())
    }
}
