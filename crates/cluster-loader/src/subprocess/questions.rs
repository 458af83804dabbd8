//! Asks an isolated plugin the questions that come before a start: what it offers, and what it makes of its options.
//!
//! Loading a plugin can take seconds, so one process answers all the questions of a check.

use std::{
    io::{self, Write as _},
    os::unix::net::UnixStream,
    process::{Child, Command, ExitStatus, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use cluster_sdk::{
    Reason,
    abi::table::Code,
    host::{PluginError, decode_error},
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::{
    describe_exit,
    frame::{FrameReader, TO_HOST_BYTES_MAX, to_frame},
    limits::Limits,
    message::{Request, ToHost, ToPlugin, parse_json, to_json},
    not_started,
    process_group::ProcessGroup,
};
use crate::isolation::ProcessConfig;

/// How long the process may stay silent.
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);

/// The questions to one plugin, which all of its topologies share during one check.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    state: Mutex<State>,
    /// Whether the check is over. A later question gets a process of its own, since the plugin may have recovered.
    have_ended: AtomicBool,
}

#[derive(Debug, Default)]
enum State {
    /// The next question starts a process.
    #[default]
    Idle,
    /// This process has answered, and waits for the next question.
    Open(Box<Respondent>),
    /// A question went unanswered. Each further one would only cost the same time again.
    Hung(PluginError),
}

/// A process that answers questions. Dropping it kills it.
#[derive(Debug)]
struct Respondent {
    /// Its user and its limits. A topology with other ones needs another process.
    config: ProcessConfig,
    process: Child,
    group: Option<ProcessGroup>,
    socket: UnixStream,
    frames: FrameReader,
}

/// Why a process is of no further use.
enum RespondentFailure {
    Closed,
    Silent,
    Garbled(String),
}

impl Questions {
    /// Returns the plugin's response. `prepare` is called if that needs a new process. This blocks the thread.
    pub(super) fn ask<T: DeserializeOwned>(
        &self,
        request: &Request,
        config: &ProcessConfig,
        prepare: impl FnOnce() -> io::Result<(Command, UnixStream)>,
    ) -> Result<T, PluginError> {
        let mut state = self.state.lock();
        if let State::Hung(error) = &*state {
            return Err(error.clone());
        }

        let mut respondent = match std::mem::take(&mut *state) {
            State::Open(respondent) if respondent.config == *config => respondent,
            _ => Box::new(prepare().and_then(|it| Respondent::start(it, config)).map_err(not_started)?),
        };
        let response = match respondent.ask(request) {
            Ok((code, body)) => {
                let response =
                    if code == Code::OK { parse_json(&body) } else { Err(respondent.error(code, &body)) };
                *state = State::Open(respondent);
                response
            }
            Err(RespondentFailure::Closed) => {
                let exit = describe_exit(respondent.kill());
                let advice = Limits::of(config).advice().map(|advice| format!("; {advice}"));
                Err(PluginError::Died(exit + &advice.unwrap_or_default()))
            }
            Err(RespondentFailure::Garbled(error)) => {
                Err(PluginError::Died(format!("the plugin process sent {error}")))
            }
            Err(RespondentFailure::Silent) => {
                let message = format!("the plugin process did not respond within {RESPONSE_WITHIN:?}");
                *state = State::Hung(PluginError::Died(message.clone()));
                Err(PluginError::Died(message))
            }
        };

        if self.have_ended() {
            *state = State::Idle;
        }
        response
    }

    /// Kills the process, and forgets a hang. It doesn't wait for a question that is in flight.
    pub(crate) fn end(&self) {
        self.have_ended.store(true, Ordering::SeqCst);
        if let Some(mut state) = self.state.try_lock() {
            *state = State::Idle;
        }
    }

    pub(crate) fn have_ended(&self) -> bool {
        self.have_ended.load(Ordering::SeqCst)
    }
}

impl Respondent {
    fn start((mut command, socket): (Command, UnixStream), config: &ProcessConfig) -> io::Result<Self> {
        // Set this first, because macOS refuses it once the other end is closed.
        socket.set_read_timeout(Some(RESPONSE_WITHIN))?;
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self {
            config: config.clone(),
            group: Some(ProcessGroup::new(process.id())),
            process,
            socket,
            frames: FrameReader::new(TO_HOST_BYTES_MAX),
        })
    }

    fn ask(&mut self, request: &Request) -> Result<(Code, Vec<u8>), RespondentFailure> {
        // If the process has already exited, the read will find out.
        self.socket.write_all(&to_frame(&ToPlugin::Request(&to_json(request)))).unwrap_or_default();

        loop {
            while let Some(message) =
                self.frames.next_message().map_err(|it| RespondentFailure::Garbled(it.to_string()))?
            {
                match message {
                    ToHost::Response { code, body } => return Ok((code, body.to_vec())),
                    ToHost::Call(_) => {}
                }
            }

            match self.frames.receive(&self.socket) {
                Ok(true) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(RespondentFailure::Silent);
                }
                Ok(false) | Err(_) => return Err(RespondentFailure::Closed),
            }
        }
    }

    /// Returns the error in a response, along with the memory limit if that may be its cause.
    fn error(&self, code: Code, body: &[u8]) -> PluginError {
        let limits = Limits::of(&self.config);
        let mut error = decode_error(code, body);
        if let PluginError::Unknown(text) | PluginError::Panicked(text) | PluginError::Exhausted(text) =
            &mut error
        {
            let reason = Reason::from(&*text);
            let is_near = limits.is_near(Some(self.process.id()));
            *text = if is_near { limits.add_limit_reached(reason) } else { limits.add_limit_hint(reason) }
                .to_string();
        }
        error
    }

    /// Kills before reaping. A process that is already exiting keeps its own exit status.
    fn kill(&mut self) -> io::Result<ExitStatus> {
        self.group = None;
        self.process.wait()
    }
}

impl Drop for Respondent {
    fn drop(&mut self) {
        let _status = self.kill();
    }
}
