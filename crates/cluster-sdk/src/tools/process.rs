//! Runs commands with time and output limits (feature `process`).
//!
//! Each command gets a clean [`Environment`] and its own process group. Dropping the future kills the command and every
//! process that it started. On systems with `/bin/sh`, they are also killed if the calling process is.
//!
//! A command starts on a thread of its own, so a program on a file system that hangs doesn't block the caller.

mod group;

use std::{
    ffi::OsStr, fmt, io, mem, os::fd::OwnedFd, path::Path, pin::pin, process::ExitStatus, time::Duration,
};

use rustix::io::Errno;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::unix::pipe::{Receiver, Sender},
    sync::watch,
    time::timeout,
};

use self::group::{Launch, LaunchError, Pipes, ProcessGroup};
use crate::{Environment, Reason};

/// How many bytes to keep from the end of the output, to explain a failure.
const TAIL_BYTES_MAX: usize = 4 * 1024;
/// How many lines a reason shows, and how many characters of each.
const REASON_LINES_MAX: usize = 5;
const REASON_LINE_CHARS_MAX: usize = 300;
/// How long to keep reading output after a command exits. A background process could hold the pipe open forever.
const OUTPUT_GRACE: Duration = Duration::from_millis(250);

/// A command to run.
///
/// # Examples
///
/// ```
/// use std::{collections::BTreeMap, time::Duration};
///
/// use cluster_sdk::{Environment, process::Command};
///
/// # let runtime = cluster_sdk::tokio::runtime::Builder::new_current_thread().enable_all().build()?;
/// # runtime.block_on(async {
/// let env = BTreeMap::new();
/// let environment = Environment { env: &env, pass_env: &[] };
/// let command =
///     Command::new(&["echo".to_owned()], environment).arg("app@10.0.0.7").timeout(Duration::from_secs(10));
/// assert_eq!(command.output(1024).await?, b"app@10.0.0.7\n");
/// let error = Command::new(&["false".to_owned()], environment).run().await.unwrap_err();
/// assert_eq!(error.to_string(), "\"false\" failed with exit status: 1, without any output");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// # })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Command<'a> {
    launch: Launch,
    program: String,
    environment: Environment<'a>,
    input: &'a [u8],
    timeout: Option<Duration>,
}

/// Follows a command's process, even after the command's future has been dropped.
#[derive(Debug, Clone)]
pub struct ProcessWatch(watch::Receiver<Option<u32>>);

/// The error returned when a command fails.
#[derive(Debug, thiserror::Error)]
#[error("{program:?} {cause}")]
#[non_exhaustive]
pub struct CommandError {
    /// The program, without its arguments, which may be secret.
    pub program: String,
    /// Why it failed.
    pub cause: CommandFailure,
}

/// The cause of a [`CommandError`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommandFailure {
    /// The program couldn't be started.
    #[error("cannot be started: {0}")]
    Start(io::Error),
    /// The command didn't finish in time.
    #[error("did not end within {0:?} and was killed")]
    TimedOut(Duration),
    /// The command wrote more than this many bytes to standard output.
    #[error("printed more than {0} bytes and was killed")]
    TooMuchOutput(usize),
    /// A background process is holding the output open, so it may be incomplete.
    #[error("started a background process that keeps its output open")]
    OutputHeldOpen,
    /// The command exited with a nonzero status, or was killed by a signal.
    #[error("failed with {status}{}", failure_output(output))]
    Failed {
        /// How the command exited.
        status: ExitStatus,
        /// The last lines of output, with the values of environment variables redacted.
        output: String,
    },
    /// The system returned an error.
    #[error("cannot be observed: {0}")]
    Io(#[from] io::Error),
    /// The program exists, but the interpreter that it names doesn't.
    #[error("cannot be started: its interpreter does not exist")]
    NoInterpreter,
}

