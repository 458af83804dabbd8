//! A daemon's own summary of its health and its cluster's.

use std::collections::BTreeMap;

use cluster_core::{NodeName, TopologyName};
#[cfg(feature = "schemars")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

/// Response of `/v1/status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Status {
    /// The number of members in each state that has any. It is absent if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[builder(default)]
    pub member_counts: BTreeMap<String, usize>,
    /// Services in the order of their names.
    pub services: Vec<Service>,
    /// The services whose endpoints clients have asked for, in lower case. The warnings about paths and addresses cover
    /// only their instances. It is absent if they cover all members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[builder(default)]
    pub requested_services: Vec<String>,
    /// What the daemon has checked. Causes tend to come before their effects.
    pub checks: Vec<StatusCheck>,
}

/// Response of `/v1/services`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Services {
    /// Whether each topology has answered. If not, services may be missing.
    pub complete: bool,
    /// Whether the daemon reaches no other member. Other daemons may then have a very different list.
    pub isolated: bool,
    /// Services in the order of their names.
    pub services: Vec<Service>,
}

/// A service's instances, and what proxies receive for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Service {
    /// The attribute `service` of its instances, in lower case.
    pub name: String,
    /// Number of instances that are up.
    pub up: usize,
    /// The other instances.
    pub not_up: Vec<NodeName>,
    /// Number of endpoints; null while the daemon doesn't know them.
    pub endpoints: Option<usize>,
    /// Whether some endpoints are only the last known ones.
    pub stale: bool,
    /// For each role that an instance has configured, the number of instances that hold it. It is absent without roles.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[builder(default)]
    pub roles: BTreeMap<String, usize>,
}

/// One thing that the daemon has checked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct StatusCheck {
    /// Stable name of the check, such as `restart` or `service`. Several checks can have the same one.
    pub name: String,
    /// Topology that the check is about, if any.
    pub topology: Option<TopologyName>,
    /// How it went.
    pub result: Verdict,
    /// What the daemon found.
    pub message: String,
    /// Suggested fix.
    pub help: Option<String>,
    /// The number of members that aren't up because of this. It is absent if there are none.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[builder(default)]
    pub affected: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// Result of a [`StatusCheck`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// All is well.
    Pass,
    /// Something is broken now, or will be at the next restart.
    Fail,
    /// Something needs attention, but may be intended.
    #[serde(other)]
    Warn,
}
