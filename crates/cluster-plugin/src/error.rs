//! Errors of loading a plugin.

use std::path::PathBuf;

use crate::inspect::RejectedPlugin;

/// Why a plugin was not loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The file has a problem that can be fixed.
    #[error(transparent)]
    Rejected(#[from] RejectedPlugin),
    /// The file is not the one that was checked. Scan the directory again.
    #[error("{}: changed after it was checked; reload the configuration", .0.display())]
    Changed(PathBuf),
    /// The program cannot load plugin files.
    #[error(
        "{plugin}: this program was built without the Cargo feature `loader`; enable it, or link the plugin into the \
         program"
    )]
    NoLoader {
        /// The plugin.
        plugin: String,
    },
    /// The plugin needs a process of its own, but the registry does not know a program for it.
    #[error(
        "{plugin}: isolation = \"process\" is not available in this program, which does not call \
         PluginRegistry::with_plugin_process; set isolation = \"in-process\""
    )]
    NoPluginProcess {
        /// The plugin.
        plugin: String,
    },
    /// The plugin process cannot run as the configured user.
    #[error("{plugin}: user {user:?}: {message}")]
    User {
        /// The plugin.
        plugin: String,
        /// The configured user.
        user: String,
        /// Why the process cannot run as this user.
        message: String,
    },
    /// The dynamic loader returned an error, for example because a library is missing.
    #[error("{}: cannot be loaded: {message}; {}", path.display(), loader_help(message))]
    DynamicLoader {
        /// The file.
        path: PathBuf,
        /// Message of the dynamic loader.
        message: String,
    },
    /// The handshake in memory is not the one that was checked. The file is loaded, but not used.
    #[error("{}: its handshake in memory differs from the one in the file", .0.display())]
    OtherInMemory(PathBuf),
    /// The function tables do not match those of this program. The file is loaded, but not used.
    #[error("{plugin}: {message}; build it with the cluster-sdk of this cluster-host")]
    Layout {
        /// The plugin.
        plugin: String,
        /// First difference.
        message: String,
    },
}

/// Returns the fix for an error of the dynamic loader, which reports its cause only as text.
fn loader_help(message: &str) -> &'static str {
    if message.contains("static TLS") {
        "its thread-local storage is too large for a plugin, which usually comes from jemalloc or another allocator; \
         build it with the system allocator, or with the feature `disable_initial_exec_tls` of tikv-jemallocator"
    } else {
        "install the libraries that 'cluster-host plugins inspect' lists in a system directory"
    }
}