impl CommandError {
    /// Returns a suggested fix, if there is one.
    #[must_use]
    pub fn help(&self) -> Option<&'static str> {
        match &self.cause {
            CommandFailure::Start(error) if Errno::from_io_error(error) == Some(Errno::NOEXEC) => Some(
                "begin a script with a line such as `#!/bin/sh`, or use a program that was built for this machine",
            ),
            CommandFailure::Start(_) => Some("check that the program is installed, executable and in PATH"),
            CommandFailure::NoInterpreter => {
                Some("save a script with LF line ends, not CRLF, and install the program in its `#!` line")
            }
            CommandFailure::TimedOut(_) => Some("increase `timeout`, or check what the command waits for"),
            CommandFailure::TooMuchOutput(_) => {
                Some("print less, or increase `output_bytes_max` if there is this option")
            }
            CommandFailure::OutputHeldOpen => Some("redirect the output of the background process"),
            CommandFailure::Failed { .. } | CommandFailure::Io(_) => None,
        }
    }
}

impl From<CommandError> for Reason {
    fn from(error: CommandError) -> Self {
        let reason = Self::from(error.to_string());
        match error.help() {
            Some(help) => reason.with_help(help),
            None => reason,
        }
    }
}

impl From<LaunchError> for CommandFailure {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::NoInterpreter => Self::NoInterpreter,
            LaunchError::Other(error) => Self::Start(error),
        }
    }
}

impl ProcessWatch {
    /// Returns the process ID, once the command has started.
    #[must_use]
    pub fn id(&self) -> Option<u32> {
        *self.0.borrow()
    }

    /// Waits until the command has exited, or can no longer start. If its file system hangs, that may be long after it
    /// has timed out.
    pub async fn wait_ended(&mut self) {
        while self.0.changed().await.is_ok() {}
    }
}

fn failure_output(output: &str) -> String {
    if output.is_empty() { ", without any output".to_owned() } else { format!(": {output}") }
}

impl<'a> Command<'a> {
    /// Creates a command from `words`, which holds the program and its first arguments.
    ///
    /// No shell is involved. The program is looked up in the `PATH` of `environment`.
    #[must_use]
    pub fn new(words: &[String], environment: Environment<'a>) -> Self {
        let mut words = words.iter();
        let program = words.next().cloned().unwrap_or_default();
        let launch = Launch {
            program: program.clone(),
            arguments: words.map(Into::into).collect(),
            variables: environment.variables(),
            ..Launch::default()
        };

        // A whole command line that was written as one item may contain a secret, so errors only show its first word.
        let program = match program.split_once(char::is_whitespace) {
            Some((first, _)) if !Path::new(&program).exists() => format!("{first} …"),
            _ => program,
        };
        Self { launch, program, environment, input: &[], timeout: None }
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.launch.arguments.push(argument.as_ref().to_owned());
        self
    }

    /// Sets an environment variable. Unlike the values in the [`Environment`], this one isn't redacted from errors.
    #[must_use]
    pub fn env(mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.launch.variables.insert(name.as_ref().to_owned(), value.as_ref().to_owned());
        self
    }

    /// Sets the standard input. The command may ignore it.
    #[must_use]
    pub fn input(mut self, input: &'a [u8]) -> Self {
        self.input = input;
        self
    }

    /// Sets a timeout, after which the process group is killed. By default, there is none.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Returns a handle that follows the command's process.
    #[must_use]
    pub fn watch(&self) -> ProcessWatch {
        ProcessWatch(self.launch.id.subscribe())
    }

    /// Runs the command and discards its output. Any background processes that it started keep running.
    ///
    /// # Errors
    /// Returns a [`CommandError`] if the command fails or is killed.
    pub async fn run(self) -> Result<(), CommandError> {
        self.execute(Purpose::Effect).await.map(drop)
    }

    /// Runs the command and returns its standard output, which may be up to `bytes_max` bytes long.
    ///
    /// Any processes that it started are killed. Incomplete output is an error.
    ///
    /// # Errors
    /// Returns a [`CommandError`] if the command fails or is killed.
    pub async fn output(self, bytes_max: usize) -> Result<Vec<u8>, CommandError> {
        self.execute(Purpose::Output { bytes_max }).await
    }

    async fn execute(mut self, purpose: Purpose) -> Result<Vec<u8>, CommandError> {
        let limit = self.timeout;
        let work = self.run_to_end(purpose);
        let result = match limit {
            Some(limit) => timeout(limit, work).await.unwrap_or(Err(CommandFailure::TimedOut(limit))),
            None => work.await,
        };
        result.map_err(|cause| CommandError { program: self.program, cause })
    }

