//! Limits how fast an instance calls its host, and how much it logs. Nothing here reads the clock.

use std::{
    mem,
    time::{Duration, Instant},
};

const CALL_WINDOW: Duration = Duration::from_secs(1);
/// What each call beyond the limit costs its caller. It's short, because the plugin may be holding a lock.
const PAUSE_PER_CALL: Duration = Duration::from_millis(1);
/// In how many windows in a row an instance must be slowed down to deserve a warning. A large cluster causes a burst now
/// and then.
const SLOWED_WINDOWS_MIN: u32 = 3;
/// If no call has ended a window after this long, the instance has gone quiet, so its run of slowed windows is over.
const QUIET_AFTER: Duration = Duration::from_secs(5);

const LOG_WINDOW: Duration = Duration::from_secs(10);
/// How much an instance may log in that time.
const LOG_BYTES_MAX: usize = 128 * 1024;
/// The least that a line counts for, since the host adds a time and fields. That makes 512 lines.
const LINE_BYTES_MIN: usize = 256;

/// Counts an instance's calls.
#[derive(Debug, Default)]
pub(super) struct CallRate {
    window_start: Option<Instant>,
    calls: usize,
    is_slowed: bool,
    /// In how many windows in a row the instance has been slowed down, including this one.
    slowed_windows: u32,
}

/// Counts what an instance logs.
#[derive(Debug, Default)]
pub(super) struct LogRate {
    window_start: Option<Instant>,
    bytes: usize,
    /// The lines that were dropped in this window.
    dropped: u64,
}

/// What to do with a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogAction {
    /// Write it, after saying how many were dropped before it.
    Write {
        dropped: u64,
    },
    /// Drop it, and say that more will follow.
    DropFirst,
    Drop,
}

impl CallRate {
    /// Counts calls, and returns how long their caller has to pause.
    pub(super) fn count(&mut self, calls: u32, per_second_max: usize, now: Instant) -> Duration {
        let elapsed = self.window_start.map_or(Duration::MAX, |start| now.saturating_duration_since(start));
        if elapsed >= CALL_WINDOW {
            let goes_on = self.is_slowed && elapsed < QUIET_AFTER;
            let slowed_windows = if goes_on { self.slowed_windows } else { 0 };
            *self = Self { window_start: Some(now), calls: 0, is_slowed: false, slowed_windows };
        }

        self.calls = self.calls.saturating_add(calls as usize);
        if self.calls > per_second_max { PAUSE_PER_CALL * calls } else { Duration::ZERO }
    }

    /// Records that the caller had to wait. Returns whether it's time for a warning, which is once for each flood.
    pub(super) fn record_wait(&mut self) -> bool {
        if mem::replace(&mut self.is_slowed, true) {
            return false;
        }
        self.slowed_windows = self.slowed_windows.saturating_add(1);
        self.slowed_windows == SLOWED_WINDOWS_MIN
    }
}

impl LogRate {
    /// Returns how many bytes a message counts as. One with line breaks counts as that many lines.
    pub(super) fn weight(message: &str) -> usize {
        message.lines().map(|line| line.len().max(LINE_BYTES_MIN)).sum()
    }

    pub(super) fn count(&mut self, line_bytes: usize, now: Instant) -> LogAction {
        let mut dropped = 0;
        if self.window_start.is_none_or(|start| now.saturating_duration_since(start) >= LOG_WINDOW) {
            dropped = self.take_dropped();
            self.window_start = Some(now);
            self.bytes = 0;
        }

        self.bytes = self.bytes.saturating_add(line_bytes.max(LINE_BYTES_MIN));
        if self.bytes <= LOG_BYTES_MAX {
            return LogAction::Write { dropped };
        }
        self.dropped += 1;
        if self.dropped == 1 { LogAction::DropFirst } else { LogAction::Drop }
    }

    /// Returns how many lines have been dropped without having been counted in the log.
    pub(super) fn take_dropped(&mut self) -> u64 {
        mem::take(&mut self.dropped)
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "an `Instant` can only begin with the system clock")]
mod tests {
    use super::*;

    #[test]
    fn only_calls_beyond_the_limit_have_to_pause() {
        let (mut rate, now) = (CallRate::default(), Instant::now());
        assert_eq!(rate.count(100, 100, now), Duration::ZERO);
        assert_eq!(rate.count(2, 100, now), Duration::from_millis(2));
        assert_eq!(rate.count(100, 100, now + Duration::from_secs(1)), Duration::ZERO);
    }

    #[test]
    fn a_lasting_flood_gets_one_warning_and_bursts_get_none() {
        let warnings = |seconds: &[u64]| {
            let (mut rate, start) = (CallRate::default(), Instant::now());
            let mut warned = Vec::new();
            for second in seconds.iter().flat_map(|second| [*second; 2]) {
                rate.count(1, 0, start + Duration::from_secs(second));
                warned.extend(rate.record_wait().then_some(second));
            }
            warned
        };
        assert_eq!(warnings(&[0, 1, 2, 3, 4, 60, 61, 62]), [2, 62]);
        assert_eq!(warnings(&[0, 1, 30, 31, 60, 61]), [0; 0]);
    }

    #[test]
    fn lines_beyond_the_limit_are_dropped_and_counted_until_the_next_window() {
        for (line_bytes, expected) in [(20, 512), (8 * 1024, 16)] {
            let (mut rate, now) = (LogRate::default(), Instant::now());
            let verdicts = Vec::from_iter((0..1_000).map(|_| rate.count(line_bytes, now)));
            let (written, dropped) = verdicts.split_at(expected);
            assert!(written.iter().all(|action| *action == LogAction::Write { dropped: 0 }));
            assert_eq!(dropped[..2], [LogAction::DropFirst, LogAction::Drop]);

            let later = now + Duration::from_secs(10);
            assert_eq!(rate.count(line_bytes, later), LogAction::Write { dropped: dropped.len() as u64 });
        }
    }
}
