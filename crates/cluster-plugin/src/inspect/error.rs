//! Reasons why a plugin file is not loaded, each with its fix.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use cluster_sdk::abi::handshake::{ABI_MAJOR, ABI_MINOR};

use super::ExportId;
use crate::platform::{SEALED_COPY_HELP, SEALED_COPY_PLACE};

/// The largest plugin file that is accepted.
pub const PLUGIN_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Why a program without a dynamic loader rejects every file, and the fix.
pub(crate) const STATIC_PROGRAM: &str = "this program is linked statically, and cannot load plugin files";
pub(crate) const STATIC_PROGRAM_HELP: &str =
    "use a cluster-host that is linked dynamically (in an Elixir release: CLUSTER_HOST_LINKING=dynamic)";

/// A plugin file that won't be loaded. None of its code has run, and other plugins are unaffected.
#[derive(Debug)]
#[non_exhaustive]
pub struct RejectedPlugin {
    /// Path of the file.
    pub path: PathBuf,
    /// Why the file is not loaded.
    pub reason: RejectReason,
}

/// Why a plugin file is not loaded. [`RejectReason::help`] returns the fix.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct RejectReason {
    label: &'static str,
    message: String,
    fix: Fix,
}

/// How to get a rejected file accepted. Most checks don't know the file's path, so it is added later.
#[derive(Debug)]
enum Fix {
    Unknown,
    Advice(String),
    /// Ends in a command that takes the path as its last argument.
    Command(String),
    /// The file, which has these strategies and connectors, only lacks a pin.
    Pin(Vec<ExportId>),
}

impl RejectedPlugin {
    /// Returns the fix, if there is a known one.
    #[must_use]
    pub fn help(&self) -> Option<String> {
        self.reason.help(&self.path)
    }
}

impl fmt::Display for RejectedPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.reason)?;
        self.help().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}

impl std::error::Error for RejectedPlugin {}

impl RejectReason {
    /// Creates a reason with its label in metrics, and advice on fixing it.
    pub(crate) fn new(label: &'static str, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { label, message: message.into(), fix: Fix::Advice(advice.into()) }
    }

    /// Creates a reason whose fix is a command. The file's path is appended to it.
    pub(super) fn with_command(label: &'static str, message: String, command: impl Into<String>) -> Self {
        Self { label, message, fix: Fix::Command(command.into()) }
    }

    /// Attaches the path of the file that this is about.
    pub(crate) fn at(self, path: &Path) -> RejectedPlugin {
        RejectedPlugin { path: path.to_owned(), reason: self }
    }

    /// Returns the fix for a file with this path, if there is a known one.
    #[must_use]
    pub fn help(&self, file: &Path) -> Option<String> {
        let path = file.display();
        match &self.fix {
            Fix::Unknown => None,
            Fix::Advice(advice) => Some(advice.clone()),
            Fix::Command(command) => Some(format!("{command} {path}")),
            Fix::Pin(_) => Some(format!(
                "if you trust it, pin it with the table that 'cluster-host plugins inspect {path}' prints"
            )),
        }
    }

    /// Returns the kind of the reason, such as `damaged` or `writable`. It is the label in metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        self.label
    }

    /// Whether the file has a strategy or connector of this name, and is rejected only because it has no pin.
    pub(crate) fn is_unpinned_with(&self, name: &str) -> bool {
        matches!(&self.fix, Fix::Pin(exports) if exports.iter().any(|export| export.name == name))
    }
}

/// The file cannot be opened or read.
pub(crate) fn unreadable(error: impl fmt::Display) -> RejectReason {
    RejectReason { label: "unreadable", message: format!("cannot be read: {error}"), fix: Fix::Unknown }
}

/// The configuration pins plugins, but not the one with these strategies and connectors.
pub(crate) fn not_pinned(exports: Vec<ExportId>) -> RejectReason {
    let message = "not pinned: the config file pins plugins, but not this file".to_owned();
    RejectReason { label: "not_pinned", message, fix: Fix::Pin(exports) }
}

/// No private copy can be made, so the file could change between checking and loading it.
pub(crate) fn no_sealed_copy(error: impl fmt::Display) -> RejectReason {
    let message = format!("cannot be copied to {SEALED_COPY_PLACE}: {error}");
    RejectReason::new("no_sealed_copy", message, SEALED_COPY_HELP)
}

/// This program has no dynamic loader.
pub(crate) fn static_program() -> RejectReason {
    RejectReason::new("static_program", STATIC_PROGRAM, STATIC_PROGRAM_HELP)
}

/// The file is a FIFO, a device, a socket or a directory.
pub(super) fn not_regular(kind: &str) -> RejectReason {
    let message = format!("{kind}, not a regular file");
    RejectReason::new("not_regular", message, "remove it from the plugin directory")
}

/// The file is something other than a plugin.
pub(super) fn not_plugin(message: impl Into<String>) -> RejectReason {
    RejectReason::new("not_plugin", message, "remove it from the plugin directory")
}

/// The file's structures contradict each other.
pub(super) fn damaged(cause: impl fmt::Display) -> RejectReason {
    RejectReason::new("damaged", format!("damaged library: {cause}"), "copy or build it again")
}

/// The file was built for another processor or system.
pub(super) fn other_target(message: impl Into<String>) -> RejectReason {
    RejectReason::new("other_target", message, "build it for this machine")
}

/// The plugin was built for another major version of the ABI.
pub(super) fn other_abi(plugin: &str, major: impl fmt::Display) -> RejectReason {
    let message = format!("{plugin} needs ABI {major}.x, but cluster-host has {ABI_MAJOR}.{ABI_MINOR}");
    RejectReason::new("other_abi", message, "install the version of the plugin for this cluster-host")
}

/// The [handshake](crate#terms) is not one that the SDK writes.
pub(super) fn invalid_handshake(cause: impl fmt::Display) -> RejectReason {
    let message = format!("has no valid handshake: {cause}");
    RejectReason::new("invalid_handshake", message, "build it with cluster-sdk's export_plugin!")
}
