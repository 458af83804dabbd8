//! Differences between Linux and macOS.

/// The directory with the server's socket: Homebrew's default, or that of the Debian and Red Hat packages.
pub(crate) const DEFAULT_SOCKET_DIRECTORY: &str =
    if cfg!(target_os = "macos") { "/tmp" } else { "/var/run/postgresql" };
