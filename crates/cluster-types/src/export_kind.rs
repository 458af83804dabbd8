//! The two kinds of things that a plugin provides.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Whether an export is a strategy or a connector.
///
/// # Examples
///
/// ```
/// use cluster_sdk::ExportKind;
///
/// assert_eq!(ExportKind::Strategy.as_str(), "strategy");
/// assert_eq!(ExportKind::Connector.to_string(), "connector");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExportKind {
    /// A strategy, which implements `Strategy`, `Discover` or `Registry`.
    Strategy,
    /// A connector.
    Connector,
}

impl ExportKind {
    /// Returns `strategy` or `connector`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Strategy => "strategy",
            Self::Connector => "connector",
        }
    }
}

impl fmt::Display for ExportKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
