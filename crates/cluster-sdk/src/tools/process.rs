//! Runs commands with time and output limits (feature `process`).
//!
//! Each command gets a clean [`Environment`] and its own process group. Dropping the future kills the command and every
//! process that it started. On systems with `/bin/sh`, they are also killed if the calling process is.

use std::{
    env,
    ffi::OsStr,
    fmt, io,
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    path::{Path, PathBuf},
    pin::pin,
    process::{Child, ExitStatus, Stdio},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use rustix::{
    fs::{Access, access},
    io::Errno,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::unix::pipe::{Receiver, Sender},
    sync::oneshot,
    time::timeout,
};

use crate::{Environment, Reason, interface::mutex::lock};

/// How many bytes to keep from the end of the output, to explain a failure.
const TAIL_BYTES_MAX: usize = 4 * 1024;
/// How many lines a reason shows, and how many characters of each.
const REASON_LINES_MAX: usize = 5;
const REASON_LINE_CHARS_MAX: usize = 300;
/// How long to keep reading output after a command exits. A background process could hold the pipe open forever.
const OUTPUT_GRACE: Duration = Duration::from_millis(250);
/// The stack size for the thread that waits for a command to exit.
const STACK_BYTES: usize = 64 * 1024;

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
    command: std::process::Command,
    program: String,
    environment: Environment<'a>,
    input: &'a [u8],
    timeout: Option<Duration>,
}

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
        let variables = environment.variables();
        let file = variables.get(OsStr::new("PATH")).and_then(|path| find_program(&program, path));
        let mut command = std::process::Command::new(file.unwrap_or_else(|| PathBuf::from(&program)));
        command.arg0(&program).args(words).env_clear().envs(variables).process_group(0);

        // A whole command line that was written as one item may contain a secret, so errors only show its first word.
        let program = match program.split_once(char::is_whitespace) {
            Some((first, _)) if !Path::new(&program).exists() => format!("{first} …"),
            _ => program,
        };
        Self { command, program, environment, input: &[], timeout: None }
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    /// Sets an environment variable. Unlike the values in the [`Environment`], this one isn't redacted from errors.
    #[must_use]
    pub fn env(mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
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
        let stdin = if self.input.is_empty() { Stdio::null() } else { Stdio::piped() };
        self.command.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.command.spawn().map_err(|error| self.start_failure(error))?;
        let stdin = child.stdin.take().map(OwnedFd::from);
        let stdout = child.stdout.take().map(OwnedFd::from);
        let stderr = child.stderr.take().map(OwnedFd::from);
        let (_group, mut exit) = ProcessGroup::wait_in_thread(child, purpose)?;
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
                    (&mut exit).await
                }
                status = &mut exit => {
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

    fn start_failure(&self, error: io::Error) -> CommandFailure {
        // A bare name is one that wasn't found in `PATH`.
        let program = self.command.get_program();
        let exists = program.as_encoded_bytes().contains(&b'/') && Path::new(program).is_file();
        if exists && error.kind() == io::ErrorKind::NotFound {
            CommandFailure::NoInterpreter
        } else {
            CommandFailure::Start(error)
        }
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

/// Looks up a program in the directories in `path`. Given a file, the standard library uses `posix_spawn`. Given a bare
/// name, it uses `fork`, which gets slower as the daemon's memory grows.
fn find_program(name: &str, path: &OsStr) -> Option<PathBuf> {
    if name.contains('/') {
        return None;
    }
    let mut files = env::split_paths(path).map(|directory| directory.join(name));
    files.find(|file| file.is_file() && access(file, Access::EXEC_OK).is_ok())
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

/// A command's processes, which are killed if this is dropped before the command exits.
struct ProcessGroup {
    leader: Pid,
    /// Whether the command has been reaped, after which its PID may be reused.
    is_reaped: Arc<Mutex<bool>>,
}

impl ProcessGroup {
    /// Waits for a command to exit, on a separate thread. That way it is reaped even if the runtime shuts down first,
    /// and we don't need a signal handler, which plugins must not install.
    fn wait_in_thread(
        mut child: Child,
        purpose: Purpose,
    ) -> io::Result<(Self, oneshot::Receiver<io::Result<ExitStatus>>)> {
        let leader = Pid::from_child(&child);
        let watchdog = start_watchdog(leader);
        let is_reaped = Arc::new(Mutex::new(false));
        let group = Self { leader, is_reaped: Arc::clone(&is_reaped) };
        let (sender, exit) = oneshot::channel();
        let thread = thread::Builder::new().name("command".to_owned()).stack_size(STACK_BYTES);
        thread.spawn(move || {
            let exited = waitid(WaitId::Pid(leader), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
            let mut is_reaped = lock(&is_reaped);
            if purpose != Purpose::Effect {
                kill(leader);
            }
            // Kill the watchdog before it sees EOF, since background processes may be allowed to keep running.
            drop(watchdog.and_then(|mut watchdog| watchdog.kill().and_then(|()| watchdog.wait())));
            let status = exited.map_err(io::Error::from).and_then(|_| child.wait());
            *is_reaped = true;
            drop(is_reaped);
            // There is no receiver if the future was dropped.
            drop(sender.send(status));
        })?;
        Ok((group, exit))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let is_reaped = lock(&self.is_reaped);
        if !*is_reaped {
            kill(self.leader);
        }
    }
}

/// Starts a watchdog process that kills the group when its stdin closes, which happens when this process exits. Unlike
/// `PR_SET_PDEATHSIG`, this also reaches a script's children, and works on macOS.
fn start_watchdog(group: Pid) -> io::Result<Child> {
    let mut watchdog = std::process::Command::new("/bin/sh");
    watchdog.args(["-c", "read line; kill -s KILL 0"]).env_clear().process_group(group.as_raw_pid());
    watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

fn kill(group: Pid) {
    // This can only fail if every process in the group has already exited.
    kill_process_group(group, Signal::KILL).unwrap_or_default();
}

#[cfg(test)]
mod tests;
