//! How many events the log keeps.

use cluster_core::{Delivery, Epoch, EventKind, EventLog, LogOptions, MemberState, Snapshot, Start};
use libcluster::engine::{EventWriter, RETENTION_EVENTS_MIN};

use crate::api::tests::fake_host::{bare_member, event};

fn writer() -> EventWriter {
    let options = LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: RETENTION_EVENTS_MIN };
    EventWriter::new(EventLog::new(options, Snapshot::default()))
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
