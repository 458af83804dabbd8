//! Errors that occur while loading a plugin.

use std::path::PathBuf;

use crate::inspect::RejectedPlugin;

/// Why a plugin was not loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The file failed one of the checks.
    #[error(transparent)]
    Rejected(#[from] RejectedPlugin),
    /// The file has changed since it was checked. Scan the directory again.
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
    /// The plugin needs its own process, but the registry has no program to start it with.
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
        /// The dynamic loader's message.
        message: String,
    },
    /// The [handshake](crate#terms) in memory differs from the one that was checked. The library stays
    /// loaded, but isn't used.
    #[error("{}: its handshake in memory differs from the one in the file", .0.display())]
    OtherInMemory(PathBuf),
    /// The function tables don't match this program's. The library stays loaded, but isn't used.
    #[error("{plugin}: {message}; build it with the cluster-sdk of this cluster-host")]
    Layout {
        /// The plugin.
        plugin: String,
        /// The first difference.
        message: String,
    },
}

/// Returns the fix for a dynamic loader error. The loader only reports the cause as text.
fn loader_help(message: &str) -> &'static str {
    if message.contains("static TLS") {
        "its thread-local storage is too large for a plugin, which usually comes from jemalloc or another allocator; \
         build it with the system allocator, or with the feature `disable_initial_exec_tls` of tikv-jemallocator"
    } else {
        "install the libraries that 'cluster-host plugins inspect' lists in a system directory"
    }
}
