//! `[node]`: the local node.

use std::{collections::BTreeMap, fmt::Display};

use cluster_core::NodeName;
use cluster_sdk::LocalNode;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error};

use super::CheckConfig;
use crate::net::ListenAddress;

/// Limit of the name of a cluster, which is part of each heartbeat.
const CLUSTER_BYTES_MAX: usize = 255;
/// Limit of the attributes.
pub(crate) const ATTRIBUTES_MAX: usize = 64;
/// Limit of the key and of the value of an attribute.
const ATTRIBUTE_BYTES_MAX: usize = 1024;
/// Limit of the addresses.
const ADDRESSES_MAX: usize = 16;

/// `[node]`: the node next to the daemon.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NodeConfig {
    /// Name of the node.
    #[serde(deserialize_with = "node_name")]
    #[schemars(
        with = "String",
        description = "Name of the node: name@host. A name without `@` gets the host name of this machine."
    )]
    pub name: NodeName,
    /// Attributes that the other nodes receive.
    #[serde(default, deserialize_with = "attributes")]
    #[schemars(with = "BTreeMap<String, String>")]
    pub attributes: BTreeMap<String, String>,
    /// Addresses of the node (`ip:port`, `host:port` or a host), the preferred one first.
    #[serde(default, deserialize_with = "addresses")]
    #[schemars(with = "Vec<String>")]
    pub addresses: Vec<String>,
    /// Check of the application. The node is `up` only while it passes.
    #[serde(default)]
    pub check: Option<CheckConfig>,
}

/// Returns why an attribute is not valid.
pub(crate) fn attribute_error(key: &str, value: &str) -> Option<String> {
    if key.is_empty() || key.starts_with('.') || key.len() > ATTRIBUTE_BYTES_MAX {
        Some(
            "the key of an attribute must not be empty, start with a dot, or have more than 1024 bytes"
                .to_owned(),
        )
    } else {
        (value.len() > ATTRIBUTE_BYTES_MAX)
            .then(|| format!("{} bytes, but the limit is {ATTRIBUTE_BYTES_MAX}", value.len()))
    }
}

/// Returns the encoded size of the name, the addresses and the attributes of a node.
pub(crate) fn description_bytes(local: &LocalNode) -> usize {
    let node = local.clone().with_leaving(false).with_failure(None).description();
    node.map_or(0, |node| node.name().as_str().len() + node.entry_bytes().len())
}

pub(super) fn cluster_default() -> String {
    super::CLUSTER_DEFAULT.to_owned()
}

pub(super) fn cluster<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let name = String::deserialize(deserializer)?;
    let is_fit = !name.is_empty() && name.len() <= CLUSTER_BYTES_MAX && !name.contains(char::is_control);
    let reason = format_args!(
        "the name of a cluster must have 1 to {CLUSTER_BYTES_MAX} bytes without control characters"
    );
    if is_fit { Ok(name) } else { Err(D::Error::custom(reason)) }
}

pub(super) fn listen<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<ListenAddress>, D::Error> {
    let text = String::deserialize(deserializer)?;
    ListenAddress::parse(&text).map(Some).map_err(D::Error::custom)
}

fn node_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeName, D::Error> {
    let mut name = String::deserialize(deserializer)?;
    if !name.is_empty() && !name.contains('@') {
        // Erlang completes `-sname app` in the same way.
        name = format!("{name}@{}", rustix::system::uname().nodename().to_string_lossy());
    }
    NodeName::try_new(&name).map_err(D::Error::custom)
}

fn attributes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    let attributes = BTreeMap::<AttributeKey, AttributeValue>::deserialize(deserializer)?;
    limited::<_, D::Error>(attributes.len(), ATTRIBUTES_MAX, "attributes")?;
    Ok(attributes.into_iter().map(|(key, value)| (key.0, value.0)).collect())
}

fn addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let addresses = Vec::<NodeAddress>::deserialize(deserializer)?;
    limited::<_, D::Error>(addresses.len(), ADDRESSES_MAX, "addresses")?;
    Ok(addresses.into_iter().map(|address| address.0).collect())
}

fn limited<W: Display, E: Error>(count: usize, most: usize, what: W) -> Result<(), E> {
    if count <= most {
        Ok(())
    } else {
        Err(E::custom(format_args!("{count} {what}, but the limit is {most}")))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AttributeKey(String);
struct AttributeValue(String);
struct NodeAddress(String);

impl<'de> Deserialize<'de> for AttributeKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let key = String::deserialize(deserializer)?;
        attribute_error(&key, "").map_or(Ok(Self(key)), |error| Err(D::Error::custom(error)))
    }
}

impl<'de> Deserialize<'de> for AttributeValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = String::deserialize(deserializer)?;
        limited::<_, D::Error>(value.len(), ATTRIBUTE_BYTES_MAX, "bytes")?;
        Ok(Self(value))
    }
}

impl<'de> Deserialize<'de> for NodeAddress {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let address = String::deserialize(deserializer)?;
        let is_fit = !address.is_empty() && !address.contains(|c: char| c.is_whitespace() || c.is_control());
        let reason = format_args!("{address:?} is not a valid address; write ip:port, host:port or a host");
        if is_fit { Ok(Self(address)) } else { Err(D::Error::custom(reason)) }
    }
}
