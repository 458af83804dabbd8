//! The tests write a generated history. Each revision has a different event, so that lost, repeated and
//! reordered events are found.

mod damage;
mod failing;
mod killed;
mod peers;
mod queue;
mod restart;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use cluster_core::{
    Attributes, ConnectionState, Delivery, Epoch, Event, EventKind, EventLog, Member, MemberState,
    MemberTopology, NodeName, Snapshot, Subscription,
};

use super::{EventWriter, RestoredState, StateError, StateLimits, StoreKey};

/// Epoch of a new directory.
const FRESH: Epoch = Epoch(0xf);
/// Longer than any step takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);
/// A new generation starts often, and a slow disk is no failure.
const LIMITS: StateLimits = StateLimits {
    retention_events_max: 100,
    close_max: DEADLINE,
    write_max: DEADLINE,
    waiting_events_max: 16_384,
    retry_interval: DEADLINE,
    journal_events_max: 20,
    journal_bytes_max: 1 << 20,
    generations_max: 12,
};

fn key() -> StoreKey {
    StoreKey { cluster: "shop".to_owned(), node: Some(name("me@h")), boot_id: Some("first".to_owned()) }
}

fn name(name: &str) -> NodeName {
    NodeName::try_new(name).unwrap()
}

fn at(revision: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(1_000 * revision + revision % 1_000)
}

/// The event of a revision. Seven nodes join, change and leave.
fn event(revision: u64) -> Event {
    let node = name(&format!("n{}@h", revision % 7));
    let pick = |count: u64| usize::try_from(revision / 7 % count).unwrap();
    let is_gone = revision.is_multiple_of(13);
    let reason = revision.is_multiple_of(3).then(|| format!("at {revision}, \"quoted\"\n").into());
    let member = (!is_gone).then(|| {
        let connections = [
            ConnectionState::None,
            ConnectionState::Down,
            ConnectionState::Connecting,
            ConnectionState::Up,
            ConnectionState::Unknown,
        ];
        let states = [MemberState::Discovered, MemberState::Up, MemberState::Down, MemberState::Leaving];
        let report = MemberTopology::builder()
            .name("t".parse().unwrap())
            .connection(connections[pick(5)])
            .since(at(revision))
            .reason(reason.clone())
            .removed_at(None)
            .readiness(cluster_core::Readiness::Ready)
            .silent(false)
            .build();
        let revision_text = revision.to_string();
        let attributes: Attributes = [("zone", "eu"), ("at", revision_text.as_str())].into_iter().collect();
        Arc::new(
            Member::builder()
                .name(node.clone())
                .is_self(revision.is_multiple_of(7))
                .state(states[pick(4)])
                .incarnation(revision.is_multiple_of(2).then_some(u64::MAX - revision))
                .addresses(vec![format!("10.0.0.{}", revision % 7)].into())
                .attributes(attributes)
                .topologies(vec![report].into())
                .since(at(revision))
                .reason(reason.clone())
                .build(),
        )
    });
    if revision.is_multiple_of(11) {
        let topology = Some("t".parse().unwrap());
        let kind = EventKind::TopologyChanged;
        return Event::builder()
            .changed(Vec::new())
            .revision(revision)
            .kind(kind)
            .node(None)
            .member(None)
            .topology(topology)
            .status(None)
            .reason(reason)
            .at(at(revision))
            .is_isolated(false)
            .build();
    }
    let kind = if is_gone { EventKind::NodeLeft } else { EventKind::NodeUpdated };
    Event::builder()
        .changed(Vec::new())
        .revision(revision)
        .kind(kind)
        .node(Some(node))
        .member(member)
        .topology(None)
        .status(None)
        .reason(reason)
        .at(at(revision))
        .is_isolated(false)
        .build()
}

/// Returns the members after a revision.
fn snapshot(revision: u64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    (1..=revision).for_each(|revision| snapshot.apply(&event(revision)));
    snapshot
}

fn sources(fingerprint: &str) -> BTreeMap<cluster_core::TopologyName, String> {
    [("t".parse().unwrap(), fingerprint.to_owned())].into()
}

fn try_open(directory: &Path) -> Result<RestoredState, StateError> {
    RestoredState::open(directory, key(), LIMITS, FRESH)
}

fn open(directory: &Path) -> RestoredState {
    try_open(directory).unwrap()
}

fn writer(restored: RestoredState) -> EventWriter {
    EventWriter::with_disk(restored, fastrand::Rng::with_seed(7)).unwrap()
}

/// Publishes the events of these revisions one by one.
fn publish(writer: &mut EventWriter, revisions: std::ops::RangeInclusive<u64>) {
    let mut members = snapshot(revisions.start() - 1);
    for revision in revisions {
        let event = event(revision);
        members.apply(&event);
        writer.publish(vec![event], members.clone());
    }
}

#[track_caller]
fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async { tokio::time::timeout(DEADLINE, future).await }).unwrap()
}

#[track_caller]
fn wait_until(is_done: impl Fn() -> bool) {
    block_on(async {
        while !is_done() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
}

fn close(writer: EventWriter) {
    block_on(writer.close());
}

/// Writes the history up to a revision. Returns its epoch.
fn write_history(directory: &Path, revision: u64) -> Epoch {
    let mut writer = writer(open(directory));
    let log = writer.log().clone();
    writer.set_sources(&sources("one"));
    for first in (1..=revision).step_by(5) {
        let last = revision.min(first + 4);
        publish(&mut writer, first..=last);
        wait_until(|| log.revision() == last);
    }
    close(writer);
    log.epoch()
}

/// Checks that the restored state is the history up to a revision.
#[track_caller]
fn check_restored(restored: &RestoredState, epoch: Epoch, revision: u64) {
    assert_eq!(restored.failure, None);
    assert_eq!((restored.epoch, restored.snapshot.revision), (epoch, revision));
    assert_eq!(restored.snapshot.members, snapshot(revision).members);
    check_events(restored);
}

/// Checks that the events end at the revision of the snapshot, and that none is missing.
#[track_caller]
fn check_events(restored: &RestoredState) {
    let first = restored.snapshot.revision + 1 - restored.events.len() as u64;
    for (event, revision) in restored.events.iter().zip(first..) {
        assert_eq!(*event, self::event(revision));
    }
}

/// Returns everything that a subscriber can read now.
fn drain(subscription: &mut Subscription<Event, Snapshot>) -> Vec<String> {
    let mut received = Vec::new();
    while let Some(delivery) = subscription.try_next() {
        let cursor = subscription.cursor();
        match delivery {
            Delivery::Resync { .. } => received.push(format!("resync {}", cursor.revision)),
            Delivery::Events(batch) => {
                received.extend(batch.iter().map(|(revision, _)| revision.to_string()));
            }
        }
    }
    received
}
