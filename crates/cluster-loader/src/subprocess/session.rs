//! The daemon's side of the connection to one plugin process, from its start to its exit.

use std::{io, os::fd::OwnedFd, sync::Arc, time::Duration};

use cluster_sdk::{
    Reason,
    abi::table::{Code, ExitCode, HealthCode},
    host::{Call, CallDecoder, RawHostCalls as _, ReasonBytes, decode_error},
};
use tokio::{
    io::Interest,
    net::{UnixStream, unix::pipe},
    process::Child,
    sync::mpsc,
    time::{Instant, sleep_until},
};

use super::{
    deadlines::{Deadlines, Missed, START_WITHIN},
    describe_exit,
    frame::{FrameError, FrameReader, TO_HOST_BYTES_MAX, to_frame},
    limits::Limits,
    message::{ToHost, ToPlugin},
    output::OutputLines,
    process_group::ProcessGroup,
};
use crate::isolation::ProcessConfig;

/// How many bytes may wait to be written. Beyond that, the session takes no new messages, and stops reading
/// ones that could need a response.
const OUTGOING_BYTES_MAX: usize = 1024 * 1024;
/// How many reads to catch up on before declaring the process hung. Each takes 16 KiB, and a socket holds
/// about 208 KiB.
const LATE_READS_MAX: u32 = 64;
/// How much output is read at a time, and how many reads follow the process's exit.
const OUTPUT_READ_BYTES: usize = 4 * 1024;
const LAST_OUTPUT_READS_MAX: u32 = 32;

/// A message for the plugin process.
#[derive(Debug)]
pub(super) struct ProcessMessage {
    pub(super) frame: Vec<u8>,
    /// For a stop message, how long the process has to exit.
    pub(super) stop_within: Option<Duration>,
}

/// A running plugin process.
pub(super) struct RunningProcess {
    /// Dropped before the process is reaped.
    group: Option<ProcessGroup>,
    process: Child,
    socket: UnixStream,
    frames: FrameReader,
    dispatcher: Dispatcher,
    /// The pipe for standard output and standard error, until it closes.
    output: Option<pipe::Receiver>,
    output_lines: OutputLines,
}

/// Why a session ended.
#[derive(Debug)]
enum ExitCause {
    /// The process closed the socket, usually because it died. Only its exit status can say why.
    Closed,
    /// The instance reported this exit, or the daemon no longer needs it.
    Exited(ExitCode, Option<Reason>),
    /// The daemon is ending the process for this fault.
    Faulty(ExitCode, Reason),
}

impl ExitCause {
    fn killed(kind: ExitCode, why: &str) -> Self {
        Self::Faulty(kind, Reason::new(format!("the plugin process was killed: {why}")))
    }
}

impl RunningProcess {
    /// Takes the process, its socket, and the pipe of its output.
    pub(super) fn new(
        process: Child,
        socket: UnixStream,
        output: OwnedFd,
        dispatcher: Dispatcher,
    ) -> io::Result<Self> {
        Ok(Self {
            group: process.id().map(ProcessGroup::new),
            process,
            socket,
            frames: FrameReader::new(TO_HOST_BYTES_MAX),
            dispatcher,
            output: Some(pipe::Receiver::from_owned_fd(output)?),
            output_lines: OutputLines::default(),
        })
    }

    /// Sends the messages, and passes the instance's calls to the receiver. The last call is always `Exited`.
    pub(super) async fn run(mut self, mut messages: mpsc::Receiver<ProcessMessage>) {
        let cause = loop {
            if let Err(cause) = self.handle_next(&mut messages).await {
                break cause;
            }
        };
        self.finish(cause).await;
    }

