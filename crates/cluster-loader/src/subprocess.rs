//! Runs plugins in separate processes, so that a crash, hang or leak in a plugin can't affect the daemon.
//!
//! ```text
//! cluster-host                                            plugin process: the same program, started again
//! Launcher ──start──▶ session ◀═══ socket, fd 3 ═══▶ HostProxy ◀── strategy or connector
//!                        log ◀───── pipe ────────── stdout, stderr
//! ```
//!
//! The program is started again with a hidden argument and one end of a socket pair. The
//! first message carries the open plugin file. The process applies its limits, and only then loads the
//! plugin, using the same loader as the daemon. From there on, every call between plugin and host is one
//! message (see `message.rs`), so neither the plugin nor the controller notices a difference. Each instance
//! gets its own process, and so does each standalone request, such as validating a config.
//!
//! A *session* is the daemon's thread for one process: see `RunningProcess` in `session.rs`.
//!
//! **This isolates faults and is not a security boundary**: see `docs/operations/security.md`.

mod child;
mod deadlines;
mod frame;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod host_proxy;
mod inherited_fds;
mod instance;
mod launcher;
mod limits;
mod message;
mod output;
mod process_group;
mod questions;
mod session;
mod user;

use std::{
    io,
    process::{ExitCode, ExitStatus},
};

use cluster_sdk::{abi::PluginEntry, host::PluginError};

pub(crate) use self::{launcher::Launcher, limits::Limits, questions::Questions};

/// The first argument of a plugin process.
const ARGUMENT: &str = "__plugin-process";

/// If this process was started as a plugin process, runs the plugin until the daemon stops it. Otherwise,
/// returns `None`.
///
/// Call this at the start of `main`, before starting any thread or opening any file. `builtins` are the
/// plugins linked into this program.
///
/// # Examples
///
/// ```
/// use std::process::ExitCode;
///
/// use cluster_loader::{connectors, run_plugin_process};
///
/// fn main() -> ExitCode {
///     if let Some(code) = run_plugin_process(&[connectors::plugin()]) {
///         return code;
///     }
///     // The program itself begins here, and can call `PluginRegistry::with_plugin_process`.
///     ExitCode::SUCCESS
/// }
/// ```
#[must_use]
pub fn run_plugin_process(builtins: &[&'static PluginEntry]) -> Option<ExitCode> {
    let is_plugin_process = std::env::args_os().nth(1).is_some_and(|argument| argument == ARGUMENT);
    is_plugin_process.then(|| child::main(builtins))
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn not_started(error: io::Error) -> PluginError {
    PluginError::Exhausted(format!("the plugin process could not be started: {error}"))
}

/// Returns how a process ended, such as `the plugin process ended with signal: 11 (SIGSEGV)`.
fn describe_exit(status: io::Result<ExitStatus>) -> String {
    match status {
        Ok(status) => format!("the plugin process ended with {status}"),
        Err(error) => format!("the plugin process ended: {error}"),
    }
}
