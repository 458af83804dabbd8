//! Events, one for each change to the cluster.

use std::{fmt, sync::Arc, time::SystemTime};

use cluster_types::{NodeName, Reason, TopologyName, names};

use crate::{members::member::Member, members::topology_status::TopologyStatus};

/// A change of the cluster. It contains the complete new state of the member or the topology, so that
/// [`Snapshot::apply`](crate::Snapshot::apply) needs nothing else.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize, typed_builder::TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename = "PastEvent"))]
#[non_exhaustive]
pub struct Event {
    /// Number of the event. It grows by one with each event.
    pub revision: u64,
    /// Kind of the change.
    #[serde(rename = "type")]
    pub kind: EventKind,
    /// Name of the node; absent for [`EventKind::TopologyChanged`].
    pub node: Option<NodeName>,
    /// The member after the change; `None` (null in JSON) if it was removed.
    pub member: Option<Arc<Member>>,
    /// For [`EventKind::NodeUpdated`], the member's keys that differ from before: `state`, `reason`, `incarnation`,
    /// `addresses`, `topologies`, `answers` or `attributes.KEY`. An empty list is absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<String>,
    /// Topology that caused the change.
    pub topology: Option<TopologyName>,
    /// Status of the topology after [`EventKind::TopologyChanged`]; absent if it was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<Arc<TopologyStatus>>,
    /// Reason for the change.
    #[serde(flatten, with = "crate::members::json::ReasonFields")]
    pub reason: Option<Reason>,
    /// Whether the daemon is [isolated](crate::Snapshot::is_isolated) after the change; absent if it is not.
    #[serde(rename = "isolated", default, skip_serializing_if = "crate::members::json::is_default")]
    pub is_isolated: bool,
    /// Time of the change.
    #[serde(with = "crate::Rfc3339")]
    pub at: SystemTime,
}

impl Event {
    /// Returns the event with its member [as the HTTP API shows it](Member::published).
    #[must_use]
    pub fn published(&self) -> Self {
        Self { member: self.member.as_ref().map(|member| Arc::new(member.published())), ..self.clone() }
    }
}

/// Kind of an [`Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum EventKind {
    /// A strategy reports a new node.
    NodeDiscovered,
    /// A member is up (`nodeup` of `net_kernel:monitor_nodes/1` in Erlang).
    NodeUp,
    /// A member is no longer up (`nodedown` in Erlang).
    NodeDown,
    /// No strategy reports the node any more, and it is no longer a member.
    NodeLeft,
    /// Another property of a member changed.
    NodeUpdated,
    /// An attempt to connect failed for the first time, or for a new reason.
    ConnectFailed,
    /// The status of a topology changed.
    TopologyChanged,
    /// A kind of a later version. Apply its member like that of any other event.
    Other,
}

names!(EventKind {
    NodeDiscovered => "node_discovered", NodeUp => "node_up", NodeDown => "node_down", NodeLeft => "node_left",
    NodeUpdated => "node_updated", ConnectFailed => "connect_failed", TopologyChanged => "topology_changed",
    Other => "other",
} else Other);
