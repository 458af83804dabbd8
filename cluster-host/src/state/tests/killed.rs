//! A process that writes events is killed at random times.
//!
//! The process runs this test executable with the single test [`writes`]. It prints the events that a
//! subscriber receives. No printed event may be lost. A hook of the process writes the events that it
//! receives to a file.

use std::{
    env,
    fmt::Write as _,
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
};

use cluster_core::{Cursor, Start};
use serde_json::json;

use super::*;
use crate::{config::Config, hooks::Hooks, status::HostStatus};

const DIRECTORY: &str = "STATE_TEST_DIRECTORY";
const CURSOR: &str = "STATE_TEST_CURSOR";
const SEED: &str = "STATE_TEST_SEED";
/// File of the hook, in the state directory.
const DELIVERED: &str = "delivered";
/// Longest time that a process writes.
const LIFE_MAX: Duration = Duration::from_millis(30);
/// Line that a process prints before it writes.
const BEGUN: &str = "begun";
/// Limit of the events that no subscriber has received yet.
const AHEAD_MAX: u64 = 64;
/// Limit of the events after the saved position of the hook. The log must retain more.
const LAG_MAX: u64 = 200;
/// The log retains the events that subscribers need after a kill.
const LIMITS: StateLimits =
    StateLimits { journal_events_max: 50, retention_events_max: 400, generations_max: 20, ..super::LIMITS };

/// Writes up to `events_max` events.
fn write(directory: &Path, cursor: Option<Cursor>, events_max: u64, seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let opened = RestoredState::open(directory, key(), LIMITS, Epoch(random.u64(..))).unwrap();
    let mut now = opened.snapshot.clone();
    std::io::stdout().lock().write_all(format!("\n{BEGUN}\n").as_bytes()).unwrap();
    let mut writer = writer(opened);
    let log = writer.log().clone();
    let hook = Hook::start(directory, &log);
    let received = Arc::new(AtomicU64::new(now.revision));
    let subscription = log.subscribe(cursor.map_or(Start::Snapshot, Start::After));
    let subscriber = thread::spawn({
        let received = Arc::clone(&received);
        move || print_events(subscription, &received)
    });
    let last = now.revision + events_max;
    while now.revision < last {
        let events: Vec<_> = (now.revision + 1..=now.revision + random.u64(1..6)).map(event).collect();
        for event in &events {
            now.apply(event);
        }
        writer.publish(events, now.clone());
        let is_behind = || hook.lag(&log, |hook| hook.saved_cursor.unwrap()).is_none_or(|lag| lag > LAG_MAX);
        while received.load(Ordering::Relaxed) + AHEAD_MAX < now.revision || is_behind() {
            thread::yield_now();
        }
    }
    // The two seconds that a hook has at a stop are not always enough here.
    while log.revision() < now.revision || hook.lag(&log, |hook| hook.cursor) != Some(0) {
        thread::yield_now();
    }
    close(writer);
    subscriber.join().unwrap();
    hook.end();
}

/// A hook that runs on its own thread.
struct Hook {
    status: Arc<HostStatus>,
    thread: thread::JoinHandle<()>,
}

impl Hook {
    /// Starts a hook for nodes that leave. For all events, its command would be too slow.
    fn start(directory: &Path, log: &EventLog) -> Self {
        let file = directory.join(DELIVERED);
        let command = ["sh", "-c", r#"echo "$CLUSTER_ID" >> "$0""#, file.to_str().unwrap()];
        let config = Config::from_json(json!({
            "on_event": [{ "name": "note", "command": command, "events": ["node_left"] }],
        }));
        let (config, log, status) = (config.unwrap(), log.clone(), Arc::new(HostStatus::default()));
        let mut hooks = Hooks::new(Some(directory), None);
        let (begin, begun) = mpsc::channel();
        let thread = thread::spawn({
            let status = Arc::clone(&status);
            move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                runtime.block_on(async {
                    hooks.apply(&config, &log, &status);
                    begin.send(()).unwrap();
                    let mut events = log.subscribe(Start::Now);
                    while events.next().await.is_some() {}
                    hooks.stop().await;
                });
            }
        });
        // The hook must exist before the first event.
        begun.recv().unwrap();
        Self { status, thread }
    }

    /// Returns the number of events after a position of the hook.
    fn lag(&self, log: &EventLog, cursor: impl Fn(&cluster_client::Hook) -> Cursor) -> Option<u64> {
        let infos = self.status.hooks.all(log);
        log.revision().checked_sub(cursor(infos.first()?).revision)
    }

    fn end(self) {
        self.thread.join().unwrap();
    }
}

/// Checks that the hook received each of its events in order. After a kill, some are repeated.
#[track_caller]
fn check_delivered(directory: &Path, epoch: Epoch, to: u64) {
    let text = std::fs::read_to_string(directory.join(DELIVERED)).unwrap_or_default();
    let mut next = own_revision(1);
    for line in text.lines() {
        let at = Cursor::parse(line, FRESH).unwrap();
        assert_eq!(at.epoch, epoch);
        assert!(at.revision <= next, "{line} comes before {next}");
        if at.revision == next {
            next = own_revision(next + 1);
        }
    }
    assert!(next > to, "{next} is missing");
}

/// Returns the next revision that the hook receives.
fn own_revision(mut revision: u64) -> u64 {
    while event(revision).kind != EventKind::NodeLeft {
        revision += 1;
    }
    revision
}

