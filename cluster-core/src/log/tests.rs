use std::{
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    task::{Context, Poll, Wake, Waker},
    thread,
    time::Duration,
};

use proptest::prelude::*;

use super::*;

/// Longer than each test takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

const EPOCH: Epoch = Epoch(7);

fn empty<E, S>(revision: u64, retention_events_max: usize, snapshot: S) -> Log<E, S> {
    Log::new(LogOptions { epoch: EPOCH, revision, retention_events_max }, snapshot)
}

fn at(revision: u64) -> Cursor {
    Cursor { epoch: EPOCH, revision }
}

/// Returns all available deliveries as a string.
fn drain(subscription: &mut Subscription<u64, u64>) -> String {
    let next = std::iter::from_fn(|| subscription.try_next());
    let deliveries: Vec<String> = next
        .flat_map(|delivery| match delivery {
            Delivery::Resync { revision, snapshot, .. } => vec![format!("resync@{revision}={snapshot}")],
            Delivery::Events(batch) => {
                batch.iter().map(|(revision, event)| format!("{revision}:{event}")).collect()
            }
        })
        .collect();
    deliveries.join(" ")
}

/// A subscription continues at an available cursor. For a cursor of another epoch, a future one, and one that
/// is too old, it starts with a resync. Afterwards, all receive the new events.
#[test]
fn subscriptions_start_at_a_cursor_or_with_a_resync() {
    let other_epoch = |revision| Start::After(Cursor { epoch: Epoch(8), revision });
    let starts = [
        (Start::Snapshot, "resync@105=1005 | 106:6"),
        (Start::Now, " | 106:6"),
        (Start::After(at(105)), " | 106:6"),
        (Start::After(at(103)), "104:4 105:5 | 106:6"),
        (Start::After(at(101)), "102:2 103:3 104:4 105:5 | 106:6"),
        (Start::After(at(100)), "resync@105=1005 | 106:6"),
        (Start::After(at(0)), "resync@105=1005 | 106:6"),
        (Start::After(at(106)), "resync@105=1005 | 106:6"),
        (Start::After(at(u64::MAX)), "resync@105=1005 | 106:6"),
        (other_epoch(103), "resync@105=1005 | 106:6"),
    ];
    for (start, expected) in starts {
        let log = empty(100, 4, 1_000);
        log.publish([1, 2, 3, 4, 5], 1_005);
        let mut subscription = log.subscribe(start);
        let first = drain(&mut subscription);
        log.publish([6], 1_006);
        assert_eq!(format!("{first} | {}", drain(&mut subscription)), expected, "{start:?}");
        assert_eq!(subscription.cursor(), at(106), "{start:?}");
    }
}

/// The decision is made when the subscription starts. It does not change when the log reaches the requested
/// revision later. The cursor of a subscription that has not returned anything starts another one in the same
/// way.
#[test]
fn an_unknown_cursor_gives_a_resync_although_the_log_reaches_it_later() {
    let unknown = [at(3), at(u64::MAX), Cursor { epoch: Epoch(8), revision: 0 }];
    for start in unknown.map(Start::After).into_iter().chain([Start::Snapshot]) {
        let log = empty(0, 100, 0);
        let mut first = log.subscribe(start);
        let mut second = log.subscribe(Start::After(first.cursor()));
        log.publish([1, 2, 3, 4, 5], 15);
        assert_eq!(drain(&mut first), "resync@5=15", "{start:?}");
        assert_eq!(drain(&mut second), "resync@5=15", "{start:?}");
    }
}

#[test]
fn a_subscriber_that_is_too_slow_gets_one_resync() {
    let log = empty(0, 10, 0);
    let mut subscription = log.subscribe(Start::Now);
    log.publish(1..=10, 10);
    assert_eq!(subscription.cursor(), at(0));
    log.publish([11], 11);
    assert_eq!(drain(&mut subscription), "resync@11=11");
    log.publish([12, 13], 13);
    assert_eq!(drain(&mut subscription), "12:12 13:13");
    log.publish(14..=100, 100);
    assert_eq!(drain(&mut subscription), "resync@100=100");
    assert_eq!((log.revision(), log.snapshot(), drain(&mut subscription)), (100, (100, 100), String::new()));
}

