//! A bounded queue between the code that logs and the thread that writes the log.
//!
//! Writing blocks while the log's reader is stalled. If that held up the controller, the other daemons would report a
//! healthy node as down, so we drop lines instead, and count them.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Write},
    thread,
    time::Duration,
};

use parking_lot::{Condvar, Mutex};

/// Room for about 30,000 lines, so that a reader that is merely slow misses nothing when a large cluster forms.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// The room for plugins' lines comes on top of that, so that they never displace the daemon's own.
const PLUGIN_BYTES_MAX: usize = 1 << 20;
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);
/// How long to wait for room in a non-blocking pipe.
const FULL_PIPE_PAUSE: Duration = Duration::from_millis(10);

/// The daemon's queue.
pub(crate) static LOG_QUEUE: LogQueue = LogQueue::new();

#[derive(Debug)]
pub(crate) struct LogQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

/// Who has logged a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LineOrigin {
    Daemon,
    Plugin,
}

/// Adds one origin's lines to a queue. Each write must be one whole line, as those of `tracing-subscriber` are.
#[derive(Debug)]
pub(crate) struct LineWriter(pub(crate) &'static LogQueue, pub(crate) LineOrigin);

#[derive(Debug)]
struct QueueState {
    lines: VecDeque<(LineOrigin, Vec<u8>)>,
    /// The size of these lines, and of the one that is being written.
    bytes: usize,
    /// The plugins' part of that.
    plugin_bytes: usize,
    dropped: u64,
}

impl LogQueue {
    const fn new() -> Self {
        Self {
            state: Mutex::new(QueueState { lines: VecDeque::new(), bytes: 0, plugin_bytes: 0, dropped: 0 }),
            changed: Condvar::new(),
        }
    }

    /// Starts the thread that writes the lines to `output`.
    pub(crate) fn start(&'static self, output: impl Write + Send + 'static) -> io::Result<()> {
        thread::Builder::new().name("log".to_owned()).spawn(|| self.write_lines(output)).map(drop)
    }

    fn write_lines(&self, mut output: impl Write) {
        let mut reported = 0;
        loop {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| state.lines.is_empty());
            let Some((origin, line)) = state.lines.pop_front() else { continue };
            let (has_caught_up, dropped) = (state.lines.is_empty(), state.dropped);
            drop(state);

            write_patiently(&mut output, &line);
            if has_caught_up && dropped > reported {
                let help = "check the program that reads the daemon's log";
                tracing::warn!(lines = dropped - reported, help, "log lines dropped");
                reported = dropped;
            }

            let mut state = self.state.lock();
            state.bytes -= line.len();
            if origin == LineOrigin::Plugin {
                state.plugin_bytes -= line.len();
            }
            drop(state);
            self.changed.notify_all();
        }
    }

    /// Adds one of the daemon's own lines, or drops it if the queue is full. Never blocks.
    pub(crate) fn push(&self, line: &[u8]) {
        self.push_from(LineOrigin::Daemon, line);
    }

    /// Like [`Self::push`], for a line of either origin.
    pub(crate) fn push_from(&self, origin: LineOrigin, line: &[u8]) {
        let mut state = self.state.lock();
        let is_full = match origin {
            LineOrigin::Daemon => state.bytes - state.plugin_bytes >= QUEUE_BYTES_MAX,
            LineOrigin::Plugin => state.plugin_bytes >= PLUGIN_BYTES_MAX,
        };
        if is_full {
            state.dropped += 1;
            return;
        }

        state.bytes += line.len();
        if origin == LineOrigin::Plugin {
            state.plugin_bytes += line.len();
        }
        state.lines.push_back((origin, line.to_vec()));
        // Otherwise, the thread would wake up only to wait for the lock.
        drop(state);
        self.changed.notify_all();
    }

    /// Waits up to a second for all lines to be written, and returns whether they were.
    pub(crate) fn flush(&self) -> bool {
        let wait =
            self.changed.wait_while_for(&mut self.state.lock(), |state| state.bytes > 0, FLUSH_TIME_MAX);
        !wait.timed_out()
    }

    /// Returns how many lines have been dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }
}

/// Writes a line, even if another process has made the shared pipe non-blocking.
fn write_patiently(output: &mut impl Write, mut line: &[u8]) {
    while !line.is_empty() {
        match output.write(line) {
            Ok(written @ 1..) => line = line.get(written..).unwrap_or_default(),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                thread::park_timeout(FULL_PIPE_PAUSE);
            }
            // If the reader is gone or the disk is full, there is nowhere to report that.
            Ok(_) | Err(_) => return,
        }
    }
}

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push_from(self.1, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_stalled_reader_blocks_nobody_and_then_gets_every_line_that_was_not_counted_as_dropped() {
        for is_nonblocking in [false, true] {
            let (reader, writer) = io::pipe().unwrap();
            rustix::io::ioctl_fionbio(&writer, is_nonblocking).unwrap();
            stall_and_read(reader, writer);
        }
    }

    #[test]
    fn the_lines_of_plugins_never_take_the_room_of_the_daemons_own() {
        let queue = LogQueue::new();
        let line = [b'x'; 1024];
        for _ in 0..10_000 {
            queue.push_from(LineOrigin::Plugin, &line);
        }
        let dropped = queue.dropped();
        assert_eq!(dropped, 10_000 - 1024);

        for _ in 0..4 * 1024 {
            queue.push(&line);
        }
        assert_eq!(queue.dropped(), dropped);
    }

    fn stall_and_read(reader: io::PipeReader, writer: io::PipeWriter) {
        const LINES: u64 = 10_000;
        let queue: &'static LogQueue = Box::leak(Box::new(LogQueue::new()));
        queue.start(writer).unwrap();

        for number in 0..LINES {
            queue.push(format!("{number:0999}\n").as_bytes());
        }
        assert!(!queue.flush(), "nobody reads yet");
        let kept = usize::try_from(LINES - queue.dropped()).unwrap();
        assert!((4_000..5_000).contains(&kept), "{kept} lines of 1 kB fit into 4 MiB and a pipe");

        let lines = BufReader::new(reader).lines().take(kept);
        let numbers = Vec::from_iter(lines.map(|line| line.unwrap().parse::<u64>().unwrap()));
        assert!(numbers[0] == 0 && numbers.is_sorted());
        while !queue.flush() {}
    }
}
