//! A topology's status: its health, and the nodes that its strategy has stopped reporting.

use std::{fmt, time::SystemTime};

use cluster_types::{Health, NodeName, Reason, names};
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

/// Status of a topology.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TopologyStatus {
    /// Health of the topology.
    pub health: Health,
    /// Why it is not [`Health::Running`].
    #[serde(flatten, with = "crate::members::json::ReasonFields")]
    pub reason: Option<Reason>,
    /// Time of the last change of the health.
    #[serde(with = "crate::Rfc3339")]
    pub since: SystemTime,
    /// Whether the nodes of the topology are known: its strategy has answered, or the daemon has restored
    /// them. A failure is not an answer. A change of this value causes no event.
    pub answered: bool,
    /// Whether the strategy announces the local node, or lists it. A change of this value causes no event.
    #[serde(default)]
    pub includes_self: bool,
    /// Whether one of the topology's seeds answers, and leads to the cluster. It is absent if the topology has no seeds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seeds_answer: Option<bool>,
    /// Milliseconds without a heartbeat after which a node is silent, if the strategy uses heartbeats. In a
    /// registry, a renewal of the entry counts as a heartbeat. A change of this value causes no event.
    pub heartbeat_timeout_ms: Option<u64>,
    /// Members that the strategy does not report any more, at most [`NAMES_SHOWN_MAX`]. A change of this list
    /// causes no event.
    pub missing: Vec<MissingNode>,
    /// Nodes that the connector is connected to although no topology reports them, at most
    /// [`NAMES_SHOWN_MAX`]. A change of this list causes no event.
    pub unmanaged: Vec<NodeName>,
}

/// Maximum number of names in each list of a [`TopologyStatus`], which is rebuilt after each input.
pub const NAMES_SHOWN_MAX: usize = 100;

/// Why a strategy does not report a node any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum MissingCause {
    /// Its answers contain other nodes, but not this one.
    NotListed,
    /// Its answers are empty.
    NoNodes,
    /// It receives no heartbeats from the node.
    Silent,
    /// It has not answered since `cluster-host` restarted, or since its configuration changed.
    NoAnswer,
}

names!(MissingCause {
    NotListed => "not_listed", NoNodes => "no_nodes", Silent => "silent", NoAnswer => "no_answer",
} else NotListed);

/// A node that its strategy does not report any more, and that the topology has not removed yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MissingNode {
    /// Name of the node.
    pub name: NodeName,
    /// Why the strategy does not report it.
    pub cause: MissingCause,
    /// Message for the cause. If no removal is planned, it also contains why the node stays.
    pub reason: Reason,
    /// Time since which the strategy does not report it.
    #[serde(with = "crate::Rfc3339")]
    pub since: SystemTime,
    /// Time when it is removed, unless the strategy reports it again.
    #[serde(with = "crate::Rfc3339Option")]
    pub removed_at: Option<SystemTime>,
}