#[test]
fn without_retention_each_delivery_is_a_resync() {
    let log = empty(0, 0, 0);
    let mut subscription = log.subscribe(Start::Now);
    log.publish([1], 1);
    assert_eq!(drain(&mut subscription), "resync@1=1");
    log.publish([2, 3], 3);
    assert_eq!(drain(&mut subscription), "resync@3=3");
    assert_eq!(drain(&mut log.subscribe(Start::After(at(3)))), "");
}

#[test]
fn publishing_no_events_replaces_the_snapshot_and_wakes_no_subscriber() {
    let log = empty::<u64, _>(5, 10, 50);
    let (wakes, waker) = counting_waker();
    let mut subscription = log.subscribe(Start::Now);
    assert!(poll(&mut subscription, &waker).is_pending());
    log.publish([], 99);
    assert_eq!((log.snapshot(), wakes.count()), ((5, 99), 0));
}

#[test]
fn a_closed_log_returns_the_remaining_events_and_accepts_no_new_ones() {
    let log = empty(0, 100, 0);
    let mut reader = log.subscribe(Start::Now);
    log.publish([1, 2], 3);
    log.close();
    log.publish([3], 6);
    let waker = Waker::noop();
    assert!(
        matches!(poll(&mut reader, waker), Poll::Ready(Some(Delivery::Events(batch))) if batch.len() == 2)
    );
    assert!(matches!(poll(&mut reader, waker), Poll::Ready(None)));
    assert!(matches!(poll(&mut reader, waker), Poll::Ready(None)));
    assert_eq!(drain(&mut log.subscribe(Start::Snapshot)), "resync@2=3");
}

#[test]
fn dropping_the_last_handle_closes_the_log() {
    let log = empty::<u64, u64>(0, 10, 0);
    let (wakes, waker) = counting_waker();
    let mut subscription = log.subscribe(Start::Now);
    assert!(poll(&mut subscription, &waker).is_pending());
    let clone = log.clone();
    drop(log);
    assert_eq!(wakes.count(), 0);
    drop(clone);
    assert_eq!(wakes.count(), 1);
    assert!(matches!(poll(&mut subscription, &waker), Poll::Ready(None)));
}

// Wakers

#[derive(Default)]
struct CountingWaker(AtomicUsize);

