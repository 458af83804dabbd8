//! Errors from loading and calling plugins.

use crate::ConfigError;

/// How much of a config's errors a [`PluginError`] prints.
const LIST_BYTES_MAX: usize = 16 * 1024;

/// The error returned when a plugin's function tables are unusable. None of its code has run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The plugin describes its tables in an unknown way.
    #[error("interface {found} is unknown; this program supports {rust} (Rust) and {c} (C)")]
    Interface {
        /// The plugin's interface.
        found: u32,
        /// The interface of plugins written in Rust.
        rust: u32,
        /// The interface of plugins written with the C header.
        c: u32,
    },
    /// The plugin was built with an incompatible version of `abi_stable`.
    #[error("plugin was built with an abi_stable that this program cannot read: {0}")]
    AbiStable(String),
    /// The plugin does not describe its tables.
    #[error("plugin does not describe its tables")]
    NoLayout,
    /// The tables have a different layout.
    #[error("{0}")]
    Layout(String),
    /// The plugin returned no tables.
    #[error("plugin returned no function table: {0}")]
    NoTable(String),
}

/// An error from a call into a plugin.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{host::PluginError, ConfigError};
///
/// let error = PluginError::Config(vec![ConfigError::new("port", "is taken")]);
/// assert_eq!(error.to_string(), "config is not valid: port: is taken");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PluginError {
    /// The config is invalid.
    #[error("config is not valid: {}", list(.0))]
    Config(Vec<ConfigError>),
    /// The plugin has no strategy or connector with this name.
    #[error("{0}")]
    Unknown(String),
    /// The plugin's code panicked.
    #[error("{0}")]
    Panicked(String),
    /// The system ran out of a resource, such as threads. A later call may succeed.
    #[error("{0}")]
    Exhausted(String),
    /// An isolated plugin's process exited or didn't answer.
    #[error("{0}")]
    Died(String),
    /// The plugin's answer violates the ABI.
    #[error("bug: plugin answered {code}: {text}")]
    Protocol {
        /// The code that the plugin returned.
        code: u32,
        /// The text that the plugin returned.
        text: String,
    },
}

/// The error returned when an instance has exited or isn't a connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("instance accepts no operations: it has ended, or is not a connector")]
pub struct NotRunning;

impl PluginError {
    /// Whether the plugin gave no answer at all, so that asking again may bring one.
    #[must_use]
    pub fn is_breakdown(&self) -> bool {
        matches!(self, Self::Panicked(_) | Self::Died(_) | Self::Exhausted(_))
    }
}

/// Lists the first errors. This text can become a topology's reason, so it has to stay short however many there are.
fn list(errors: &[ConfigError]) -> String {
    let mut text = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
    if text.len() > LIST_BYTES_MAX {
        text.truncate(text.floor_char_boundary(LIST_BYTES_MAX));
        text.push('…');
    }
    text
}
