//! Errors that keep a host from starting with its state directory.

use std::path::PathBuf;

/// Why the state directory cannot be used. Its content is unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateError {
    /// The directory cannot be created or read.
    #[error("cannot use the state directory {}: {error}; choose a directory that cluster-host can read and write", path.display())]
    Unusable {
        /// The directory, or the file in it.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        error: std::io::Error,
    },
    /// Other users could change the content.
    #[error("other users can write to the state directory {0} (mode {mode:03o}); run chmod 700 {0}", path.display())]
    Writable {
        /// The directory.
        path: PathBuf,
        /// Permission bits.
        mode: u32,
    },
    /// The directory belongs to another user.
    #[error("the state directory {0} belongs to user {uid}, but cluster-host runs as {euid}; run chown {euid} {0}", path.display())]
    WrongOwner {
        /// The directory.
        path: PathBuf,
        /// The owner's user ID.
        uid: u32,
        /// This process's user ID.
        euid: u32,
    },
    /// Another host is using the directory.
    #[error("another cluster-host uses the state directory {}; give each its own directory", path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The directory holds the state of a different cluster or node.
    #[error(
        "the state directory {} belongs to the {key} {found:?}, not to {configured:?}; use another directory, or delete its content", path.display()
    )]
    WrongKey {
        /// The directory.
        path: PathBuf,
        /// The setting that differs: `cluster` or `node`.
        key: &'static str,
        /// The value found in the directory.
        found: String,
        /// The configured value.
        configured: String,
    },
    /// The writer thread could not be spawned.
    #[error("cannot start the thread that writes the state directory: {0}")]
    Thread(#[source] std::io::Error),
}