impl CountingWaker {
    fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

impl Wake for CountingWaker {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

fn counting_waker() -> (Arc<CountingWaker>, Waker) {
    let counter = Arc::new(CountingWaker::default());
    (Arc::clone(&counter), counter.into())
}

fn poll<E, S: Clone>(subscription: &mut Subscription<E, S>, waker: &Waker) -> Poll<Option<Delivery<E, S>>> {
    subscription.poll_next(&mut Context::from_waker(waker))
}

fn waker_places<E, S>(log: &Log<E, S>) -> usize {
    log.shared().lock().wakers.len()
}

#[test]
fn a_burst_of_events_wakes_a_waiting_subscriber_once() {
    let log = empty(0, 1_000, 0);
    let (wakes, waker) = counting_waker();
    let mut subscription = log.subscribe(Start::Now);
    for round in 1..=3 {
        assert!(poll(&mut subscription, &waker).is_pending());
        for number in 0..100 {
            log.publish([number], number);
        }
        assert_eq!(wakes.count(), round);
        assert!(poll(&mut subscription, &waker).is_ready());
        log.publish([0], 0);
        assert_eq!(wakes.count(), round);
        while subscription.try_next().is_some() {}
    }
}

#[test]
fn only_the_waker_of_the_last_poll_is_kept() {
    let log = empty(0, 10, 0);
    let mut subscription = log.subscribe(Start::Now);
    let (first, first_waker) = counting_waker();
    let (second, second_waker) = counting_waker();
    for waker in [&first_waker, &second_waker, &first_waker, &second_waker] {
        assert!(poll(&mut subscription, waker).is_pending());
    }
    assert_eq!((waker_places(&log), Arc::strong_count(&first)), (1, 2));
    log.publish([1], 1);
    assert_eq!((first.count(), second.count()), (0, 1));
}

/// A dropped subscription removes its own waker, and never that of another subscription.
#[test]
fn a_dropped_subscription_is_not_woken_and_frees_its_place() {
    let log = empty(0, 10, 0);
    let (kept, kept_waker) = counting_waker();
    let (dropped, dropped_waker) = counting_waker();
    let mut kept_subscription = log.subscribe(Start::Now);
    assert!(poll(&mut kept_subscription, &kept_waker).is_pending());
    for _ in 0..1_000 {
        let mut subscription = log.subscribe(Start::Now);
        assert!(poll(&mut subscription, &dropped_waker).is_pending());
        assert_eq!(log.subscribers(), 2);
    }
    assert_eq!((log.subscribers(), waker_places(&log), Arc::strong_count(&dropped)), (1, 1, 2));

    let mut last = log.subscribe(Start::Now);
    assert!(poll(&mut last, &dropped_waker).is_pending());
    log.publish([1], 1);
    assert!(poll(&mut kept_subscription, &kept_waker).is_ready());
    assert!(poll(&mut kept_subscription, &kept_waker).is_pending());
    drop(last);
    log.publish([2], 2);
    assert_eq!((kept.count(), dropped.count()), (2, 1));
}

#[test]
fn places_freed_before_an_event_are_not_reused_after_it() {
    let log = empty(0, 10, 0);
    let waiting = |waker: &Waker| {
        let mut subscription = log.subscribe(Start::Now);
        assert!(poll(&mut subscription, waker).is_pending());
        subscription
    };
    let _first = waiting(Waker::noop());
    drop(waiting(Waker::noop()));
    log.publish([1], 1);
    let (dropped, dropped_waker) = counting_waker();
    let (kept, kept_waker) = counting_waker();
    let dropped_subscription = waiting(&dropped_waker);
    let _kept_subscription = waiting(&kept_waker);
    drop(dropped_subscription);
    log.publish([2], 2);
    assert_eq!((dropped.count(), kept.count()), (0, 1));
}

#[test]
fn wakers_may_use_the_log() {
    struct UsesLog(Log<u64, u64>);
    impl Wake for UsesLog {
        fn wake(self: Arc<Self>) {
            let (revision, snapshot) = self.0.snapshot();
            self.0.publish([self.0.subscribers() as u64], snapshot + revision);
        }
    }
    let log = empty(0, 10, 0);
    let mut subscription = log.subscribe(Start::Now);
    let waker = Arc::new(UsesLog(log.clone())).into();
    assert!(poll(&mut subscription, &waker).is_pending());
    log.publish([10], 10);
    assert_eq!(drain(&mut subscription), "1:10 2:1");
    assert_eq!(log.snapshot(), (2, 11));
}

/// Half of the tasks cancel `next` again and again.
#[tokio::test]
async fn each_task_receives_all_events_although_reads_are_cancelled() {
    let log = empty(0, 1_000, 0);
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..100 {
        let mut subscription = log.subscribe(Start::Now);
        tasks.spawn(async move {
            let mut seen = Vec::<u64>::new();
            loop {
                let delivery = if number % 2 == 0 {
                    subscription.next().await
                } else {
                    tokio::select! {
                        biased;
                        delivery = subscription.next() => delivery,
                        () = tokio::task::yield_now() => continue,
                    }
                };
                match delivery {
                    Some(Delivery::Events(batch)) => {
                        seen.extend(batch.events());
                    }
                    Some(Delivery::Resync { .. }) => panic!("a resync, although all events are retained"),
                    None => return seen,
                }
            }
        });
    }
    for burst in 0_u64..50 {
        log.publish(burst * 10..burst * 10 + 5, 0);
        log.publish(burst * 10 + 5..burst * 10 + 10, 0);
        tokio::task::yield_now().await;
    }
    log.close();
    let seen = tokio::time::timeout(DEADLINE, tasks.join_all()).await.unwrap();
    assert_eq!(seen, vec![(0..500).collect::<Vec<u64>>(); 100]);
}

// Threads

struct UnparkThread(thread::Thread);

impl Wake for UnparkThread {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Reads until the log is closed, reports each revision that it reaches, and returns the sum of the events.
fn follow(mut subscription: Subscription<u64, u64>, reached: &mpsc::Sender<u64>) -> u64 {
    let waker = Arc::new(UnparkThread(thread::current())).into();
    let (mut sum, mut known) = (0, subscription.cursor().revision);
    loop {
        let next = pin!(subscription.next()).poll(&mut Context::from_waker(&waker));
        match next {
            Poll::Pending => thread::park(),
            Poll::Ready(None) => return sum,
            Poll::Ready(Some(Delivery::Resync { revision, snapshot, .. })) => {
                assert!(revision > known, "a resync must have a newer revision");
                (sum, known) = (snapshot, revision);
                reached.send(known).unwrap();
            }
            Poll::Ready(Some(Delivery::Events(batch))) => {
                for (revision, event) in batch.iter() {
                    assert_eq!(revision, known + 1, "an event is lost, repeated or out of order");
                    (sum, known) = (sum + event, revision);
                }
                reached.send(known).unwrap();
            }
        }
    }
}

/// First, the publisher waits for all readers after each step, so that they wait in between. Then it
/// publishes without waiting. One of the logs retains so few events that readers miss some.
#[test]
fn readers_on_other_threads_have_the_correct_state_under_load() {
    const READERS: usize = 4;
    for retention_events_max in [20, 1 << 20] {
        let log = empty(0, retention_events_max, 0);
        let mut sum = 0;
        let mut publish = |count: u64| {
            let events: Vec<u64> = (0..count).map(|number| log.revision() * 31 + number).collect();
            sum += events.iter().sum::<u64>();
            log.publish(events, sum);
            sum
        };
        thread::scope(|scope| {
            let (readers, progress): (Vec<_>, Vec<_>) = (0..READERS)
                .map(|_reader| {
                    let (reached, progress) = mpsc::channel();
                    let subscription = log.subscribe(Start::Now);
                    (scope.spawn(move || follow(subscription, &reached)), progress)
                })
                .unzip();
            for step in 0..2_000 {
                publish(1 + step % 3);
                for progress in &progress {
                    while progress.recv_timeout(DEADLINE).unwrap() != log.revision() {}
                }
            }
            for step in 0..20_000 {
                publish(1 + step % 5);
            }
            let sum = publish(1);
            log.close();
            for (reader, progress) in readers.into_iter().zip(progress) {
                while progress.recv_timeout(DEADLINE).unwrap() != log.revision() {}
                assert_eq!(reader.join().unwrap(), sum);
            }
        });
        assert_eq!((log.subscribers(), log.snapshot()), (0, (log.revision(), sum)));
    }
}

#[test]
fn all_readers_see_the_events_of_several_publishers_in_the_same_order() {
    let log = empty(0, 1 << 20, ());
    let mut readers = [log.subscribe(Start::Now), log.subscribe(Start::Now)];
    thread::scope(|scope| {
        for publisher in 0..3 {
            let log = &log;
            scope.spawn(move || {
                for number in 0..1_000 {
                    log.publish([(publisher, number), (publisher, number)], ());
                }
            });
        }
    });
    let [one, other] = readers.each_mut().map(|reader| {
        let mut events = Vec::new();
        while let Some(Delivery::Events(batch)) = reader.try_next() {
            events.extend(batch.iter().map(|(revision, event)| (revision, *event)));
        }
        events
    });
    assert_eq!(one, other);
    assert!(one.iter().map(|(revision, _event)| *revision).eq(1..=6_000));
    for publisher in 0..3 {
        let own = one.iter().filter(|(_, event)| event.0 == publisher).map(|(_, event)| event.1);
        assert!(
            own.eq((0..1_000).flat_map(|number| [number, number])),
            "the order of each publisher is kept"
        );
    }
}

// Memory

/// A batch keeps at most its own segment in memory.
#[test]
fn events_beyond_the_retention_are_freed() {
    for retention_events_max in [0, 1, 7, 100, 5_000] {
        let alive = Arc::new(());
        let log = empty::<Arc<()>, ()>(0, retention_events_max, ());
        let _waiting = log.subscribe(Start::Now);
        let mut reader = log.subscribe(Start::Now);
        let mut held = None;
        for number in 0..20_000 {
            log.publish(vec![Arc::clone(&alive); 1 + number % 3], ());
            let delivery = reader.try_next();
            if number == 10_000 {
                held = delivery;
            }
            let in_held_batch = match &held {
                Some(Delivery::Events(_)) => 256,
                _ => 0,
            };
            assert!(
                Arc::strong_count(&alive) - 1 <= retention_events_max + in_held_batch,
                "{retention_events_max}"
            );
        }
        drop(held);
        assert!(Arc::strong_count(&alive) - 1 <= retention_events_max);
        drop((log, reader));
        let retained = Arc::strong_count(&alive) - 1;
        assert!(
            retained <= retention_events_max,
            "after the end, subscriptions keep only the retained events"
        );
    }
}

#[test]
fn destructors_may_use_the_log() {
    struct UsesLog(Weak<Log<Self, Arc<Self>>>);
    impl Drop for UsesLog {
        fn drop(&mut self) {
            let _subscribers = self.0.upgrade().map(|log| log.subscribers());
        }
    }
    let log = Arc::new_cyclic(|log| empty(0, 2, Arc::new(UsesLog(Weak::clone(log)))));
    let uses_log = || UsesLog(Arc::downgrade(&log));
    for _event in 0..10 {
        log.publish([uses_log(), uses_log(), uses_log()], Arc::new(uses_log()));
    }
    log.close();
    log.publish([uses_log()], Arc::new(uses_log()));
    assert_eq!(log.revision(), 30);
}

// Random operations

#[derive(Debug, Clone)]
enum Op {
    Publish(Vec<u64>),
    /// Subscriptions: from the snapshot, from the end, or this number of events before the end (after it if
    /// negative).
    Snapshot,
    Now,
    Behind(i64),
    /// The subscriber with this number reads one delivery, and keeps it if `true`.
    Read(usize, bool),
    /// The subscriber drops the deliveries that it keeps.
    Release(usize),
    Unsubscribe(usize),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => prop::collection::vec(0..1_000_u64, 0..6).prop_map(Op::Publish),
        1 => prop::collection::vec(0..1_000_u64, 0..60).prop_map(Op::Publish),
        1 => Just(Op::Snapshot),
        1 => Just(Op::Now),
        2 => (-3..60_i64).prop_map(Op::Behind),
        8 => (0..8_usize, any::<bool>()).prop_map(|(subscriber, hold)| Op::Read(subscriber, hold)),
        1 => (0..8_usize).prop_map(Op::Release),
        1 => (0..8_usize).prop_map(Op::Unsubscribe),
    ]
}

/// Combines a snapshot with an event, so that the result depends on each event and on the order.
fn fold(snapshot: u64, event: u64) -> u64 {
    snapshot.wrapping_mul(1_000_003).wrapping_add(event + 1)
}

/// Snapshots at all revisions since the first one.
struct History {
    first: u64,
    snapshots: Vec<u64>,
    retention_events_max: usize,
}

struct Follower {
    subscription: Subscription<u64, u64>,
    /// Revision and snapshot; `None` before the first resync.
    known: Option<(u64, u64)>,
    held: Vec<Delivery<u64, u64>>,
}

impl History {
    fn last(&self) -> u64 {
        self.first + self.snapshots.len() as u64 - 1
    }

