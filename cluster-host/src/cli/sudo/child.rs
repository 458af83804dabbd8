//! Runs the current command again as another user, who gets pipes in place of root's terminal.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    ffi::OsString,
    io::{self, Write},
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    path::Path,
    process::{Command, ExitStatus, Stdio},
};

use anyhow::{Context as _, Result};
use nix::unistd::User;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    process::Child,
    signal::unix::{SignalKind, signal},
};

use crate::{
    cli::{account::Account, print_error},
    clock,
    io::handover::Handover,
    platform,
};

/// Shells report a death by signal as this number plus the signal's.
const SIGNAL_EXIT_BASE: i32 = 128;

/// Runs the command, and exits with its exit code. Only returns if it can't be started.
#[expect(
    clippy::exit,
    clippy::disallowed_methods,
    reason = "the other process has already done the caller's work"
)]
pub(super) fn run(
    account: Account,
    environment: BTreeMap<OsString, OsString>,
    handover: &Handover,
) -> Result<Infallible> {
    let user = User::from_uid(account.uid)?;
    let name = user.as_ref().map_or_else(|| account.uid.to_string(), |user| user.name.clone());
    let home = user.as_ref().map_or_else(|| Path::new("/"), |user| &user.dir);
    print_error(&format_args!("running as the user {name} instead of as root"));

    let mut arguments = std::env::args_os();
    let mut command = Command::new(platform::this_program()?);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    command.env_clear().envs(environment).env("HOME", home).env(Handover::VARIABLE, "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

    // The daemon may read its secrets through a supplementary group.
    let groups = platform::groups(&name, account.gid)?;
    cluster_loader::switch_user(&mut command, account.uid.as_raw(), account.gid.as_raw(), groups)?;

    let input = serde_json::to_vec(handover)?;
    let code = clock::runtime()?.block_on(supervise(command, &input));
    std::process::exit(code.with_context(|| format!("cannot run as the user {name}"))?)
}

/// Runs the process until it exits, or until this one is told to stop. Returns the exit code.
async fn supervise(command: Command, input: &[u8]) -> io::Result<i32> {
    // The process has its own session, so the terminal's signals only reach us.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut quit = signal(SignalKind::quit())?;

    let mut child = tokio::process::Command::from(command).spawn()?;
    let received = tokio::select! {
        status = communicate(&mut child, input) => {
            let status = status?;
            return Ok(status.code().unwrap_or_else(|| SIGNAL_EXIT_BASE + status.signal().unwrap_or_default()));
        }
        _ = interrupt.recv() => Signal::INT,
        _ = terminate.recv() => Signal::TERM,
        _ = hangup.recv() => Signal::HUP,
        _ = quit.recv() => Signal::QUIT,
    };

    if let Some(leader) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        let _already_gone = kill_process_group(leader, received);
    }
    Ok(SIGNAL_EXIT_BASE + received.as_raw())
}

/// Sends the process its input, and copies its output until it has exited.
async fn communicate(child: &mut Child, input: &[u8]) -> io::Result<ExitStatus> {
    if let Some(mut stdin) = child.stdin.take() {
        // If the process has exited early, its output says why.
        let _exited = stdin.write_all(input).await;
    }

    let output = relay(child.stdout.take(), io::stdout());
    let errors = relay(child.stderr.take(), io::stderr());
    let (written, _nowhere_to_report) = tokio::join!(output, errors);
    let status = child.wait().await;
    written.and(status)
}

async fn relay(pipe: Option<impl AsyncRead + Unpin>, mut out: impl Write) -> io::Result<()> {
    let Some(mut pipe) = pipe else { return Ok(()) };
    let mut chunk = Vec::with_capacity(8 * 1024);
    while pipe.read_buf(&mut chunk).await? > 0 {
        out.write_all(&chunk)?;
        out.flush()?;
        chunk.clear();
    }
    Ok(())
}
