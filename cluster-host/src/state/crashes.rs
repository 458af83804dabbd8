//! What remains of the epochs that didn't end with a clean stop.

use std::time::{Duration, Instant};

use cluster_core::{
    Cursor, Delivery, Epoch, Event, EventKind, EventLog, Health, MemberState, MissingCause, Snapshot, Start,
};
use serde::{Deserialize, Serialize};

use crate::clock;

/// A hook that has been stuck for more crashes than this only gets a resync.
const CRASHES_MAX: usize = 16;
/// How long working sources get to answer, even if a member fails meanwhile. Otherwise, the quickest one would end the
/// wait for the others, merely by repeating a departure that wasn't saved.
const ANSWERS_GRACE_PERIOD: Duration = Duration::from_secs(3);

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

    /// Returns the last revision that was saved before the latest crash.
    pub(crate) fn last_saved(&self) -> Option<u64> {
        self.0.last().map(|end| end.revision)
    }

    /// Returns the epoch that first published an event, unless that is the current one.
    pub(crate) fn epoch_of(&self, revision: u64) -> Option<Epoch> {
        self.0.iter().find(|end| revision <= end.revision).map(|end| end.epoch)
    }
}

/// Whether to send the resync after a crash that left the log at the revision `last_saved`.
///
/// Until every source has answered, a member that joined just before the crash may be missing, and a resync would make it
/// appear to leave. But a source may be down, and failover can't wait for that.
pub(crate) fn is_resync_due(log: &EventLog, last_saved: u64, uptime: Duration) -> bool {
    // Until the new epoch's first event, the topologies are those from before the crash.
    let (revision, snapshot) = log.snapshot();
    if (revision > last_saved || snapshot.topologies.is_empty()) && have_sources_answered(&snapshot) {
        return true;
    }
    if uptime < ANSWERS_GRACE_PERIOD {
        return false;
    }

    let mut news = log.subscribe(Start::After(Cursor { epoch: log.epoch(), revision: last_saved }));
    while let Some(delivery) = news.try_next() {
        match delivery {
            Delivery::Events(batch) if !batch.events().iter().any(needs_failover) => {}
            _ => return true,
        }
    }
    false
}

/// Waits until the resync [is due](is_resync_due). That may be never, so callers need a deadline.
pub(crate) async fn wait_resync_due(log: &EventLog, last_saved: u64, started_at: Instant) {
    let grace_end = started_at + ANSWERS_GRACE_PERIOD;
    loop {
        let changed = log.changed();
        let now = clock::now().instant;
        if is_resync_due(log, last_saved, now.saturating_duration_since(started_at)) {
            return;
        }

        tokio::select! {
            Some(()) = changed => {}
            () = clock::sleep_until((now < grace_end).then_some(grace_end)) => {}
        }
    }
}

/// Whether an event takes another member out of service.
fn needs_failover(event: &Event) -> bool {
    match &event.member {
        Some(member) if member.is_local() => false,
        Some(member) => event.kind == EventKind::NodeDown || member.state == MemberState::Leaving,
        None => event.kind == EventKind::NodeLeft,
    }
}

fn have_sources_answered(snapshot: &Snapshot) -> bool {
    snapshot.topologies.values().all(|status| match status.health {
        Health::Starting => false,
        // A topology with seeds is running before they have answered.
        Health::Running => status.answered && status.seeds_answer != Some(false),
        // Restored members count as an answer too, so look at what the source has said about them.
        _ => status.answered && status.missing.iter().all(|node| node.cause != MissingCause::NoAnswer),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster_core::{LogOptions, TopologyStatus};
    use serde_json::{from_value, json};

    use super::*;

    const TIME: &str = "2026-01-01T00:00:00.000000Z";

    #[test]
    fn a_silent_source_delays_the_resync_only_until_a_member_fails_or_drains() {
        let mut snapshot = Snapshot::default();
        let starting: TopologyStatus = from_value(
            json!({ "health": "starting", "since": TIME, "answered": true, "missing": [], "unmanaged": [] }),
        )
        .unwrap();
        snapshot.topologies = Arc::new([("t".parse().unwrap(), Arc::new(starting))].into());

        for (kind, state, expected) in
            [("node_up", "up", false), ("node_down", "down", true), ("node_updated", "leaving", true)]
        {
            let member = json!({
                "name": "a@h", "self": false, "state": state, "addresses": [], "attributes": {}, "topologies": [], "since": TIME,
            });
            let event = json!({ "revision": 1, "type": kind, "node": "a@h", "member": member, "at": TIME });

            let options = LogOptions { epoch: Epoch(2), revision: 0, retention_events_max: 16 };
            let log = EventLog::new(options, Snapshot::default());
            log.publish([from_value(event).unwrap()], snapshot.clone());
            assert!(!is_resync_due(&log, 0, Duration::from_secs(1)));

            let uptime = Duration::from_secs(3);
            assert_eq!(is_resync_due(&log, 0, uptime), expected, "{kind}");
            assert!(!is_resync_due(&log, 1, uptime), "an event from before the crash is no news");
        }
    }
}
