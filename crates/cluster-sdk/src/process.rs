//! Runs commands, with limits for their time and their output.
//!
//! A command has a clean [`Environment`] and its own process group. When the future is dropped, the command
//! is killed, together with all processes that it started. If the system has `/bin/sh`, the same happens when the
//! calling process is killed.

use std::{
    env,
    ffi::OsStr,
    fmt, io,
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    path::{Path, PathBuf},
    pin::pin,
    process::{Child, ExitStatus, Stdio},
    sync::{Arc, Mutex, PoisonError},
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

use crate::{Environment, Reason};

/// Bytes at the end of an output that are kept for the reason of a failure.
const TAIL_BYTES_MAX: usize = 4 * 1024;
/// Lines of a reason, and characters of each line.
const REASON_LINES_MAX: usize = 5;
const REASON_LINE_CHARS_MAX: usize = 300;
/// Time to read the output after the end of a command. A background process can keep the pipe open
/// indefinitely.
const OUTPUT_GRACE: Duration = Duration::from_millis(250);
/// Stack of the thread that waits for the end of a command.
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

/// Error: a command failed.
#[derive(Debug, thiserror::Error)]
#[error("{program:?} {cause}")]
#[non_exhaustive]
pub struct CommandError {
    /// The program, without its arguments, which can be secret.
    pub program: String,
    /// Cause of the failure.
    pub cause: CommandFailure,
}

/// Cause of a [`CommandError`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommandFailure {
    /// The program cannot be started.
    #[error("cannot be started: {0}")]
    Start(io::Error),
    /// The command did not end in time.
    #[error("did not end within {0:?} and was killed")]
    TimedOut(Duration),
    /// The standard output has more than this number of bytes.
    #[error("printed more than {0} bytes and was killed")]
    TooMuchOutput(usize),
    /// A background process keeps the output open, so the output may be incomplete.
    #[error("started a background process that keeps its output open")]
    OutputHeldOpen,
    /// The exit status is not 0, or a signal ended the command.
    #[error("failed with {status}{}", failure_output(output))]
    Failed {
        /// How the command ended.
        status: ExitStatus,
        /// Last lines of the output, without the values of environment variables.
        output: String,
    },
    /// The system returned an error.
    #[error("cannot be observed: {0}")]
    Io(#[from] io::Error),
}

impl CommandError {
    /// Returns how to fix the problem, if there is a suggestion.
    #[must_use]
    pub fn help(&self) -> Option<&'static str> {
        match &self.cause {
            CommandFailure::Start(error) if Errno::from_io_error(error) == Some(Errno::NOEXEC) => Some(
                "begin a script with a line such as `#!/bin/sh`, or use a program that was built for this machine",
            ),
            CommandFailure::Start(_) => Some("check that the program is installed, executable and in PATH"),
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
    /// Creates a command from a program with its first arguments, and an environment. It does not use a
    /// shell. The `PATH` of this environment is searched for the program.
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

    /// Sets an environment variable. Unlike those of the [`Environment`], its value can be part of an error.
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

    /// Sets the time after which the process group is killed. Default: no limit.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Runs the command, and discards its output. Background processes that it started continue to run.
    ///
    /// # Errors
    /// [`CommandError`] if the command fails or is killed.
    pub async fn run(self) -> Result<(), CommandError> {
        self.execute(Purpose::Effect).await.map(drop)
    }

    /// Runs the command, returns its standard output of at most `bytes_max` bytes, and kills all processes
    /// that it started. An incomplete output is an error.
    ///
    /// # Errors
    /// [`CommandError`] if the command fails or is killed.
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
        let mut child = self.command.spawn().map_err(CommandFailure::Start)?;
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
                    exited((&mut exit).await)?
                }
                status = &mut exit => {
                    match (timeout(OUTPUT_GRACE, pipes).await, purpose) {
                        (Ok(read), _) => drop(read?),
                        (Err(_elapsed), Purpose::Output { .. }) => return Err(CommandFailure::OutputHeldOpen),
                        (Err(_elapsed), Purpose::Effect) => {}
                    }
                    exited(status)?
                }
            }
        };
        if status.success() {
            return Ok(output.bytes);
        }
        let mut reason = self.last_lines(&errors.bytes);
        if reason.is_empty() && purpose == Purpose::Effect {
            reason = self.last_lines(&output.bytes);
        }
        Err(CommandFailure::Failed { status, output: reason })
    }

    /// Returns the last lines of an output, without the values of environment variables.
    fn last_lines(&self, output: &[u8]) -> String {
        // The values are replaced before lines are cut, because a part of a secret would not be found.
        let text = self.environment.hide(&String::from_utf8_lossy(output));
        let lines = text.lines().rev().map(str::trim).filter(|line| !line.is_empty());
        let printable = |line: &str| -> String {
            line.chars().filter(|c| !c.is_control()).take(REASON_LINE_CHARS_MAX).collect()
        };
        let mut lines: Vec<String> = lines.take(REASON_LINES_MAX).map(printable).collect();
        lines.reverse();
        lines.join(" | ")
    }
}

