//! Differences between Linux and macOS.

/// Where root's sockets go. macOS has no `/run`, and its root directory is read-only.
pub(crate) const RUN_DIRECTORY: &str = if cfg!(target_os = "macos") { "/var/run" } else { "/run" };
