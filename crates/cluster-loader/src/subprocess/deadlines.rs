//! The deadlines that a plugin process must meet.

use std::time::Duration;

use tokio::time::Instant;

/// How long the process gets to load the plugin and start the instance.
pub(super) const START_WITHIN: Duration = Duration::from_secs(30);

/// A deadline that a plugin process missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Missed {
    /// The instance didn't exit after being told to stop.
    Stop,
    /// The instance did not start.
    Start,
    /// The process sent no keep-alive, or stopped reading its messages.
    KeepAlive,
}

/// The current deadlines. `None` means that one doesn't apply right now.
#[derive(Debug)]
pub(super) struct Deadlines {
    /// How long the process may go without a keep-alive.
    pub(super) hang_after: Duration,
    /// Applies from the first request to stop.
    stop: Option<Instant>,
    /// Applies until the instance has started.
    start: Option<Instant>,
    /// Applies from the start of the instance, or from its first keep-alive.
    keep_alive: Option<Instant>,
    /// Applies while messages wait in the socket and the instance has started.
    read: Option<Instant>,
}

impl Deadlines {
    pub(super) fn new(now: Instant, hang_after: Duration) -> Self {
        Self { hang_after, stop: None, start: now.checked_add(START_WITHIN), keep_alive: None, read: None }
    }

    pub(super) fn on_started(&mut self, now: Instant) {
        self.start = None;
        self.on_keep_alive(now);
    }

    pub(super) fn on_keep_alive(&mut self, now: Instant) {
        self.keep_alive = now.checked_add(self.hang_after);
    }

    /// Gives the process back the time for which the daemon has slowed down its calls.
    pub(super) fn on_slowed_down(&mut self, time: Duration) {
        self.keep_alive = self.keep_alive.and_then(|deadline| deadline.checked_add(time));
    }

    /// Records that the process has read some of its messages.
    pub(super) fn on_read(&mut self) {
        self.read = None;
    }

    /// Records that the socket is full, because the process isn't reading.
    pub(super) fn on_blocked(&mut self, now: Instant) {
        if self.read.is_none() {
            self.read = now.checked_add(self.hang_after);
        }
    }

    /// Records a request to stop within this time. Only the first request counts.
    pub(super) fn on_stop(&mut self, now: Instant, within: Duration) {
        if self.stop.is_none() {
            self.stop = now.checked_add(within);
        }
    }

    /// Returns the next deadline.
    pub(super) fn next(&self) -> Option<Instant> {
        self.all().into_iter().filter_map(|(_, deadline)| deadline).min()
    }

    /// Returns the deadline that the process missed.
    pub(super) fn missed(&self, now: Instant) -> Option<Missed> {
        let is_over = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= now);
        self.all().into_iter().find(|(_, deadline)| is_over(*deadline)).map(|(missed, _)| missed)
    }

    /// Returns all deadlines, in the order in which misses are reported.
    fn all(&self) -> [(Missed, Option<Instant>); 4] {
        // The process can't read while it's still loading the plugin, and the start deadline covers that
        // time.
        let read = if self.start.is_none() { self.read } else { None };
        [
            (Missed::Stop, self.stop),
            (Missed::Start, self.start),
            (Missed::KeepAlive, self.keep_alive),
            (Missed::KeepAlive, read),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HANG_AFTER: Duration = Duration::from_secs(10);
    const SECOND: Duration = Duration::from_secs(1);

    fn started(now: Instant) -> Deadlines {
        let mut deadlines = Deadlines::new(now, HANG_AFTER);
        deadlines.on_started(now);
        deadlines
    }

    #[test]
    fn an_instance_must_start() {
        let now = Instant::now();
        let deadlines = Deadlines::new(now, HANG_AFTER);
        assert_eq!(deadlines.next(), Some(now + START_WITHIN));
        assert_eq!(deadlines.missed(now + START_WITHIN - SECOND), None);
        assert_eq!(deadlines.missed(now + START_WITHIN), Some(Missed::Start));
    }

    #[test]
    fn keep_alives_must_begin_and_continue() {
        let now = Instant::now();
        let mut deadlines = started(now);
        assert_eq!(deadlines.missed(now + HANG_AFTER), Some(Missed::KeepAlive));
        deadlines.on_keep_alive(now);
        deadlines.on_keep_alive(now + SECOND);
        assert_eq!(deadlines.next(), Some(now + SECOND + HANG_AFTER));
        assert_eq!(deadlines.missed(now + SECOND + HANG_AFTER), Some(Missed::KeepAlive));
    }

    #[test]
    fn messages_must_be_read() {
        let now = Instant::now();
        let mut deadlines = started(now);
        deadlines.on_blocked(now);
        deadlines.on_blocked(now + SECOND);
        deadlines.on_keep_alive(now + SECOND);
        assert_eq!(deadlines.missed(now + HANG_AFTER), Some(Missed::KeepAlive));
        deadlines.on_read();
        assert_eq!(deadlines.missed(now + HANG_AFTER), None);
    }

    #[test]
    fn messages_need_not_be_read_before_the_start() {
        let now = Instant::now();
        let mut deadlines = Deadlines::new(now, HANG_AFTER);
        deadlines.on_blocked(now);
        assert_eq!(deadlines.next(), Some(now + START_WITHIN));
    }

    #[test]
    fn the_first_stop_counts_and_is_reported_first() {
        let now = Instant::now();
        let mut deadlines = started(now);
        deadlines.on_keep_alive(now);
        deadlines.on_stop(now, 2 * SECOND);
        deadlines.on_stop(now, 100 * SECOND);
        assert_eq!(deadlines.next(), Some(now + 2 * SECOND));
        assert_eq!(deadlines.missed(now + 2 * HANG_AFTER), Some(Missed::Stop));
    }
}
