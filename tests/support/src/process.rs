//! Programs that a test runs.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, ExitStatus, Stdio},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

use crate::wait::wait_for;

/// Lines of the log that a failing test prints.
const LOG_LINES_MAX: usize = 60;

/// A program that a test started. Dropping the value kills the program.
#[derive(Debug)]
pub struct Process {
    child: Mutex<Child>,
    log: Option<PathBuf>,
    /// The directory of the log, if the caller has not chosen a file.
    _scratch: Option<TempDir>,
}

/// Returns a command that runs a program and kills it when the calling thread ends, however that happens.
#[must_use]
pub fn tied(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    // The machine that runs the tests may be held.
    command.env("CLUSTER_HOST_HOLD_FILE", "");
    command
}

impl Process {
    /// Starts a program. Its output goes to a log.
    ///
    /// # Panics
    ///
    /// If the program cannot be started.
    #[track_caller]
    pub fn start(command: &mut Command) -> Self {
        let scratch = tempfile::tempdir().expect("a temporary directory can be made");
        let mut process = Self::start_with_log(command, scratch.path().join("log"));
        process._scratch = Some(scratch);
        process
    }

    /// Starts a program that appends its output to this file.
    ///
    /// # Panics
    ///
    /// If the program cannot be started.
    #[track_caller]
    pub fn start_with_log(command: &mut Command, log: impl Into<PathBuf>) -> Self {
        let log = log.into();
        let file = File::options().create(true).append(true).open(&log).expect("the log can be written");
        let copy = file.try_clone().expect("a file can be shared");
        command.stdin(Stdio::piped()).stdout(copy).stderr(file);
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        Self { child: Mutex::new(child), log: Some(log), _scratch: None }
    }

    /// Returns the process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child().id()
    }

    /// Returns everything that the program has printed.
    #[must_use]
    pub fn log(&self) -> String {
        let log = self.log.as_ref().and_then(|log| fs::read(log).ok());
        String::from_utf8_lossy(&log.unwrap_or_default()).into_owned()
    }

    /// Waits until the program has printed a line that contains `part`, and returns the line.
    ///
    /// # Panics
    ///
    /// If the program ends or prints no such line.
    #[track_caller]
    pub fn wait_line(&self, part: &str) -> String {
        let what = format!("a line with {part:?}");
        self.wait_for(&what, || self.log().lines().find(|line| line.contains(part)).map(str::to_owned))
    }

    /// Waits until `find` returns a value.
    ///
    /// # Panics
    ///
    /// If the program ends before, or `find` returns nothing for [`DEADLINE`](crate::DEADLINE).
    #[track_caller]
    pub fn wait_for<T>(&self, what: &str, mut find: impl FnMut() -> Option<T>) -> T {
        wait_for(what, || {
            // The condition may have become true just before the end.
            let ended = self.ended();
            let found = find();
            assert!(
                found.is_some() || ended.is_none(),
                "waiting for {what}: the program ended with {ended:?}"
            );
            found
        })
    }

    /// Returns the exit status, if the program has ended.
    #[must_use]
    pub fn ended(&self) -> Option<ExitStatus> {
        self.child().try_wait().expect("a child can be waited for")
    }

    /// Waits until the program ends.
    ///
    /// # Panics
    ///
    /// If the program does not end within [`DEADLINE`](crate::DEADLINE).
    #[track_caller]
    pub fn wait(&self) -> ExitStatus {
        wait_for("the end of the program", || self.ended())
    }

    /// Returns the standard input. It closes when the returned value is dropped.
    ///
    /// # Panics
    ///
    /// If this method was called before.
    #[track_caller]
    #[must_use]
    pub fn stdin(&self) -> ChildStdin {
        self.child().stdin.take().expect("the standard input was taken before")
    }

    /// Sends a signal.
    ///
    /// # Panics
    ///
    /// If the program has ended.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child()), signal).expect("the program runs");

        // The other threads keep running until one of them has handled the signal.
        if signal == Signal::STOP {
            let child = WaitId::Pid(Pid::from_child(&self.child()));
            waitid(child, WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)
                .expect("waiting until the process stops");
        }
    }

    /// Kills the program, if it is still running, and waits for its end.
    pub fn kill(&self) {
        let mut child = self.child();
        drop(child.kill());
        drop(child.wait());
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A program that the caller started. Its log is empty.
impl From<Child> for Process {
    fn from(child: Child) -> Self {
        Self { child: Mutex::new(child), log: None, _scratch: None }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if let Some(log) = &self.log
            && thread::panicking()
        {
            print_end(log, &self.log());
            keep_copy(&self.log());
        }
    }
}

#[expect(clippy::print_stderr, reason = "the test harness shows the output of a failed test")]
fn print_end(path: &Path, log: &str) {
    let lines: Vec<_> = log.lines().rev().take(LOG_LINES_MAX).collect();
    eprintln!("--- the end of {} ---", path.display());
    lines.iter().rev().for_each(|line| eprintln!("{line}"));
}

/// Saves the whole log of a failed test, whose own directories are about to be deleted. A rare failure may not come again.
#[expect(clippy::print_stderr, reason = "the test harness shows the output of a failed test")]
fn keep_copy(log: &str) {
    if log.lines().count() <= LOG_LINES_MAX {
        return;
    }

    let save = || -> io::Result<PathBuf> {
        let mut file = tempfile::Builder::new().prefix("failed-test-").suffix(".log").tempfile()?;
        file.write_all(log.as_bytes())?;
        Ok(file.into_temp_path().keep()?)
    };
    match save() {
        Ok(path) => eprintln!("--- the whole log is in {} ---", path.display()),
        Err(error) => eprintln!("--- cannot keep the whole log: {error} ---"),
    }
}
