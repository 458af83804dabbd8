//! Keeps track of when the local nodes have to be announced.

use std::time::{Duration, Instant};

/// How long a daemon waits for its nodes' first check results before it answers the other daemons. They give
/// a restart 4 s, so waiting for one slow check would take down all the nodes.
const FIRST_RESULTS_WAIT_MAX: Duration = Duration::from_secs(2);

/// What the other daemons have yet to hear.
#[derive(Debug)]
pub(super) struct Announcement {
    /// Whether a node may have changed since the failure detector last got them.
    pub(super) is_outdated: bool,
    /// Until when the first announcement waits for results. `None` once that's over.
    pub(super) waits_until: Option<Instant>,
}

impl Announcement {
    pub(super) fn new(now: Instant) -> Self {
        Self { is_outdated: true, waits_until: Some(now + FIRST_RESULTS_WAIT_MAX) }
    }
}
