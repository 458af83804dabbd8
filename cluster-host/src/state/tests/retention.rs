//! How many events the log keeps.

use cluster_core::{Delivery, Epoch, EventKind, EventLog, LogOptions, MemberState, Snapshot, Start};
use libcluster_engine::{EventWriter, RETENTION_EVENTS_MIN};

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

/// Without a bound in bytes, three members would keep 200,000 events until they had made as many again.
#[test]
fn a_cluster_that_was_briefly_huge_does_not_keep_its_events() {
    let mut writer = writer();
    publish(&mut writer, 50_000, &[EventKind::NodeDiscovered, EventKind::NodeUp]);
    assert!(retains(&writer, 100_000));

    publish(&mut writer, 50_000, &[EventKind::NodeDown, EventKind::NodeLeft]);
    assert!(retains(&writer, 10_000) && !retains(&writer, 20_000));
}

#[test]
fn one_large_member_cannot_fill_the_log_of_a_small_cluster() {
    let mut writer = writer();
    let mut member = bare_member("large@h", MemberState::Up);
    member.attributes = [("note", "x".repeat(16_000).as_str())].into_iter().collect();
    for _ in 0..1_000 {
        let (_, mut snapshot) = writer.log().snapshot();
        let event = event(snapshot.revision + 1, EventKind::NodeUpdated, Some(member.clone()));
        snapshot.apply(&event);
        writer.publish(vec![event], snapshot);
    }
    assert!(retains(&writer, 400) && !retains(&writer, 600));
}
