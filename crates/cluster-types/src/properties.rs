//! What a strategy tells the daemon about its source.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::ConfigError;

/// How a strategy's source behaves with a given config. The daemon derives its defaults and warnings from this, and
/// knows no strategy by name. The default describes a plain list of nodes.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{ConfigError, StrategyProperties};
///
/// let mut properties = StrategyProperties::default();
/// properties.missing_is_leaving = true;
/// properties.warnings.push(ConfigError::new("url", "is not encrypted").with_help("use https://"));
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[allow(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct StrategyProperties {
    /// Whether the source drops a node before it stops, as a Kubernetes Service does. This is the default for the
    /// topology's `prune.leaving`.
    pub missing_is_leaving: bool,
    /// Whether it's normal for one part of the source to be empty, as it is for a host or a region. The topology's
    /// `prune.hold` then only applies while all parts are.
    pub parts_may_be_empty: bool,
    /// Set if the source may list only nodes that are ready. Its message says why, and its help how to list all nodes.
    /// The daemon shows it if `ready.min_members` could make the nodes wait for each other.
    pub lists_only_ready: Option<ConfigError>,
    /// Whether nodes hear each other directly, and their heartbeats [name their daemons](crate::Node::with_daemon).
    /// Daemons with a failure detector then also learn members from each other.
    pub is_peer_to_peer: bool,
    /// Whether the nodes are meant to be on this machine only, so that no members are learned from other machines.
    pub is_loopback_only: bool,
    /// Whether any machine on the network can add nodes. The daemon then warns about connecting them, and refuses the
    /// topology if the cluster has a secret.
    pub is_unauthenticated: bool,
    /// Whether the strategy wants the cluster's secret. It gets it as its `secret` option, unless users have set that. Make
    /// the option optional, and let it take a list too, which is how secrets are rotated.
    ///
    /// A strategy that would otherwise use the Erlang cookie gets the secret as well.
    pub needs_secret: bool,
    /// The file with the Erlang cookie, if that serves as the strategy's secret. The daemon checks that it's long enough,
    /// and that the `erlang` connector uses the same one.
    pub cookie_file: Option<PathBuf>,
    /// The environment variable with that cookie, instead of a file.
    pub cookie_env: Option<String>,
    /// Options that are valid, but probably not intended. `check`, `doctor`, `status` and the log show them.
    pub warnings: Vec<ConfigError>,
}
