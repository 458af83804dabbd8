//! The daemon's handle to a strategy or connector that runs in a separate process.

use std::{sync::Arc, time::Duration};

use cluster_sdk::{
    LocalNode, Operation, StopReason,
    abi::table::{OperationCode, StopCode},
    host::{CallDecoder, NotRunning, RawHostCalls as _},
};
use tokio::{sync::mpsc, task::JoinHandle};

use super::{
    frame::to_frame,
    message::{ToPlugin, to_json},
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
    /// Runs the session on the current tokio runtime.
    pub(super) fn new(session: RunningProcess, receiver: Arc<CallDecoder>) -> Self {
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        Self { messages: sender, receiver, session: tokio::spawn(session.run(messages)) }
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
