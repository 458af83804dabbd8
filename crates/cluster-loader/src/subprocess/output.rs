//! Splits a plugin process's output into log lines, and limits their length.

use cluster_sdk::process::plain_line;

/// Longer lines are cut off.
const LINE_BYTES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct OutputLines {
    /// The current line, up to its limit.
    line: Vec<u8>,
    last: String,
}

impl OutputLines {
    /// Calls `log` with each complete line.
    pub(super) fn push(&mut self, output: &[u8], log: &mut dyn FnMut(&str)) {
        for byte in output {
            if *byte == b'\n' {
                self.end_line(log);
            } else if self.line.len() < LINE_BYTES_MAX {
                self.line.push(*byte);
            }
        }
    }

    /// Logs any unfinished line.
    pub(super) fn finish(&mut self, log: &mut dyn FnMut(&str)) {
        self.end_line(log);
    }

    /// Returns the last line, which often explains why a process exited.
    pub(super) fn last(&self) -> Option<&str> {
        Some(self.last.as_str()).filter(|last| !last.is_empty())
    }

    fn end_line(&mut self, log: &mut dyn FnMut(&str)) {
        let line = plain_line(&String::from_utf8_lossy(&self.line));
        self.line.clear();
        if line.is_empty() {
            return;
        }

        log(&line);

        // Rust follows the cause of a crash with a backtrace, or a note about one. Neither is worth
        // remembering.
        if !["note: ", "stack backtrace:", "skipping backtrace", "  "]
            .iter()
            .any(|start| line.starts_with(start))
        {
            self.last = line;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(parts: &[&[u8]]) -> Vec<String> {
        let mut output = OutputLines::default();
        let mut lines = Vec::new();
        for part in parts {
            output.push(part, &mut |line| lines.push(line.to_owned()));
        }
        output.finish(&mut |line| lines.push(line.to_owned()));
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
}