    /// Waits for the next thing to happen, and handles it: a message in either direction, output, or a
    /// deadline.
    async fn handle_next(&mut self, messages: &mut mpsc::Receiver<ProcessMessage>) -> Result<(), ExitCause> {
        self.write();

        // Apply backpressure, so that a process that doesn't read can't make the daemon buffer without limit.
        let accepts_more = self.dispatcher.outgoing.len() < OUTGOING_BYTES_MAX;
        let interest = if self.dispatcher.outgoing.is_empty() {
            Interest::READABLE
        } else if accepts_more {
            Interest::READABLE | Interest::WRITABLE
        } else {
            Interest::WRITABLE
        };

        let deadline = self.dispatcher.deadlines.next();
        tokio::select! {
            ready = self.socket.ready(interest) => {
                let ready = ready.map_err(|_error| ExitCause::Closed)?;
                if ready.is_readable() && accepts_more {
                    self.read()?;
                }
            }
            message = messages.recv(), if accepts_more => match message {
                Some(message) => self.accept(message),
                // The daemon no longer needs the instance.
                None => return Err(ExitCause::Exited(ExitCode::STOPPED, None)),
            },
            // If waiting for output fails, the read runs into the same error.
            Some(_) = async { Some(self.output.as_ref()?.readable().await) } => self.read_output(),
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => self.check_deadlines()?,
        }
        Ok(())
    }

    fn accept(&mut self, message: ProcessMessage) {
        if let Some(within) = message.stop_within {
            self.dispatcher.deadlines.on_stop(Instant::now(), within);
        }
        self.dispatcher.outgoing.extend(message.frame);
    }

    /// Writes until the socket is full.
    fn write(&mut self) {
        let Dispatcher { outgoing, deadlines, .. } = &mut self.dispatcher;
        while !outgoing.is_empty() {
            match self.socket.try_write(outgoing) {
                Ok(written) => {
                    outgoing.drain(..written);
                    deadlines.on_read();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    deadlines.on_blocked(Instant::now());
                    return;
                }
                // The process has exited, but its last messages may still be in the socket.
                Err(_closed) => outgoing.clear(),
            }
        }
    }

    /// Reads once, and handles all complete messages. Returns whether there were bytes to read.
    fn read(&mut self) -> Result<bool, ExitCause> {
        match self.socket.try_read_buf(self.frames.buffer()) {
            Ok(1..) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Ok(0) | Err(_) => return Err(ExitCause::Closed),
        }

        let invalid = |error: FrameError| ExitCause::killed(ExitCode::FAILED, &format!("it sent {error}"));
        while let Some(message) = self.frames.next_message().map_err(invalid)? {
            self.dispatcher.dispatch(message)?;
        }
        Ok(true)
    }

    fn check_deadlines(&mut self) -> Result<(), ExitCause> {
        // If it was the daemon that stalled, the keep-alives are still waiting in the socket.
        for _read in 0..LATE_READS_MAX {
            if !self.read()? {
                break;
            }
        }

        let deadlines = &self.dispatcher.deadlines;
        let (kind, why) = match deadlines.missed(Instant::now()) {
            None => return Ok(()),
            Some(Missed::KeepAlive) => {
                (ExitCode::FAILED, format!("no keep-alive within {:?}", deadlines.hang_after))
            }
            Some(Missed::Start) => (ExitCode::FAILED, format!("it did not start within {START_WITHIN:?}")),
            Some(Missed::Stop) => (ExitCode::STOPPED, "it did not end in time".to_owned()),
        };
        Err(ExitCause::killed(kind, &why))
    }

