//! Error in a config.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Error in a config.
///
/// # Examples
///
/// ```
/// use cluster_sdk::ConfigError;
///
/// let error = ConfigError::new("hosts[1]", "is not a valid host name");
/// assert_eq!(error.to_string(), "hosts[1]: is not a valid host name");
/// // Add the key of the table that contains this config.
/// assert_eq!(error.within("source").path, "source.hosts[1]");
/// let error = ConfigError::new("", "unknown region").with_help("use `eu` or `us`");
/// assert_eq!(error.to_string(), "unknown region; use `eu` or `us`");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigError {
    /// Path of the key: `hosts[1]`, `tls.ca`. Empty for the whole config.
    pub path: String,
    /// Problem with the value, as a phrase that follows the path: `must be between 5 and 1000`.
    pub message: String,
    /// Suggested fix, in the imperative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

impl ConfigError {
    /// Creates an error for a path: `hosts[1]`, `tls.ca`, or an empty path for the whole config.
    #[must_use]
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into(), help: None }
    }

    /// Adds how to fix the error.
    #[must_use]
    pub fn with_help(self, help: impl Into<String>) -> Self {
        Self { help: Some(help.into()), ..self }
    }

    /// Prefixes the path with that of the enclosing table: `ca` within `tls` becomes `tls.ca`.
    #[must_use]
    pub fn within(mut self, parent: &str) -> Self {
        let dot =
            if parent.is_empty() || self.path.is_empty() || self.path.starts_with('[') { "" } else { "." };
        self.path = format!("{parent}{dot}{}", self.path);
        self
    }
}

impl std::error::Error for ConfigError {}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)?;
        self.help.as_ref().map_or(Ok(()), |help| write!(f, "; {help}"))
    }
}
