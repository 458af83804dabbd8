//! Forwards an instance's calls to the daemon. This runs in the plugin process.

use std::{
    io::{BufWriter, Write as _},
    os::unix::net::UnixStream,
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
};

use cluster_sdk::{
    abi::table::{CHUNK_BYTES_MAX, Code, LOCAL_BYTES_MAX},
    host::{Call, PluginError, RawHostCalls, ReasonBytes, encode_error},
};
use parking_lot::Mutex;

use super::{
    frame::{TO_HOST_BYTES_MAX, to_frame},
    message::ToHost,
};

/// Longer strings are cut off.
const STRING_BYTES_MAX: usize = 64 * 1024;
/// How much of a report is buffered before it's written.
const BUFFERED_BYTES_MAX: usize = 32 * 1024;

/// The socket to the daemon, shared by all of the plugin's threads.
#[derive(Debug)]
pub(super) struct HostProxy {
    socket: Mutex<BufWriter<UnixStream>>,
    /// The daemon's verdicts on reports. They aren't numbered, so the lock is held for a whole commit.
    commits: Mutex<mpsc::Receiver<Code>>,
    commit_results: mpsc::Sender<Code>,
    has_exited: AtomicBool,
}

impl HostProxy {
    pub(super) fn new(socket: UnixStream) -> Self {
        let (commit_results, commits) = mpsc::channel();
        Self {
            socket: Mutex::new(BufWriter::with_capacity(BUFFERED_BYTES_MAX, socket)),
            commits: Mutex::new(commits),
            commit_results,
            has_exited: AtomicBool::new(false),
        }
    }

    /// Sends the response to a request.
    pub(super) fn respond(&self, result: Result<Vec<u8>, PluginError>) {
        let (code, body) = match result {
            Ok(body) if body.len() > TO_HOST_BYTES_MAX / 2 => {
                (Code::TOO_LARGE, format!("the response has {} bytes", body.len()).into_bytes())
            }
            Ok(body) => (Code::OK, body),
            Err(error) => encode_error(&error),
        };
        self.send(&ToHost::Response { code, body: &body });
    }

    /// Completes the commit that's waiting in [`RawHostCalls::call`].
    pub(super) fn on_committed(&self, result: Code) {
        // This can't fail, because the receiver is a field of `self`.
        self.commit_results.send(result).unwrap_or_default();
    }

    fn commit(&self) -> Code {
        let results = self.commits.lock();
        self.send(&ToHost::Call(Call::ReportCommit));
        results.recv().unwrap_or(Code::STOPPING)
    }

    /// Sends a message, blocking while the socket is full. Errors are ignored: if the daemon has exited,
    /// another thread kills this process.
    fn send(&self, message: &ToHost<'_>) {
        // The parts of a report go out together with its commit.
        let has_more = matches!(
            message,
            ToHost::Call(
                Call::ReportBegin { .. }
                    | Call::ReportChunk { .. }
                    | Call::ConnectionsBegin { .. }
                    | Call::ConnectionsChunk { .. }
            )
        );

        let mut socket = self.socket.lock();
        drop(socket.write_all(&to_frame(message)));
        if !has_more {
            drop(socket.flush());
        }
    }
}

impl RawHostCalls for HostProxy {
    fn call(&self, call: Call<'_>) -> Code {
        match call {
            // The daemon kills a process that sends an oversized frame, so stop such calls here.
            Call::ReportChunk { records, .. } | Call::ConnectionsChunk { records }
                if records.len() > CHUNK_BYTES_MAX =>
            {
                return Code::TOO_LARGE;
            }
            // The ABI's `local` returns no code, and is documented to ignore an oversized report.
            Call::Local { node } if node.len() > LOCAL_BYTES_MAX => return Code::OK,
            Call::ReportCommit => return self.commit(),
            Call::Exited { .. } => self.has_exited.store(true, Ordering::Release),
            _ => {}
        }
        self.send(&ToHost::Call(truncated(call)));
        Code::OK
    }

    fn has_exited(&self) -> bool {
        self.has_exited.load(Ordering::Acquire)
    }
}

/// Shortens a call's strings, so that it fits in a message.
fn truncated(mut call: Call<'_>) -> Call<'_> {
    match &mut call {
        Call::Log { target, message, .. } => {
            truncate(target);
            truncate(message);
        }
        // Truncated counters are no longer valid JSON, so the daemon ignores them.
        Call::Status { reason, counters: other, .. } | Call::Connection { reason, node: other, .. } => {
            truncate_reason(reason);
            truncate(other);
        }
        Call::Completed { reason, .. } | Call::Availability { reason, .. } | Call::Exited { reason, .. } => {
            truncate_reason(reason);
        }
        _ => {}
    }
    call
}

fn truncate_reason(reason: &mut ReasonBytes<'_>) {
    truncate(&mut reason.message);
    truncate(&mut reason.help);
}

fn truncate(string: &mut &[u8]) {
    *string = string.get(..STRING_BYTES_MAX).unwrap_or(string);
}
