//! Identifies a strategy or connector that a plugin exports.

use std::fmt;

use cluster_sdk::ExportKind;

/// The kind and name of a strategy or connector.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExportId {
    /// Strategy or connector.
    pub kind: ExportKind,
    /// The name used in a config file.
    pub name: String,
}

impl fmt::Display for ExportId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}
