//! Differences between Linux and macOS.

/// Directory of the server's socket: the default of Homebrew, or of the packages of Debian and Red Hat.
pub(crate) const DEFAULT_SOCKET_DIRECTORY: &str =
    if cfg!(target_os = "macos") { "/tmp" } else { "/var/run/postgresql" };
