//! What a running node tells its operator, apart from its members.

use cluster_types::{NodeName, TopologyName};
#[cfg(feature = "schemars")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

/// An element of `/v1/secrets`: the secrets of one daemon. The local daemon comes first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct SecretHolder {
    /// Name of the member, or else `watcher at ADDRESS`. A local watcher is just `watcher`.
    pub daemon: String,
    /// Its secrets, starting with the one that it sends with; empty if it didn't answer. A number is a position in the
    /// local daemon's `secret`, from 1. Higher numbers stand for secrets that the local daemon doesn't have.
    pub secrets: Vec<usize>,
    /// Whether its config file has other secrets, or can't be used. Only the local daemon reports this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[builder(default)]
    pub outdated: bool,
}

/// Process in which the code of a plugin runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Isolation {
    /// The daemon itself.
    #[default]
    InProcess,
    /// A process of its own.
    #[serde(other)]
    Process,
}

/// Number of errors of the discovery, by kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct DiscoveryErrors {
    /// The strategy became `degraded`. A repeated status counts once.
    pub degraded: u64,
    /// The strategy became `denied`. A repeated status counts once.
    pub denied: u64,
    /// A report was rejected: too many members, or invalid names.
    pub rejected: u64,
    /// The strategy exited with an error, or did not start.
    pub exited: u64,
}

/// Response of `POST /v1/members/NODE/forget`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Forgotten {
    /// Name of the node.
    pub name: NodeName,
    /// Topologies that removed the node.
    pub removed_from: Vec<TopologyName>,
    /// Topologies whose strategies still report the node. It stays a member as long as they do.
    pub reported_by: Vec<TopologyName>,
}
