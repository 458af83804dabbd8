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
pub(super) struct Retention {
    /// The most room that was needed in this turn and in the previous one, in events.
    peak: usize,
    previous_peak: usize,
    /// The number of events in this turn so far.
    events: usize,
}

impl Retention {
    /// Makes room for events that are about to be published.
    pub(super) fn record(&mut self, events: &[Event], after: &Snapshot) {
        if self.events >= self.events_max() {
            *self = Self { peak: 0, previous_peak: self.peak, events: 0 };
        }
        self.events = self.events.saturating_add(events.len());

        let left = events.iter().filter(|event| event.kind == EventKind::NodeLeft).count();
        let for_members = EVENTS_PER_MEMBER * (after.members.len() + left);
        // No client can read in the middle of a batch, so it has to fit however many events each member has in it.
        self.peak = self.peak.max(for_members).max(2 * events.len());
    }

    pub(super) fn events_max(&self) -> usize {
        RETENTION_EVENTS_MIN.max(self.peak).max(self.previous_peak)
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::{Delivery, Epoch, EventLog, LogOptions, MemberState, Start};

    use super::*;
    use crate::{
        api::tests::fake_host::{bare_member, event},
        state::EventWriter,
    };

    fn writer() -> EventWriter {
        let options = LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: RETENTION_EVENTS_MIN };
        EventWriter::without_disk(EventLog::new(options, Snapshot::default()))
    }

    /// Publishes one batch, with these events for each member.
    fn publish(writer: &mut EventWriter, members: usize, kinds: &[EventKind]) {
        let (_, mut snapshot) = writer.log().snapshot();
        let mut events = Vec::new();
        for number in 0..members {
            for kind in kinds {
                let member = bare_member(&format!("n{number}@h"), MemberState::Up);
                let mut event = event(snapshot.revision + 1, *kind, Some(member));
                if *kind == EventKind::NodeLeft {
                    event.member = None;
                }
                snapshot.apply(&event);
                events.push(event);
            }
        }
        writer.publish(events, snapshot);
    }

    fn retains(writer: &EventWriter, events: u64) -> bool {
        let mut cursor = writer.log().cursor();
        cursor.revision -= events;
        matches!(writer.log().subscribe(Start::After(cursor)).try_next(), Some(Delivery::Events(_)))
    }

    #[test]
    fn the_log_outlasts_a_mass_departure_and_then_shrinks() {
        let mut writer = writer();
        publish(&mut writer, 1_000, &[EventKind::NodeDiscovered, EventKind::NodeUp]);
        assert!(retains(&writer, 2_000));

        publish(&mut writer, 1_000, &[EventKind::NodeDown, EventKind::NodeLeft]);
        for _ in 0..10 {
            publish(&mut writer, 50, &[EventKind::NodeUpdated]);
        }
        assert!(retains(&writer, 2_500));

        for _ in 0..160 {
            publish(&mut writer, 50, &[EventKind::NodeUpdated]);
        }
        assert!(retains(&writer, 896) && !retains(&writer, 1_025));
    }

    #[test]
    fn one_batch_always_fits() {
        let mut writer = writer();
        publish(&mut writer, 300, &[EventKind::NodeUpdated; 10]);
        assert!(retains(&writer, 3_000));
    }
}