impl fmt::Debug for Command<'_> {
    /// Hides the arguments, because they can be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Command").field("program", &self.program).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Effect,
    Output { bytes_max: usize },
}

/// Returns the file of a program in the directories of `path`. With a file, the standard library uses
/// `posix_spawn`. With only a name, it uses `fork`, which takes longer the more memory the daemon has.
fn find_program(name: &str, path: &OsStr) -> Option<PathBuf> {
    if name.contains('/') {
        return None;
    }
    let mut files = env::split_paths(path).map(|directory| directory.join(name));
    files.find(|file| file.is_file() && access(file, Access::EXEC_OK).is_ok())
}

/// Writes the standard input of a command.
async fn write(pipe: Option<OwnedFd>, input: &[u8]) -> Result<(), CommandFailure> {
    if let Some(pipe) = pipe {
        // An error means that the command does not read all of its input.
        Sender::from_owned_fd(pipe)?.write_all(input).await.unwrap_or_default();
    }
    Ok(())
}

/// The output of a command: all of it, or its end.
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
            match self.purpose {
                _ if read == 0 => return Ok(()),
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

/// The processes of a command. They are killed if this is dropped before the command has ended.
struct ProcessGroup {
    leader: Pid,
    /// Whether the command was reaped. Then its ID can belong to another process.
    is_reaped: Arc<Mutex<bool>>,
}

impl ProcessGroup {
    /// Waits for the end of a command in a thread. The command is therefore reaped even if the runtime ends
    /// first, and no signal handler is necessary, which plugins must not install.
    fn wait_in_thread(
        mut child: Child,
        purpose: Purpose,
    ) -> io::Result<(Self, oneshot::Receiver<io::Result<ExitStatus>>)> {
        let leader = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        let leader = leader.ok_or(io::ErrorKind::InvalidData)?;
        let guard = start_guard(leader);
        let is_reaped = Arc::new(Mutex::new(false));
        let group = Self { leader, is_reaped: Arc::clone(&is_reaped) };
        let (sender, exit) = oneshot::channel();
        let thread = thread::Builder::new().name("command".to_owned()).stack_size(STACK_BYTES);
        thread.spawn(move || {
            let exited = waitid(WaitId::Pid(leader), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
            let mut is_reaped = is_reaped.lock().unwrap_or_else(PoisonError::into_inner);
            if purpose != Purpose::Effect {
                kill(leader);
            }
            // The guard must not see the end of its input, because background processes may continue.
            drop(guard.and_then(|mut guard| guard.kill().and_then(|()| guard.wait())));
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
        let is_reaped = self.is_reaped.lock().unwrap_or_else(PoisonError::into_inner);
        if !*is_reaped {
            kill(self.leader);
        }
    }
}

/// Starts a process that kills a group when its own input ends, which is the end of this process. Unlike
/// `PR_SET_PDEATHSIG`, it also reaches the children of a script, and works on macOS.
fn start_guard(group: Pid) -> io::Result<Child> {
    let mut guard = std::process::Command::new("/bin/sh");
    guard.args(["-c", "read line; kill -s KILL 0"]).env_clear().process_group(group.as_raw_pid());
    guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

fn kill(group: Pid) {
    // The only possible error is that all processes of the group have ended.
    kill_process_group(group, Signal::KILL).unwrap_or_default();
}

fn exited(status: Result<io::Result<ExitStatus>, oneshot::error::RecvError>) -> io::Result<ExitStatus> {
    status.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests;
