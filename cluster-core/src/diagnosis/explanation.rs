//! What `explain` shows about why a node is or isn't in the cluster.

use std::{net::SocketAddr, sync::Arc, time::SystemTime};

use cluster_types::{Node, NodeName, Reason, TopologyName};
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

use crate::{
    diagnosis::disconnect_obstacle::DisconnectObstacle,
    diagnosis::suspicion::Suspicion,
    members::member::{ConnectionState, Member},
    members::topology_status::MissingNode,
    membership::observation::Liveness,
};

/// Everything that the membership knows about a node. Returned by
/// [`Membership::explain`](crate::Membership::explain).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Explanation {
    /// Name of the node.
    pub name: NodeName,
    /// The member, if the node is one.
    pub member: Option<Arc<Member>>,
    /// Topologies that report the node.
    pub reported_by: Vec<ReportDetails>,
    /// Connections to the node, one per connector.
    pub connections: Vec<ConnectionDetails>,
    /// Result of the failure detector; null without a failure detector, and until its first probe has ended.
    pub failure_detector: Option<Liveness>,
    /// Address at which the failure detector reaches the daemon, or tries first; null if it has none.
    pub failure_detector_address: Option<SocketAddr>,
    /// Whether the daemon answers the failure detector only by TCP, because UDP does not pass.
    pub answers_only_by_tcp: bool,
    /// Version of the member's daemon and of its protocol, such as `0.4.0 with protocol 4`; null without a handshake.
    pub daemon_version: Option<String>,
    /// Whether that daemon and the local one have no protocol version in common.
    pub is_version_unsupported: bool,
    /// Evidence for the death of the member; null unless the failure detector has probed it without an answer.
    pub suspicion: Option<Suspicion>,
    /// What `disconnect_after` does with the connection of a member that does not answer, as a sentence; null
    /// without that option.
    pub disconnect: Option<String>,
    /// Connected nodes that keep `disconnect_after` from taking effect; empty if it is in effect. Null for each node
    /// except the local one, and without that option.
    pub disconnect_obstacles: Option<Vec<DisconnectObstacle>>,
    /// Time when a member that answers again is up, if it was unreachable repeatedly.
    #[serde(with = "crate::Rfc3339Option")]
    pub damped_until: Option<SystemTime>,
    /// Whether the node says that it takes Erlang connections; absent if it hasn't said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[builder(default)]
    pub takes_erlang: Option<bool>,
}

/// Report of a node by one topology.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ReportDetails {
    /// Name of the topology.
    pub topology: TopologyName,
    /// The node as the strategy reports it.
    pub node: Node,
    /// Time since which the strategy reports the node without interruption.
    #[serde(with = "crate::Rfc3339")]
    pub since: SystemTime,
    /// Time of the last report.
    #[serde(with = "crate::Rfc3339")]
    pub renewed_at: SystemTime,
    /// End of the time to live of the last report. Afterwards, the node is silent.
    #[serde(with = "crate::Rfc3339Option")]
    pub expires_at: Option<SystemTime>,
    /// Why the node is still there, if the strategy does not report it any more.
    pub missing: Option<MissingNode>,
}

/// Connection to a node by one connector.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ConnectionDetails {
    /// Name of the connector.
    pub connector: Arc<str>,
    /// State of the connection.
    pub state: ConnectionState,
    /// Time of the last change of the state.
    #[serde(with = "crate::Rfc3339")]
    pub since: SystemTime,
    /// Number of failed attempts and flaps since the last stable connection. The back-off doubles with each.
    pub failures: u32,
    /// Last eight attempts, oldest first.
    pub attempts: Vec<Attempt>,
    /// Time of the next attempt.
    #[serde(with = "crate::Rfc3339Option")]
    pub next_attempt: Option<SystemTime>,
    /// Whether the next attempt waits for a heartbeat of the node, or for a renewal of its entry in a registry.
    pub awaits_heartbeat: bool,
    /// Why the connector did not disconnect a node that no topology reports any more.
    pub retained_reason: Option<Reason>,
}

/// Attempt to connect to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Attempt {
    /// Time of the result.
    #[serde(with = "crate::Rfc3339")]
    pub at: SystemTime,
    /// Why the attempt failed. It is absent after a success.
    #[serde(flatten, with = "crate::members::json::ReasonFields")]
    pub failure: Option<Reason>,
}