    async fn run_to_end(&mut self, purpose: Purpose) -> Result<Vec<u8>, CommandFailure> {
        let launch = Launch {
            has_input: !self.input.is_empty(),
            keeps_children: purpose == Purpose::Effect,
            ..mem::take(&mut self.launch)
        };
        let mut group = ProcessGroup::start(launch)?;
        let Pipes { stdin, stdout, stderr } = (&mut group.pipes).await.map_err(io::Error::other)??;
        let mut output = Capture { bytes: Vec::new(), purpose };
        let mut errors = Capture { bytes: Vec::new(), purpose: Purpose::Effect };
        let status = {
            let mut pipes = pin!(async {
                tokio::try_join!(write(stdin, self.input), output.read(stdout), errors.read(stderr))
            });
            tokio::select! {
                biased;
                read = &mut pipes => {
                    read?;
                    (&mut group.exit).await
                }
                status = &mut group.exit => {
                    match (timeout(OUTPUT_GRACE, pipes).await, purpose) {
                        (Ok(read), _) => drop(read?),
                        (Err(_elapsed), Purpose::Output { .. }) => return Err(CommandFailure::OutputHeldOpen),
                        (Err(_elapsed), Purpose::Effect) => {}
                    }
                    status
                }
            }
        };
        let status = status.map_err(io::Error::other)??;
        if status.success() {
            return Ok(output.bytes);
        }
        let mut reason = self.last_lines(&errors.bytes);
        if reason.is_empty() && purpose == Purpose::Effect {
            reason = self.last_lines(&output.bytes);
        }
        Err(CommandFailure::Failed { status, output: reason })
    }

    /// Returns the last lines of output, with the values of environment variables redacted.
    fn last_lines(&self, output: &[u8]) -> String {
        // Redact before truncating, or a secret that was cut in half would slip through.
        let text = self.environment.hide(&String::from_utf8_lossy(output));
        let lines = text.lines().rev().map(plain_line);
        let lines = lines.filter(|line| !line.is_empty()).take(REASON_LINES_MAX);
        let mut lines = Vec::from_iter(
            lines.map(|line| String::from_iter(line.trim_start().chars().take(REASON_LINE_CHARS_MAX))),
        );
        lines.reverse();
        lines.join(" | ")
    }
}

/// Turns a line that a program has written for a terminal into plain text. Escape sequences, such as colors, are removed,
/// and tabs become spaces.
#[must_use]
pub fn plain_line(line: &str) -> String {
    let text = anstream::adapter::strip_str(line).to_string();
    text.replace(char::is_control, " ").trim_end().to_owned()
}

impl fmt::Debug for Command<'_> {
    /// Omits the arguments, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Command").field("program", &self.program).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Effect,
    Output { bytes_max: usize },
}

/// Writes to a command's standard input.
async fn write(pipe: Option<OwnedFd>, input: &[u8]) -> Result<(), CommandFailure> {
    if let Some(pipe) = pipe {
        // An error only means that the command didn't read all of its input.
        Sender::from_owned_fd(pipe)?.write_all(input).await.unwrap_or_default();
    }
    Ok(())
}

/// A command's output: either all of it, or just the tail.
struct Capture {
    bytes: Vec<u8>,
    purpose: Purpose,
}

impl Capture {
    async fn read(&mut self, pipe: Option<OwnedFd>) -> Result<(), CommandFailure> {
        let Some(pipe) = pipe else { return Ok(()) };
        let mut pipe = Receiver::from_owned_fd(pipe)?;
        let mut buffer = [0; 4096];
        loop {
            let read = pipe.read(&mut buffer).await?;
            self.bytes.extend_from_slice(buffer.get(..read).unwrap_or_default());
            if read == 0 {
                return Ok(());
            }

            match self.purpose {
                Purpose::Output { bytes_max } if self.bytes.len() > bytes_max => {
                    return Err(CommandFailure::TooMuchOutput(bytes_max));
                }
                Purpose::Output { .. } => {}
                Purpose::Effect => {
                    let extra = self.bytes.len().saturating_sub(TAIL_BYTES_MAX);
                    self.bytes.drain(..extra);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
