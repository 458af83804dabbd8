//! Errors that occur while loading a plugin.

use std::path::PathBuf;

use cluster_sdk::Reason;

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
    /// This program or its dynamic loader cannot run the plugin. The message names the plugin and the fix.
    #[error("{0}")]
    Unusable(String),
    /// The `isolation` option asks for something that this process can't do. The message names the fix.
    #[error("{0}")]
    Isolation(String),
    /// The registry's [load filter](crate::PluginRegistry::with_load_filter) has refused the file.
    #[error("{0}; {help}", help = .0.help().unwrap_or_default())]
    Forbidden(Reason),
}