    fn at(&self, revision: u64) -> u64 {
        self.snapshots[usize::try_from(revision - self.first).unwrap()]
    }

    fn missed(&self, revision: u64) -> usize {
        usize::try_from(self.last() - revision).unwrap()
    }

    /// Whether a subscription with this revision must continue without a resync.
    fn must_continue(&self, revision: u64) -> bool {
        let must_continue = (self.retention_events_max * 7).div_ceil(8);
        revision >= self.first && revision <= self.last() && self.missed(revision) <= must_continue
    }

    /// Whether a subscription with this revision may continue without a resync.
    fn may_continue(&self, revision: u64) -> bool {
        revision >= self.first
            && revision <= self.last()
            && self.missed(revision) <= self.retention_events_max
    }
}

impl Follower {
    /// Reads one delivery, and compares it with the history. Returns whether there was one.
    fn read(&mut self, history: &History, hold: bool) -> bool {
        let Some(delivery) = self.subscription.try_next() else {
            let end = (history.last(), history.at(history.last()));
            assert_eq!(self.known, Some(end), "a delivery is missing");
            return false;
        };
        match &delivery {
            Delivery::Resync { revision, snapshot, .. } => {
                assert!(
                    self.known.is_none_or(|(known, _)| !history.must_continue(known)),
                    "an unnecessary resync"
                );
                assert_eq!((*revision, *snapshot), (history.last(), history.at(history.last())));
                self.known = Some((*revision, *snapshot));
            }
            Delivery::Events(batch) => {
                let (mut revision, mut snapshot) = self.known.expect("a resync comes first");
                assert!(history.may_continue(revision), "the events should no longer be retained");
                assert!(!batch.is_empty() && batch.iter().len() == batch.len());
                for (next, event) in batch.iter() {
                    assert_eq!(next, revision + 1);
                    (revision, snapshot) = (next, fold(snapshot, *event));
                }
                assert_eq!((revision, snapshot), (batch.last(), history.at(revision)));
                self.known = Some((revision, snapshot));
            }
        }
        assert_eq!(Some(self.subscription.cursor().revision), self.known.map(|(revision, _)| revision));
        if hold {
            self.held.push(delivery);
        }
        true
    }
}

fn subscribe(log: &Log<u64, u64>, history: &History, start: Start) -> Follower {
    let mut subscription = log.subscribe(start);
    let known = match start {
        Start::Snapshot => None,
        Start::Now => Some((history.last(), history.at(history.last()))),
        Start::After(cursor) if history.must_continue(cursor.revision) => {
            Some((cursor.revision, history.at(cursor.revision)))
        }
        Start::After(cursor) if !history.may_continue(cursor.revision) => None,
        // The oldest segment may or may not be available. The first delivery shows it.
        Start::After(cursor) => {
            let mut probe = log.subscribe(Start::After(cursor));
            match probe.try_next() {
                Some(Delivery::Events(_)) => Some((cursor.revision, history.at(cursor.revision))),
                _ => None,
            }
        }
    };
    if known.is_none() {
        let resync = subscription.try_next();
        assert!(matches!(resync, Some(Delivery::Resync { .. })), "{start:?} needs a resync, not {resync:?}");
        subscription = log.subscribe(start);
    }
    Follower { subscription, known, held: Vec::new() }
}

fn run_script(first: u64, retention_events_max: usize, script: Vec<Op>) {
    let log = empty(first, retention_events_max, 0);
    let mut history = History { first, snapshots: vec![0], retention_events_max };
    let mut followers: Vec<Follower> = Vec::new();
    for op in script {
        let pick = |number: usize| number % followers.len().max(1);
        match op {
            Op::Publish(events) => {
                let mut snapshot = history.at(history.last());
                for event in &events {
                    snapshot = fold(snapshot, *event);
                    history.snapshots.push(snapshot);
                }
                log.publish(events, snapshot);
            }
            Op::Snapshot => followers.push(subscribe(&log, &history, Start::Snapshot)),
            Op::Now => followers.push(subscribe(&log, &history, Start::Now)),
            Op::Behind(distance) => {
                let cursor = at(history.last().saturating_add_signed(-distance));
                followers.push(subscribe(&log, &history, Start::After(cursor)));
            }
            Op::Read(number, hold) => {
                let number = pick(number);
                followers.get_mut(number).map(|follower| follower.read(&history, hold));
            }
            Op::Release(number) => {
                let number = pick(number);
                if let Some(follower) = followers.get_mut(number) {
                    follower.held.clear();
                }
            }
            Op::Unsubscribe(number) => {
                let number = pick(number);
                if number < followers.len() {
                    drop(followers.swap_remove(number));
                }
            }
        }
        assert_eq!(log.snapshot(), (history.last(), history.at(history.last())));
        assert_eq!(log.subscribers(), followers.len());
    }
    for follower in &mut followers {
        while follower.read(&history, false) {}
    }
}

proptest! {
    /// The deliveries of each subscriber lead to the current snapshot, also if it keeps batches. It receives
    /// a resync only if it missed events that are no longer retained.
    #[test]
    fn subscribers_reach_the_current_snapshot_after_any_operations(
        first in 0..5_u64,
        retention in 0..70_usize,
        script in prop::collection::vec(op(), 0..200),
    ) {
        run_script(first, retention, script);
    }
}
