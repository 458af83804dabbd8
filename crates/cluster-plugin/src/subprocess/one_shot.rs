//! Sends one request to a new plugin process, waits for the response, and kills the process.

use std::{
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use cluster_sdk::{abi::table::Code, host::PluginError};
use serde::de::DeserializeOwned;

use super::{
    describe_exit,
    frame::{FrameError, FrameReader, TO_HOST_BYTES_MAX, to_frame},
    message::{ToHost, ToPlugin},
    process_group::ProcessGroup,
};

/// How long the process may stay silent.
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 16 * 1024;

/// Starts the process with its socket, and returns the response. This blocks the thread.
pub(super) fn request<T: DeserializeOwned>(
    prepared: io::Result<(Command, UnixStream)>,
    message: &ToPlugin<'_>,
) -> Result<T, PluginError> {
    let body = exchange(prepared, message).map_err(PluginError::from)??;
    serde_json::from_slice(&body)
        .map_err(|error| PluginError::Protocol { code: Code::MALFORMED.0, text: error.to_string() })
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
enum OneShotError {
    #[error("the plugin process could not be started: {0}")]
    Start(#[from] io::Error),
    #[error("the plugin process sent {0}")]
    Frame(#[from] FrameError),
    #[error("the plugin process did not respond within {RESPONSE_WITHIN:?}")]
    TimedOut,
    #[error("{0}")]
    Ended(String),
}

/// Returns the body of the response, or the error of the plugin.
fn exchange(
    prepared: io::Result<(Command, UnixStream)>,
    message: &ToPlugin<'_>,
) -> Result<Result<Vec<u8>, PluginError>, OneShotError> {
    let (mut command, mut socket) = prepared?;
    // macOS refuses the option once the other end is closed.
    socket.set_read_timeout(Some(RESPONSE_WITHIN))?;
    let process = OneShotProcess::new(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    drop(command);
    // If the process has already ended, the read that follows finds it out.
    socket.write_all(&to_frame(message)).unwrap_or_default();
    let mut frames = FrameReader::new(TO_HOST_BYTES_MAX);
    let mut buffer = [0; READ_BYTES];
    loop {
        while let Some(message) = frames.next_message()? {
            match message {
                ToHost::Response { code: Code::OK, body } => return Ok(Ok(body.to_vec())),
                ToHost::Response { code, body } => return Ok(Err(PluginError::decode(code, body))),
                ToHost::Call(_) => {}
            }
        }
        match socket.read(&mut buffer) {
            Ok(read @ 1..) => frames.buffer().extend_from_slice(buffer.get(..read).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(OneShotError::TimedOut),
            Ok(0) | Err(_) => return Err(OneShotError::Ended(describe_exit(process.end()))),
        }
    }
}

impl From<OneShotError> for PluginError {
    fn from(error: OneShotError) -> Self {
        match error {
            OneShotError::Start(_) => Self::Exhausted(error.to_string()),
            OneShotError::Frame(_) | OneShotError::TimedOut | OneShotError::Ended(_) => {
                Self::Died(error.to_string())
            }
        }
    }
}

/// A plugin process that is killed and reaped when dropped.
struct OneShotProcess {
    /// Dropped before the process is reaped.
    group: Option<ProcessGroup>,
    process: Child,
}

impl OneShotProcess {
    fn new(process: Child) -> Self {
        Self { group: Some(ProcessGroup::new(process.id())), process }
    }

    /// Returns how the process ended. A process that is ending keeps its own exit status.
    fn end(mut self) -> io::Result<ExitStatus> {
        self.kill()
    }

    fn kill(&mut self) -> io::Result<ExitStatus> {
        drop(self.group.take());
        self.process.wait()
    }
}

impl Drop for OneShotProcess {
    fn drop(&mut self) {
        drop(self.kill());
    }
}
