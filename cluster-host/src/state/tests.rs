//! The tests write a generated history. Each revision has a different event, so that lost, repeated and
//! reordered events are found.

mod damage;
mod failing;
mod peers;
mod restart;
mod retention;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use cluster_core::{
    Attributes, ConnectionState, Delivery, Epoch, Event, EventKind, Member, MemberState, MemberTopology,
    NodeName, Snapshot, Subscription,
};

use super::{History, RestoredState, StateError, StoreKey};

/// The epoch of [`write_history`], and the one that a later start begins if it has to.
const FIRST: Epoch = Epoch(1);
const FRESH: Epoch = Epoch(0xf);
/// Longer than any step takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);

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
    RestoredState::open(directory, key())
}

fn open(directory: &Path) -> RestoredState {
    try_open(directory).unwrap()
}

fn writer(restored: RestoredState) -> History {
    History::with_disk(restored, FRESH, DEADLINE).unwrap()
}

/// Publishes the events of these revisions one by one.
fn publish(writer: &mut History, revisions: std::ops::RangeInclusive<u64>) {
    let mut members = snapshot(revisions.start() - 1);
    for revision in revisions {
        let event = event(revision);
        members.apply(&event);
        writer.events.publish(vec![event], members.clone());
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

fn close(writer: History) {
    block_on(writer.events.close());
}

#[track_caller]
fn wait_saved(writer: &History) {
    let status = writer.status.clone();
    block_on(async {
        while status.wait_saved(writer.events.log().revision()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
}

/// Writes the history up to a revision, of which the second half is appended, and stops cleanly.
fn write_history(directory: &Path, revision: u64) {
    let mut writer = History::with_disk(open(directory), FIRST, DEADLINE).unwrap();
    writer.events.set_sources(&sources("one"));
    publish(&mut writer, 1..=revision / 2);
    wait_saved(&writer);
    publish(&mut writer, revision / 2 + 1..=revision);
    close(writer);
}

/// Checks that the restored state is the history up to a revision.
#[track_caller]
fn check_restored(restored: &RestoredState, epoch: Epoch, revision: u64) {
    let content = &restored.content;
    assert_eq!((content.epoch, content.snapshot.revision), (Some(epoch), revision));
    assert_eq!(content.snapshot.members, snapshot(revision).members);
    check_events(restored);
}

/// Checks that the events end at the revision of the snapshot, and that none is missing.
#[track_caller]
fn check_events(restored: &RestoredState) {
    let content = &restored.content;
    let first = content.snapshot.revision + 1 - content.events.len() as u64;
    for (event, revision) in content.events.iter().zip(first..) {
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
