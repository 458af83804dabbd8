//! Differences between Linux and macOS.

/// Directory for the sockets of root. macOS has no `/run`, and its root directory is read-only.
pub(crate) const RUN_DIRECTORY: &str = if cfg!(target_os = "macos") { "/var/run" } else { "/run" };
