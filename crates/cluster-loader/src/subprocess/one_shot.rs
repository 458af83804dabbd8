//! Sends one request to a new plugin process, waits for the response, and kills the process.

use std::{
    io::{self, Write as _},
    os::unix::net::UnixStream,
    process::{Command, Stdio},
    time::Duration,
};

use cluster_sdk::{
    abi::table::Code,
    host::{PluginError, decode_error},
};
use serde::de::DeserializeOwned;

use super::{
    describe_exit,
    frame::{FrameReader, TO_HOST_BYTES_MAX, to_frame},
    message::{Request, ToHost, ToPlugin, parse_json, to_json},
    not_started,
    process_group::ProcessGroup,
};
use crate::source::Hang;

/// How long the process may stay silent.
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);

/// Starts the prepared process, and returns its response. This blocks the thread.
pub(super) fn request<T: DeserializeOwned>(
    prepared: io::Result<(Command, UnixStream)>,
    request: &Request,
    hang: &Hang,
) -> Result<T, PluginError> {
    if let Some(error) = hang.get() {
        return Err(error.clone());
    }

    let (mut command, mut socket) = prepared.map_err(not_started)?;
    // Set this first, because macOS refuses it once the other end is closed.
    socket.set_read_timeout(Some(RESPONSE_WITHIN)).map_err(not_started)?;
    let mut process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().map_err(not_started)?;
    let group = ProcessGroup::new(process.id());
    drop(command);

    // If the process has already exited, the read will find out.
    socket.write_all(&to_frame(&ToPlugin::Request(&to_json(request)))).unwrap_or_default();
    let response = receive(&socket, hang);

    // Kill before reaping. A process that is already exiting keeps its own exit status.
    drop(group);
    let status = process.wait();
    let body = response?.ok_or_else(|| PluginError::Died(describe_exit(status)))?;
    parse_json(&body)
}

/// Returns the body of the response, or `None` if the process closes the socket first.
fn receive(socket: &UnixStream, hang: &Hang) -> Result<Option<Vec<u8>>, PluginError> {
    let mut frames = FrameReader::new(TO_HOST_BYTES_MAX);
    loop {
        while let Some(message) = frames
            .next_message()
            .map_err(|error| PluginError::Died(format!("the plugin process sent {error}")))?
        {
            match message {
                ToHost::Response { code: Code::OK, body } => return Ok(Some(body.to_vec())),
                ToHost::Response { code, body } => return Err(decode_error(code, body)),
                ToHost::Call(_) => {}
            }
        }

        match frames.receive(socket) {
            Ok(true) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let message = format!("the plugin process did not respond within {RESPONSE_WITHIN:?}");
                return Err(hang.get_or_init(|| PluginError::Died(message)).clone());
            }
            Ok(false) | Err(_) => return Ok(None),
        }
    }
}
