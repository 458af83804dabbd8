//! Runs plugins in processes of their own, so that a crash, a hang or a leak of a plugin does not affect
//! `cluster-host`.
//!
//! ```text
//! cluster-host                                            plugin process: the same program, started again
//! Launcher ──start──▶ Session ◀═══ socket, fd 3 ═══▶ HostProxy ◀── strategy or connector
//!                        log ◀───── pipe ────────── stdout, stderr
//! ```
//!
//! The program is started with a hidden argument, a clean environment and one end of a socket pair. The first
//! message has the open plugin file attached. The process drops its rights, and only then loads the plugin,
//! with the same loader as `cluster-host`. From then on, each call between plugin and host is one message
//! (`message.rs`), so plugins and the controller notice no difference. Each instance has a process of its
//! own. So has each request without an instance, such as the validation of a config.
//!
//! **This isolates faults and is not a security boundary**: see `docs/plugins/isolation.md`.

mod child;
mod deadlines;
mod files;
mod frame;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod hidden_paths;
mod host_proxy;
mod inherited_fds;
mod instance;
mod launcher;
mod message;
mod one_shot;
mod output;
mod process_group;
mod sandbox;
mod session;
mod user;

use std::{
    io,
    process::{ExitCode, ExitStatus},
};

use cluster_sdk::abi::PluginEntry;

pub(crate) use self::launcher::Launcher;

/// The first argument of a plugin process.
const ARGUMENT: &str = "__plugin-process";

/// Runs a plugin until `cluster-host` stops it, if this process was started as a plugin process. Returns
/// `None` otherwise.
///
/// Call this function at the beginning of `main`, before any thread is started and any file is opened.
/// `builtins` are the plugins that are linked into this program.
///
/// # Examples
///
/// ```
/// use std::process::ExitCode;
///
/// use cluster_plugin::{connectors, run_plugin_process};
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

/// Returns how a process ended, such as `the plugin process ended with signal: 11 (SIGSEGV)`.
fn describe_exit(status: io::Result<ExitStatus>) -> String {
    match status {
        Ok(status) => format!("the plugin process ended with {status}"),
        Err(error) => format!("the plugin process ended: {error}"),
    }
}
