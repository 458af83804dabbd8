//! The daemon's handle to a strategy or connector that runs in a separate process.

use std::{
    io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use cluster_sdk::{
    LocalNode, Operation, Reason, StopReason,
    abi::table::{ExitCode, OperationCode, StopCode},
    host::{CallDecoder, NotRunning, RawHostCalls as _, ReasonBytes},
};
use tokio::{runtime, sync::mpsc};

use super::{
    frame::to_frame,
    message::{ToPlugin, to_json},
    not_started,
    session::{ProcessMessage, RunningProcess},
};
use crate::{Instance, InstanceHandle};

/// How many messages may queue up for the session. It kills a process that doesn't read them.
const MESSAGES_MAX: usize = 4096;

/// The instance in a plugin process. Dropping it kills the process.
#[derive(Debug)]
pub(super) struct ProcessInstance {
    messages: mpsc::Sender<ProcessMessage>,
    receiver: Arc<CallDecoder>,
    session: JoinHandle<()>,
}

impl ProcessInstance {
    /// Starts the process with `spawn`, and runs its session on a thread of its own.
    ///
    /// The process's calls then arrive as those of a plugin in this process do: on a thread that can be made to wait,
    /// and whose work holds up nobody else.
    pub(super) fn start(
        name: &str,
        receiver: Arc<CallDecoder>,
        spawn: impl FnOnce() -> io::Result<RunningProcess> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        let decoder = Arc::clone(&receiver);
        let run = move || {
            let ended = runtime::Builder::new_current_thread().enable_all().build().and_then(|runtime| {
                runtime.block_on(async {
                    spawn()?.run(messages).await;
                    Ok(())
                })
            });
            if let Err(error) = ended {
                let reason = Reason::new(not_started(error).to_string());
                decoder.broke_down(ExitCode::FAILED, ReasonBytes::from(&reason));
            }
        };

        let session = thread::Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self { messages: sender, receiver, session })
    }

    /// Sends a message. This only fails if the process has exited, or is about to be killed.
    pub(super) fn send(&self, message: &ToPlugin<'_>) {
        drop(self.messages.try_send(ProcessMessage { frame: to_frame(message), stop_within: None }));
    }
}

impl Instance for ProcessInstance {
    fn update(&self, local: &LocalNode) {
        self.send(&ToPlugin::Update(&to_json(local)));
    }

    fn stop(&self, reason: StopReason, within: Duration) {
        let reason = match reason {
            StopReason::Leave => StopCode::LEAVE,
            StopReason::Restart => StopCode::RESTART,
        };
        let frame = to_frame(&ToPlugin::Stop { reason, within });
        drop(self.messages.try_send(ProcessMessage { frame, stop_within: Some(within) }));
    }

    fn submit(&self, op: u64, operation: &Operation, within: Duration) -> Result<(), NotRunning> {
        let (kind, record) = operation.encode();
        let frame = to_frame(&ToPlugin::Submit { op, kind: OperationCode(kind), within, record: &record });

        // Register the operation first, because its result can arrive at any moment after it's sent.
        self.receiver.expect(op);
        self.messages.try_send(ProcessMessage { frame, stop_within: None }).map_err(|_full_or_closed| {
            self.receiver.forget(op);
            NotRunning
        })
    }

    fn cancel(&self, op: u64) {
        if self.receiver.forget(op) {
            self.send(&ToPlugin::Cancel { op });
        }
    }

    fn try_destroy(self: Box<Self>) -> Result<(), InstanceHandle> {
        if self.session.is_finished() { Ok(()) } else { Err(self) }
    }
}