/// Prints the events that a subscriber receives.
fn print_events(mut subscription: Subscription<Event, Snapshot>, received: &AtomicU64) {
    block_on(async {
        while let Some(delivery) = subscription.next().await {
            let mut text = String::new();
            match delivery {
                Delivery::Resync { .. } => writeln!(text, "resync {}", subscription.cursor()).unwrap(),
                Delivery::Events(batch) => {
                    let epoch = subscription.cursor().epoch;
                    for (revision, event) in batch.iter() {
                        assert_eq!(*event, self::event(revision));
                        writeln!(text, "event {epoch}:{revision}").unwrap();
                    }
                }
            }
            std::io::stdout().lock().write_all(text.as_bytes()).unwrap();
            received.store(subscription.cursor().revision, Ordering::Relaxed);
        }
    });
}

/// The process that is killed. As a normal test, it writes some events and ends by itself.
#[test]
fn writes() {
    if let Some(directory) = env::var_os(DIRECTORY) {
        let cursor = env::var(CURSOR).ok().map(|cursor| Cursor::parse(&cursor, FRESH).unwrap());
        let seed = env::var(SEED).unwrap().parse().unwrap();
        write(Path::new(&directory), cursor, u64::MAX / 2, seed);
    } else {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path(), None, 500, 1);
        let opened = RestoredState::open(directory.path(), key(), LIMITS, FRESH).unwrap();
        assert!(opened.snapshot.revision >= 500);
        check_delivered(directory.path(), opened.epoch, opened.snapshot.revision);
        check_restored(&opened, opened.epoch, opened.snapshot.revision);
    }
}

fn start(directory: &Path, cursor: Option<Cursor>, seed: u64) -> Child {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "state::tests::killed::writes", "--nocapture"])
        .env(DIRECTORY, directory)
        .env(SEED, seed.to_string());
    if let Some(cursor) = cursor {
        command.env(CURSOR, cursor.to_string());
    }
    command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
}

/// Kills a process after `life`, measured from the first line that starts with `mark`, or else from its start. Returns
/// its output.
fn kill(mut child: Child, life: Duration, mark: Option<&'static str>) -> Vec<String> {
    let output = BufReader::new(child.stdout.take().unwrap());
    let (begin, begun) = mpsc::channel::<()>();
    let killer = thread::spawn(move || {
        if mark.is_some() {
            begun.recv().unwrap();
        }
        let (_never, ends) = mpsc::channel::<()>();
        let _over = ends.recv_timeout(life);
        child.kill().unwrap();
        child.wait().unwrap()
    });
    let mut lines = Vec::new();
    for line in output.lines().map_while(Result::ok) {
        if mark.is_some_and(|mark| line.starts_with(mark)) {
            let _is_killed = begin.send(());
        }
        lines.push(line);
    }
    drop(begin);
    killer.join().unwrap();
    lines
}

#[test]
#[ignore = "make test-long"]
fn no_event_is_lost_in_fifty_kills() {
    kill_again_and_again(50);
}

#[test]
#[ignore = "make soak"]
fn soak_no_event_is_lost_in_ten_thousand_kills() {
    kill_again_and_again(10_000);
}

/// After each kill, the files can be loaded, the epoch continues, no published event is lost, a subscriber
/// that resumes sees each event once, and a hook sees each of its events in order.
fn kill_again_and_again(kills: usize) {
    let directory = tempfile::tempdir().unwrap();
    let mut random = test_support::random();
    let mut cursor: Option<Cursor> = None;
    let mut members = Snapshot::default();
    let (mut beyond, mut in_vain) = (0_u64, 0_u64);
    for kill in 0..kills {
        let life = LIFE_MAX.mul_f64(random.f64());
        let mark = match kill % 8 {
            0 => None,
            // On a busy machine, no short life may be enough to publish an event.
            1 => Some("event "),
            _ => Some(BEGUN),
        };
        let printed = self::kill(start(directory.path(), cursor, random.u64(..)), life, mark);
        let before = cursor;
        for line in printed {
            match (line.split_once(' '), cursor) {
                (Some(("event", at)), Some(known)) => {
                    let next = Cursor { revision: known.revision + 1, ..known };
                    assert_eq!(at, next.to_string(), "after kill {kill}");
                    cursor = Some(next);
                }
                (Some(("resync", at)), None) => cursor = Some(Cursor::parse(at, FRESH).unwrap()),
                (Some(("event" | "resync", _)), _) => panic!("kill {kill}: {line:?} after {cursor:?}"),
                // The test harness prints lines too.
                _ => {}
            }
        }
        in_vain += u64::from(before == cursor);
        let opened = RestoredState::open(directory.path(), key(), LIMITS, FRESH).unwrap();
        let revision = opened.snapshot.revision;
        if let Some(cursor) = cursor {
            assert_eq!(opened.epoch, cursor.epoch, "kill {kill}");
            assert!(revision >= cursor.revision, "kill {kill}: {revision} is before {cursor}");
            beyond += u64::from(revision > cursor.revision);
        }
        (members.revision + 1..=revision).for_each(|revision| members.apply(&event(revision)));
        assert_eq!(
            (opened.snapshot.revision, &opened.snapshot.members),
            (members.revision, &members.members)
        );
        assert!(opened.events.len() >= 300.min(usize::try_from(revision).unwrap()), "kill {kill}");
        check_events(&opened);
    }
    let revision = members.revision;
    // The last process ends by itself, so the hook receives all events.
    write(directory.path(), cursor, 1, 1);
    check_delivered(directory.path(), cursor.unwrap().epoch, revision);
    println!(
        "{kills} kills, {revision} events; {in_vain} before the first event, {beyond} with events on disk that no subscriber received"
    );
    assert!(revision > 0);
}
