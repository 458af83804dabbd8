//! Reads lines from another process, with the time when each line arrived.

use std::{
    error::Error,
    io::{BufRead, BufReader, Write as _},
    os::unix::net::UnixStream,
    path::Path,
    sync::mpsc,
    thread,
    time::Duration,
};

use crate::{WAIT_MAX, wall};

/// Lines with their arrival times.
#[derive(Debug)]
pub struct Lines(mpsc::Receiver<(Duration, String)>);

impl Lines {
    /// Reads the lines of a source, on a new thread.
    pub fn of(mut source: impl BufRead + Send + 'static) -> Self {
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let mut line = String::new();
            while matches!(source.read_line(&mut line), Ok(bytes) if bytes > 0) {
                // The time is read first, so that it does not include the work below.
                let arrived = wall();
                if sender.send((arrived, line.trim_end().to_owned())).is_err() {
                    return;
                }
                line.clear();
            }
        });
        Self(receiver)
    }

    /// Takes lines whose arrival times another thread has measured.
    #[must_use]
    pub fn timed(lines: mpsc::Receiver<(Duration, String)>) -> Self {
        Self(lines)
    }

    /// Subscribes to all events of a daemon since its start, through the Unix socket of its API.
    ///
    /// # Errors
    /// The daemon does not listen at the socket.
    pub fn events(socket: &Path) -> Result<Self, Box<dyn Error>> {
        let mut stream = UnixStream::connect(socket)?;
        // Responses to HTTP/1.0 are not chunked, so each line of the body is an event field.
        write!(stream, "GET /v1/events?since=0 HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
        Ok(Self::of(BufReader::new(stream)))
    }

    /// Waits for a line, and returns its arrival time. `what` describes the expected event in errors.
    ///
    /// # Errors
    /// The line did not arrive within [`WAIT_MAX`].
    pub fn wait(
        &self,
        what: &str,
        mut is_expected: impl FnMut(&str) -> bool,
    ) -> Result<Duration, Box<dyn Error>> {
        let deadline = wall() + WAIT_MAX;
        loop {
            let left = deadline.saturating_sub(wall());
            let received =
                self.0.recv_timeout(left).map_err(|error| format!("not received: {what} ({error})"));
            let (arrived, line) = received?;
            if is_expected(&line) {
                return Ok(arrived);
            }
        }
    }
}
