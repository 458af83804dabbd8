//! Forwards an instance's calls to the daemon. This runs in the plugin process.

use std::{
    io::{BufWriter, Write as _},
    os::unix::net::UnixStream,
    sync::{
        atomic::{AtomicBool, AtomicU32, Ordering},
        mpsc,
    },
};

use cluster_sdk::{
    abi::table::{CHUNK_BYTES_MAX, Code},
    host::{Call, PluginError, RawHostCalls, encode_error},
};
use parking_lot::Mutex;

use super::{
    frame::{TO_HOST_BYTES_MAX, to_frame},
    message::ToHost,
};

/// The longest response, which leaves room in its frame.
const RESPONSE_BYTES_MAX: usize = TO_HOST_BYTES_MAX / 2;
/// How much of a report is buffered before it's written.
const BUFFERED_BYTES_MAX: usize = 32 * 1024;

/// The socket to the daemon, shared by all of the plugin's threads.
#[derive(Debug)]
pub(super) struct HostProxy {
    socket: Mutex<BufWriter<UnixStream>>,
    /// The daemon's verdicts on reports. They aren't numbered, so the lock is held for a whole commit.
    commits: Mutex<mpsc::Receiver<Code>>,
    commit_results: mpsc::Sender<Code>,
    /// The code with which the daemon has refused the list that is being sent, or else `OK`. It only lets the plugin
    /// stop early. The daemon has the last word, at the commit.
    refusal: AtomicU32,
    has_exited: AtomicBool,
}

impl HostProxy {
    pub(super) fn new(socket: UnixStream) -> Self {
        let (commit_results, commits) = mpsc::channel();
        Self {
            socket: Mutex::new(BufWriter::with_capacity(BUFFERED_BYTES_MAX, socket)),
            commits: Mutex::new(commits),
            commit_results,
            refusal: AtomicU32::new(Code::OK.0),
            has_exited: AtomicBool::new(false),
        }
    }

    /// Sends the response to a request.
    pub(super) fn respond(&self, result: Result<Vec<u8>, PluginError>) {
        let (mut code, mut body) = result.map_or_else(|error| encode_error(&error), |body| (Code::OK, body));
        if body.len() > RESPONSE_BYTES_MAX {
            let message = format!("the plugin's answer has more than {} KiB", RESPONSE_BYTES_MAX / 1024);
            (code, body) = (Code::EXHAUSTED, message.into_bytes());
        }
        self.send(&ToHost::Response { code, body: &body });
    }

    /// Completes the commit that's waiting in [`RawHostCalls::call`].
    pub(super) fn on_committed(&self, result: Code) {
        // This can't fail, because the receiver is a field of `self`.
        self.commit_results.send(result).unwrap_or_default();
    }

    pub(super) fn on_refused(&self, code: Code) {
        self.refusal.store(code.0, Ordering::Relaxed);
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
        let mut code = Code::OK;
        match call {
            Call::ReportBegin { .. } | Call::ConnectionsBegin { .. } => self.on_refused(Code::OK),
            Call::ReportChunk { records, .. } | Call::ConnectionsChunk { records } => {
                let is_too_large = records.len() > CHUNK_BYTES_MAX;
                code =
                    if is_too_large { Code::TOO_LARGE } else { Code(self.refusal.load(Ordering::Relaxed)) };
            }
            Call::ReportCommit => return self.commit(),
            Call::Exited { .. } => self.has_exited.store(true, Ordering::Release),
            _ => {}
        }

        // Even a call that is sure to be refused goes out, or the daemon would take the rest of a list for all of it.
        self.send(&ToHost::Call(call.truncated()));
        code
    }

    fn has_exited(&self) -> bool {
        self.has_exited.load(Ordering::Acquire)
    }
}
