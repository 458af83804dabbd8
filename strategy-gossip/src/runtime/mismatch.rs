//! Explains heartbeats that this topology can't read. `status` and `doctor` say the same about them.

use std::fmt::Display;

use cluster_sdk::Reason;

use crate::{
    config::{Config, StrategyKind},
    protection::Format,
};

const OTHER_CLUSTER_HELP: &str = "if it belongs to another cluster, such as staging, keep the secrets apart and give each cluster its own `port`";

/// Returns how the sender of an unreadable datagram is configured differently, or `None` if it isn't a heartbeat.
pub(super) fn mismatch(
    config: &Config,
    kind: StrategyKind,
    format: Format,
    sender: &dyn Display,
) -> Option<Reason> {
    let (message, help): (String, &str) = match (kind, format) {
        (_, Format::Unknown) => return None,
        (StrategyKind::Gossip, Format::Authenticated) => (
            format!("{sender} uses the strategy authenticated_gossip, and this topology uses gossip"),
            "set strategy = \"authenticated_gossip\" here",
        ),
        (StrategyKind::Authenticated, Format::Plain | Format::Encrypted) => (
            format!("{sender} uses the strategy gossip, and this topology uses authenticated_gossip"),
            "set strategy = \"authenticated_gossip\" there; in libcluster: Cluster.Strategy.AuthenticatedGossip",
        ),
        (StrategyKind::Gossip, Format::Plain) if config.secret.is_empty() => return None,
        (StrategyKind::Gossip, Format::Plain) => (
            format!("heartbeats of {sender} are not encrypted, but this topology has a secret"),
            "if it belongs to this cluster, set the same secret there; otherwise give each cluster its own `port`",
        ),
        (StrategyKind::Gossip, Format::Encrypted) if config.secret.is_empty() => (
            format!("heartbeats of {sender} are encrypted, but this topology has no secret"),
            "if it belongs to this cluster, set the same secret here; otherwise give each cluster its own `port`",
        ),
        (StrategyKind::Gossip, Format::Encrypted) => (
            format!("heartbeats of {sender} are protected with another secret"),
            &format!(
                "{OTHER_CLUSTER_HELP}; otherwise give it the same secret, and compare the line breaks in the files"
            ),
        ),
        (StrategyKind::Authenticated, Format::Authenticated) if config.secret.is_empty() => (
            format!("heartbeats of {sender} are protected with another cookie"),
            &format!("{OTHER_CLUSTER_HELP}; otherwise give both nodes the same Erlang cookie"),
        ),
        // The Elixir package passes its node's cookie as `secret`, so we can't tell the two apart.
        (StrategyKind::Authenticated, Format::Authenticated) => (
            format!("heartbeats of {sender} are protected with another secret or cookie"),
            &format!(
                "{OTHER_CLUSTER_HELP}; otherwise give both nodes the same `secret`, or the same Erlang cookie if they set none"
            ),
        ),
    };
    Some(Reason::new(message).with_help(help))
}
