//! The error type for invalid configs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A problem in a config, with its location and an optional fix.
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
    /// The path to the key, such as `hosts[1]` or `tls.ca`. Empty if the error concerns the whole config.
    pub path: String,
    /// What's wrong with the value, phrased to follow the path: `must be between 5 and 1000`.
    pub message: String,
    /// A suggested fix, in the imperative.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

impl ConfigError {
    /// Creates an error at a path such as `hosts[1]` or `tls.ca`. Use an empty path for the whole config.
    #[must_use]
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into(), help: None }
    }

    /// Adds a suggested fix.
    #[must_use]
    pub fn with_help(self, help: impl Into<String>) -> Self {
        Self { help: Some(help.into()), ..self }
    }

    /// Prepends the enclosing table's path, so that `ca` within `tls` becomes `tls.ca`.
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
