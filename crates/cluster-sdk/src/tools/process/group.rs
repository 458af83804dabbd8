//! Starts a command's process group, waits for it, and kills it.
//!
//! Each command has a thread for the calls that block. That way it's reaped even if the runtime shuts down first, and we
//! don't need a signal handler, which plugins must not install.

use std::{
    collections::BTreeMap,
    env,
    ffi::{OsStr, OsString},
    fs::File,
    io,
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex},
    thread,
};

use rustix::{
    fs::{Access, access},
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid},
};
use tokio::sync::{oneshot, watch};

use crate::interface::mutex::lock;

/// The stack size for a command's thread.
const STACK_BYTES: usize = 64 * 1024;

/// What to start.
#[derive(Default)]
pub(super) struct Launch {
    pub(super) program: String,
    pub(super) arguments: Vec<OsString>,
    pub(super) variables: BTreeMap<OsString, OsString>,
    pub(super) has_input: bool,
    /// Whether its background processes may outlive it.
    pub(super) keeps_children: bool,
    /// Gets the process ID, and is dropped once the process is gone.
    pub(super) id: watch::Sender<Option<u32>>,
}

/// Why a command didn't start.
pub(super) enum LaunchError {
    NoInterpreter,
    Other(io::Error),
}

/// Our ends of a command's pipes.
pub(super) struct Pipes {
    pub(super) stdin: Option<OwnedFd>,
    pub(super) stdout: Option<OwnedFd>,
    pub(super) stderr: Option<OwnedFd>,
}

/// A command's processes, which are killed if this is dropped before the command exits.
pub(super) struct ProcessGroup {
    pub(super) pipes: oneshot::Receiver<Result<Pipes, LaunchError>>,
    pub(super) exit: oneshot::Receiver<io::Result<ExitStatus>>,
    stage: Arc<Mutex<Stage>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Starting,
    /// The group's leader hasn't been reaped, so its ID can't have been reused.
    Running(Pid),
    /// The leader has been reaped, or the caller has given up.
    Over,
}

impl ProcessGroup {
    /// Starts the command's thread.
    pub(super) fn start(launch: Launch) -> io::Result<Self> {
        let (pipes_sender, pipes) = oneshot::channel();
        let (exit_sender, exit) = oneshot::channel();
        let stage = Arc::new(Mutex::new(Stage::Starting));
        let group = Self { pipes, exit, stage: Arc::clone(&stage) };

        // The receivers are gone if the caller has given up.
        thread::Builder::new().name("command".to_owned()).stack_size(STACK_BYTES).spawn(
            move || match launch.spawn(&stage) {
                Ok(mut child) => {
                    drop(pipes_sender.send(Ok(Pipes::take(&mut child))));
                    drop(exit_sender.send(launch.wait(child, &stage)));
                }
                Err(error) => drop(pipes_sender.send(Err(error))),
            },
        )?;
        Ok(group)
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let mut stage = lock(&self.stage);
        if let Stage::Running(leader) = *stage {
            kill(leader);
        }
        *stage = Stage::Over;
    }
}

impl Launch {
    fn spawn(&self, stage: &Mutex<Stage>) -> Result<Child, LaunchError> {
        let file = self.find_program();
        // If opening the program blocks, let that happen here. A child that's stuck before its `exec` can't be killed
        // yet, and holds copies of all our sockets.
        drop(file.as_ref().map(File::open));
        if *lock(stage) == Stage::Over {
            return Err(LaunchError::Other(io::ErrorKind::TimedOut.into()));
        }

        let mut command = Command::new(file.clone().unwrap_or_else(|| PathBuf::from(&self.program)));
        command.arg0(&self.program).args(&self.arguments).env_clear().envs(&self.variables).process_group(0);
        command.stdin(if self.has_input { Stdio::piped() } else { Stdio::null() });
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound if file.is_some() => LaunchError::NoInterpreter,
            _ => LaunchError::Other(error),
        })
    }

    /// Returns the program's file, if it exists. Given a file, the standard library uses `posix_spawn`. Given a bare name,
    /// it uses `fork`, which gets slower as the daemon's memory grows.
    fn find_program(&self) -> Option<PathBuf> {
        if self.program.contains('/') {
            return Some(PathBuf::from(&self.program)).filter(|file| file.is_file());
        }
        let path = self.variables.get(OsStr::new("PATH"))?;
        let mut files = env::split_paths(path).map(|directory| directory.join(&self.program));
        files.find(|file| file.is_file() && access(file, Access::EXEC_OK).is_ok())
    }

    fn wait(&self, mut child: Child, stage: &Mutex<Stage>) -> io::Result<ExitStatus> {
        let leader = Pid::from_child(&child);
        let watchdog = start_watchdog(leader);
        self.id.send_replace(Some(child.id()));
        let earlier = std::mem::replace(&mut *lock(stage), Stage::Running(leader));
        if earlier == Stage::Over {
            kill(leader);
        }

        let exited = waitid(WaitId::Pid(leader), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        *lock(stage) = Stage::Over;
        if !self.keeps_children {
            kill(leader);
        }
        // Kill the watchdog before it sees EOF, since background processes may be allowed to keep running.
        drop(watchdog.and_then(|mut watchdog| watchdog.kill().and_then(|()| watchdog.wait())));
        exited?;
        child.wait()
    }
}

impl Pipes {
    fn take(child: &mut Child) -> Self {
        Self {
            stdin: child.stdin.take().map(OwnedFd::from),
            stdout: child.stdout.take().map(OwnedFd::from),
            stderr: child.stderr.take().map(OwnedFd::from),
        }
    }
}

/// Starts a watchdog process that kills the group when its stdin closes, which happens when this process exits. Unlike
/// `PR_SET_PDEATHSIG`, this also reaches a script's children, and works on macOS.
fn start_watchdog(group: Pid) -> io::Result<Child> {
    let mut watchdog = Command::new("/bin/sh");
    watchdog.args(["-c", "read line; kill -s KILL 0"]).env_clear().process_group(group.as_raw_pid());
    watchdog.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

fn kill(group: Pid) {
    // This can only fail if every process in the group has already exited.
    kill_process_group(group, Signal::KILL).unwrap_or_default();
}
