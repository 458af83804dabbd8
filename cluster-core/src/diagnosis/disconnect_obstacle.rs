//! Nodes that keep `disconnect_after` from closing connections.
//!
//! That option closes Erlang's connections to a dead machine early, but only if all connected nodes agree. See
//! `docs/guides/dead-machines.md`.

use cluster_types::NodeName;

/// Connected Erlang node that cannot agree to close a connection. While there is one, only Erlang's tick ends the
/// connection to a dead machine.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename = "Obstacle"))]
#[non_exhaustive]
pub struct DisconnectObstacle {
    /// Name of the node, which need not be a member.
    pub node: NodeName,
    /// Stable code of the cause: `option_missing`, `unanswered`, `stopped`, `frozen` or `unreachable`.
    pub reason_code: String,
    /// Cause, as a sentence.
    pub reason: String,
    /// Suggested fix.
    pub help: String,
}

impl DisconnectObstacle {
    /// Creates an obstacle.
    #[must_use]
    pub fn new(node: NodeName, reason_code: &str, reason: &str, help: &str) -> Self {
        Self { node, reason_code: reason_code.to_owned(), reason: reason.to_owned(), help: help.to_owned() }
    }
}
