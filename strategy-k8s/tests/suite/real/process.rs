//! Child process of a test.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
};

use rustix::process::{Pid, Signal, kill_process};

/// Number of bytes at the end of the log that are printed if a test fails.
const LOG_BYTES_SHOWN_MAX: usize = 4_000;

/// Process that is killed when it is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a program that logs to a file in this directory.
    pub(crate) fn start(program: &str, arguments: &[String], directory: &Path) -> Self {
        let log = directory.join(format!("{program}.log"));
        let file = File::options().create(true).append(true).open(&log).unwrap();
        let child = Command::new(program)
            .args(arguments)
            .current_dir(directory)
            .stdin(Stdio::null())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .spawn()
            .unwrap_or_else(|err| panic!("cannot start {program}: {err}; run `make lab SUITE=servers`"));
        Self { child, log }
    }

    /// Kills the process, and waits for its end. Does nothing if it has already ended.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    pub(crate) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
        if thread::panicking() {
            let log = fs::read(&self.log).unwrap_or_default();
            let tail = &log[log.len().saturating_sub(LOG_BYTES_SHOWN_MAX)..];
            eprintln!("the end of {}:\n{}", self.log.display(), String::from_utf8_lossy(tail));
        }
    }
}
