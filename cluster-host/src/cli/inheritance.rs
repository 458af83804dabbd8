//! Deals with what a process gets from the way it was started: its parent's signal settings, and the duties of process 1.

use std::{
    env, io,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

use nix::{
    sys::{
        signal::{SigSet, Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use tokio::signal::unix::{SignalKind, signal};

use crate::{clock, platform};

/// The signals that the daemon acts on.
const FORWARDED: [Signal; 4] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGHUP];
/// What a shell adds to the number of the signal that has ended a command.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Unblocks all signals, and stops ignoring `SIGCHLD`. Call this before any thread starts.
pub(super) fn reset_signals() -> io::Result<()> {
    // While that signal is ignored, the kernel discards the exit status of every command. Any handler ends that.
    if platform::may_ignore(Signal::SIGCHLD) {
        clock::runtime()?.block_on(async { signal(SignalKind::child()).map(drop) })?;
    }
    Ok(SigSet::empty().thread_set_mask()?)
}

/// Runs this command again as a child, passes signals on to it, and returns its exit code.
///
/// Process 1 inherits every orphan, and has to wait for them. The daemon can't do that itself, because it would take
/// the exit statuses that its hooks, checks and plugins are waiting for.
pub(super) fn run_as_init() -> io::Result<ExitCode> {
    let signals = SigSet::from_iter(FORWARDED.into_iter().chain([Signal::SIGCHLD]));
    signals.thread_block()?;

    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // A minimal container may have no /proc, which is where Linux has the program's path.
    let program = env::current_exe().unwrap_or_else(|_| name.clone().into());
    let child = Command::new(program).arg0(name).args(arguments).spawn()?;
    let daemon = Pid::from_raw(child.id().cast_signed());

    loop {
        let received = signals.wait()?;
        if received != Signal::SIGCHLD {
            kill(daemon, received)?;
        } else if let Some(code) = reap(daemon)? {
            return Ok(u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from));
        }
    }
}

/// Waits for all children that have ended. Returns the daemon's exit code, if it's one of them.
fn reap(daemon: Pid) -> io::Result<Option<i32>> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) => return Ok(None),
            Ok(WaitStatus::Exited(pid, code)) if pid == daemon => return Ok(Some(code)),
            Ok(WaitStatus::Signaled(pid, cause, _)) if pid == daemon => {
                return Ok(Some(SIGNAL_EXIT_BASE + cause as i32));
            }
            // `EINVAL` stands for an orphan that was ended by a real-time signal.
            Ok(_) | Err(nix::Error::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
