//! A node's JSON fields. The conversions are in `json`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::NodeName;

/// A node in JSON.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemars", schemars(rename = "Node"))]
pub(crate) struct NodeFields {
    /// Name of the node.
    pub(crate) name: NodeName,
    /// Number that grows with each restart of the node.
    pub(crate) incarnation: Option<u64>,
    /// Addresses in the order of preference.
    pub(crate) addresses: Vec<String>,
    /// Attributes that the strategy reports.
    pub(crate) attributes: BTreeMap<String, String>,
    /// Whether the node announced that it leaves.
    pub(crate) leaving: bool,
    /// Whether the node is ready, according to the strategy.
    pub(crate) ready: bool,
    /// Why the node fails its own check, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
    /// Whether this is the entry of a node that has left a registry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) left: bool,
}