    /// Reads some of the process's output, and logs the complete lines.
    fn read_output(&mut self) {
        let Some(pipe) = &self.output else { return };
        let mut buffer = [0; OUTPUT_READ_BYTES];
        match pipe.try_read(&mut buffer) {
            Ok(read @ 1..) => {
                let bytes = buffer.get(..read).unwrap_or_default();
                self.output_lines.push(bytes, &mut |line| self.dispatcher.receiver.printed(line));
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Ok(_) | Err(_) => self.output = None,
        }
    }

    /// Kills the process, and reports how the instance exited.
    async fn finish(mut self, cause: ExitCause) {
        let limits = self.dispatcher.limits;
        let is_near_limit = limits.is_near(self.process.id());
        let explain = |reason| {
            if is_near_limit { limits.add_limit_reached(reason) } else { limits.add_limit_hint(reason) }
        };

        // A process that is already exiting keeps its own exit status.
        drop(self.group.take());
        let status = self.process.wait().await;

        // Its last words often say why it died.
        for _read in 0..LAST_OUTPUT_READS_MAX {
            self.read_output();
        }
        self.output_lines.finish(&mut |line| self.dispatcher.receiver.printed(line));

        let receiver = &self.dispatcher.receiver;
        match cause {
            ExitCause::Exited(kind, mut reason) => {
                if [ExitCode::FAILED, ExitCode::PANICKED].contains(&kind) {
                    reason = Some(explain(reason.unwrap_or_else(|| "the plugin gave no reason".into())));
                }
                let reason = reason.as_ref().map(ReasonBytes::from).unwrap_or_default();
                receiver.call(Call::Exited { kind, reason });
            }
            ExitCause::Faulty(kind, reason) => receiver.broke_down(kind, ReasonBytes::from(&explain(reason))),
            ExitCause::Closed => {
                let exit = describe_exit(status);
                let mut reason = explain(Reason::new(match self.output_lines.last() {
                    Some(line) => format!("{exit}; its last output was {line:?}"),
                    None => exit,
                }));
                if let Some(advice) = limits.advice().filter(|advice| !reason.message().ends_with(advice)) {
                    reason = reason.with_help(advice);
                }
                receiver.broke_down(ExitCode::FAILED, ReasonBytes::from(&reason));
            }
        }
    }
}

/// Handles the messages from a plugin process.
pub(super) struct Dispatcher {
    receiver: Arc<CallDecoder>,
    limits: Limits,
    pid: Option<u32>,
    /// Whether the process has been told that the list it's sending is refused.
    has_told_refusal: bool,
    /// Frames that wait to be written.
    outgoing: Vec<u8>,
    deadlines: Deadlines,
}

impl Dispatcher {
    pub(super) fn new(receiver: Arc<CallDecoder>, pid: Option<u32>, config: &ProcessConfig) -> Self {
        let deadlines = Deadlines::new(Instant::now(), config.hang_after.get());
        let limits = Limits::of(config);
        Self { receiver, limits, pid, has_told_refusal: false, outgoing: Vec::new(), deadlines }
    }

    fn dispatch(&mut self, message: ToHost<'_>) -> Result<(), ExitCause> {
        let call = match message {
            ToHost::Call(call) => call,
            // The only request in a session is `Start`.
            ToHost::Response { code: Code::OK, .. } => {
                self.deadlines.on_started(Instant::now());
                return Ok(());
            }
            ToHost::Response { code, body } => {
                let reason = Reason::new(format!("cannot be started: {}", decode_error(code, body)));
                return Err(ExitCause::Faulty(ExitCode::FAILED, reason));
            }
        };

        // The exit is only passed on once the process is really gone.
        if let Call::Exited { kind, reason } = call {
            return Err(ExitCause::Exited(kind, reason.to_reason()));
        }

        // The decoder may make us wait, and the process then waits for us.
        let began = Instant::now();
        let code = self.forward(call);
        self.deadlines.on_slowed_down(began.elapsed());

        match call {
            Call::Heartbeat => self.deadlines.on_keep_alive(Instant::now()),
            Call::ReportBegin { .. } | Call::ConnectionsBegin { .. } => self.has_told_refusal = false,
            Call::ReportChunk { .. } | Call::ConnectionsChunk { .. }
                if code == Code::TOO_LARGE && !self.has_told_refusal =>
            {
                self.has_told_refusal = true;
                self.outgoing.extend(to_frame(&ToPlugin::Refused(code)));
            }
            Call::ReportCommit => self.outgoing.extend(to_frame(&ToPlugin::Committed(code))),
            _ => {}
        }
        Ok(())
    }

    /// Passes a call on. A plugin that survives a failed allocation can't know that the limit was the cause.
    fn forward(&self, call: Call<'_>) -> Code {
        if let Call::Status { health: HealthCode::DEGRADED, reason, counters } = call
            && self.limits.is_near(self.pid)
            && let Some(reason) = reason.to_reason()
        {
            let reason = self.limits.add_limit_reached(reason);
            let status = Call::Status { health: HealthCode::DEGRADED, reason: (&reason).into(), counters };
            return self.receiver.call(status);
        }
        self.receiver.call(call)
    }
}
