//! Splits a plugin process's output into log lines, and limits their length and rate.

use std::time::Duration;

use cluster_sdk::process::plain_line;

use tokio::time::Instant;

/// Longer lines are cut off.
const LINE_BYTES_MAX: usize = 1024;
/// How many lines are logged per [`WINDOW`]. The rest are only counted.
const LINES_MAX: u32 = 50;
const WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct OutputLines {
    /// The current line, up to its limit.
    line: Vec<u8>,
    window_start: Option<Instant>,
    /// How many lines were logged and dropped in the current window.
    logged: u32,
    dropped: u64,
    last: String,
}

impl OutputLines {
    /// Calls `log` with each complete line.
    pub(super) fn push(&mut self, output: &[u8], now: Instant, log: &mut dyn FnMut(&str)) {
        for byte in output {
            if *byte == b'\n' {
                self.end_line(now, log);
            } else if self.line.len() < LINE_BYTES_MAX {
                self.line.push(*byte);
            }
        }
    }

    /// Logs any unfinished line, and how many lines were dropped.
    pub(super) fn finish(&mut self, now: Instant, log: &mut dyn FnMut(&str)) {
        self.end_line(now, log);
        self.log_dropped(log);
    }

    /// Returns the last line, which often explains why a process exited.
    pub(super) fn last(&self) -> Option<&str> {
        Some(self.last.as_str()).filter(|last| !last.is_empty())
    }

    fn end_line(&mut self, now: Instant, log: &mut dyn FnMut(&str)) {
        let line = plain_line(&String::from_utf8_lossy(&self.line));
        self.line.clear();
        if line.is_empty() {
            return;
        }

        if self.window_start.is_none_or(|start| now.saturating_duration_since(start) >= WINDOW) {
            self.log_dropped(log);
            self.window_start = Some(now);
            self.logged = 0;
            self.dropped = 0;
        }
        if self.logged < LINES_MAX {
            self.logged = self.logged.saturating_add(1);
            log(&line);
        } else {
            self.dropped = self.dropped.saturating_add(1);
        }

        // Rust follows the cause of a crash with a backtrace, or a note about one. Neither is worth
        // remembering.
        if !["note: ", "stack backtrace:", "skipping backtrace", "  "]
            .iter()
            .any(|start| line.starts_with(start))
        {
            self.last = line;
        }
    }

    fn log_dropped(&self, log: &mut dyn FnMut(&str)) {
        if self.dropped > 0 {
            log(&format!("{} more lines were dropped", self.dropped));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(parts: &[&[u8]]) -> Vec<String> {
        let (mut output, now) = (OutputLines::default(), Instant::now());
        let mut lines = Vec::new();
        for part in parts {
            output.push(part, now, &mut |line| lines.push(line.to_owned()));
        }
        output.finish(now, &mut |line| lines.push(line.to_owned()));
        lines
    }

    #[test]
    fn joins_the_parts_of_a_line_and_removes_escape_sequences() {
        assert_eq!(lines(&[b"one\ntw", b"o\r\n\n", b"\x1b[1mthree\xff"]), ["one", "two", "three\u{fffd}"]);
    }

    #[test]
    fn cuts_long_lines() {
        assert_eq!(lines(&[&[b'x'; 5_000]])[0].len(), LINE_BYTES_MAX);
    }

    #[test]
    fn drops_lines_above_the_limit_until_the_next_window() {
        let (mut output, now) = (OutputLines::default(), Instant::now());
        let mut logged = Vec::new();
        output.push(&b"noise\n".repeat(1_000), now, &mut |line| logged.push(line.to_owned()));
        assert_eq!(logged.len(), 50);
        output.push(b"later\n", now + WINDOW, &mut |line| logged.push(line.to_owned()));
        assert_eq!(logged[50..], ["950 more lines were dropped", "later"]);
        assert_eq!(output.last(), Some("later"));
    }
}
