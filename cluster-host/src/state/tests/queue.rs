//! The write queue in virtual time, without a disk or a thread. The expected transitions are those of its
//! table.

use std::{io, time::Instant};

use super::{
    super::queue::{Job, JobResult, LogUpdate, Next, Start, WriteQueue},
    *,
};

/// A queue, and the job that the thread is doing.
struct Rig {
    queue: WriteQueue,
    now: Instant,
    job: Option<Job>,
    revision: u64,
}

impl Rig {
    fn new() -> Self {
        let limits = StateLimits {
            waiting_events_max: 3,
            write_max: seconds(5),
            retry_interval: seconds(10),
            ..LIMITS
        };
        let start = Start { epoch: FRESH, snapshot: snapshot(0), sources: sources("one") };
        let queue = WriteQueue::new(start, limits, fastrand::Rng::with_seed(7));
        Self { queue, now: crate::clock::now().instant, job: None, revision: 0 }
    }

    /// Pushes the next event. Returns the revisions that are published, or the revision of a new epoch.
    fn push(&mut self) -> String {
        self.revision += 1;
        let update = self.queue.push(vec![event(self.revision)], snapshot(self.revision), self.now);
        describe(update)
    }

    /// Starts the next job of the thread.
    fn start(&mut self) -> String {
        assert_eq!(self.job, None);
        match self.queue.poll_job(self.now) {
            Next::Run(job) => {
                let text = match &job {
                    Job::Append(batch) => format!("append {}", revisions(&batch.events)),
                    Job::StartGeneration { snapshot, .. } => format!("snapshot {}", snapshot.revision),
                };
                self.job = Some(job);
                text
            }
            Next::Wait(None) => "wait".to_owned(),
            Next::Wait(Some(until)) => format!("wait {:?}", until - self.now),
            Next::End => "end".to_owned(),
        }
    }

    fn finish(&mut self, written: io::Result<()>) -> String {
        self.finish_with(JobResult { written, is_journal_full: false })
    }

    fn finish_with(&mut self, result: JobResult) -> String {
        let job = self.job.take().unwrap();
        describe(self.queue.handle_result(job, result, self.now))
    }

    fn health(&self) -> String {
        self.queue.health().to_string()
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn revisions(events: &[Event]) -> String {
    events.iter().map(|event| event.revision.to_string()).collect::<Vec<_>>().join(" ")
}

fn describe(update: Option<LogUpdate>) -> String {
    match update {
        None => String::new(),
        Some(LogUpdate::Publish { events, .. }) => revisions(&events),
        Some(LogUpdate::BeginEpoch { epoch, snapshot }) => {
            assert_ne!(epoch, FRESH);
            format!("new epoch at {}", snapshot.revision)
        }
    }
}

fn full() -> io::Result<()> {
    Err(io::Error::other("disk full"))
}

#[test]
fn publishes_events_when_they_are_on_disk() {
    let mut rig = Rig::new();
    assert_eq!(rig.start(), "wait");
    assert_eq!(rig.push(), "");
    assert_eq!(rig.start(), "append 1");
    assert_eq!((rig.push(), rig.push()), (String::new(), String::new()));
    assert_eq!(rig.finish(Ok(())), "1");
    assert_eq!(rig.start(), "append 2 3");
    assert_eq!(rig.finish(Ok(())), "2 3");
    rig.queue.close();
    assert_eq!(rig.start(), "end");
}

#[test]
fn writes_everything_before_it_ends() {
    let mut rig = Rig::new();
    rig.push();
    rig.queue.close();
    assert_eq!(rig.start(), "append 1");
    assert_eq!(rig.finish(Ok(())), "1");
    assert_eq!(rig.start(), "end");
}

#[test]
fn starts_a_generation_when_the_journal_is_full_or_a_source_changes() {
    let mut rig = Rig::new();
    rig.push();
    rig.start();
    rig.push();
    assert_eq!(rig.finish_with(JobResult { written: Ok(()), is_journal_full: true }), "1");
    // The second event belongs to the next journal.
    assert_eq!(rig.start(), "snapshot 1");
    assert_eq!(rig.finish(Ok(())), "");
    assert_eq!(rig.start(), "append 2");
    rig.queue.set_sources(&sources("two"));
    assert_eq!(rig.finish(Ok(())), "2");
    assert_eq!(rig.start(), "snapshot 2");
    assert_eq!(rig.finish(Ok(())), "");
    assert_eq!(rig.start(), "wait");
}

#[test]
fn continues_in_a_new_epoch_when_a_write_fails() {
    let mut rig = Rig::new();
    rig.push();
    rig.start();
    rig.push();
    assert_eq!(rig.finish(full()), "new epoch at 2");
    assert_eq!(rig.health(), "failing: disk full");
    assert_eq!(rig.push(), "3");
    assert_eq!(rig.start(), "wait 10s");
    rig.now += seconds(10);
    assert_eq!(rig.start(), "snapshot 3");
    assert_eq!(rig.push(), "4");
    assert_eq!(rig.finish(Ok(())), "");
    assert_eq!(rig.health(), "failing: disk full", "one event is not on disk yet");
    assert_eq!(rig.start(), "append 4");
    assert_eq!(rig.finish(Ok(())), "", "it was published before");
    assert_eq!(rig.health(), "saved");
    assert_eq!(rig.push(), "");
}

#[test]
fn tries_again_later_when_the_recovery_fails() {
    let mut rig = Rig::new();
    rig.push();
    rig.start();
    rig.finish(full());
    rig.now += seconds(10);
    assert_eq!(rig.start(), "snapshot 1");
    assert_eq!(rig.push(), "2");
    assert_eq!(rig.finish(Err(io::Error::other("read-only"))), "", "the epoch stays");
    assert_eq!(rig.health(), "failing: read-only");
    assert_eq!(rig.start(), "wait 10s");
    rig.now += seconds(10);
    assert_eq!(rig.start(), "snapshot 2");
}

#[test]
fn ignores_the_result_of_a_write_that_took_too_long() {
    let mut rig = Rig::new();
    assert_eq!(rig.queue.poll_timeout(), None);
    rig.push();
    rig.start();
    rig.now += seconds(4);
    rig.push();
    assert_eq!(rig.queue.poll_timeout(), Some(rig.now + seconds(1)), "5 s after the first event");
    assert_eq!(describe(rig.queue.handle_timeout(rig.now)), "");
    rig.now += seconds(1);
    assert_eq!(describe(rig.queue.handle_timeout(rig.now)), "new epoch at 2");
    assert_eq!(rig.queue.poll_timeout(), None);
    assert_eq!(rig.health(), "failing: the disk did not respond within 5s");
    assert_eq!(rig.finish(Ok(())), "", "its event was published with the new epoch");
    // The disk responds again, so the next attempt is immediate.
    assert_eq!(rig.start(), "snapshot 2");
}

#[test]
fn limits_the_events_that_wait() {
    let mut rig = Rig::new();
    rig.push();
    rig.start();
    assert_eq!((2..=4).map(|_| rig.push()).collect::<String>(), "");
    assert_eq!(rig.push(), "new epoch at 5");
    assert_eq!(rig.health(), "failing: more than 3 events wait for the disk");
    rig.finish(full());
    rig.now += seconds(10);
    assert_eq!(rig.start(), "snapshot 5");
    let published: Vec<_> = (6..=9).map(|_| rig.push()).collect();
    assert_eq!(published, ["6", "7", "8", "9"]);
    assert_eq!(rig.finish(Ok(())), "");
    assert_eq!(rig.start(), "snapshot 9", "a snapshot replaces the events that were too many");
}
