//! Why a node didn't start, or refused a change.

use std::io;

use cluster_types::SecretError;

/// Why a node didn't start, or why the engine refused a new state.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A setting is invalid, or doesn't work with another one.
    #[error("{setting}: {problem}")]
    Invalid {
        /// The setting, such as `timeout` or `topology default`.
        setting: String,
        /// What is wrong with it, and how to fix that.
        problem: String,
    },
    /// A secret can't be read.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The failure detector can't open its port.
    #[error("the failure detector cannot listen on port {port}: {error}; choose another port or address")]
    Bind {
        /// The first port that was tried.
        port: u16,
        /// The operating system's error.
        error: io::Error,
    },
    /// The system has run out of threads or open files.
    #[error("cannot start a thread: {0}; raise the limits on tasks and open files")]
    Thread(#[source] io::Error),
    /// The engine has stopped, so it takes no new state.
    #[error("the node has stopped")]
    Stopped,
}

impl StartError {
    /// Returns the error for a setting that has a problem.
    pub fn invalid(setting: impl Into<String>, problem: impl Into<String>) -> Self {
        Self::Invalid { setting: setting.into(), problem: problem.into() }
    }
}
