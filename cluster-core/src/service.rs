//! A service's endpoints: the instances that should receive its requests.

#[cfg(feature = "schemars")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

use crate::{attributes::Attributes, name::NodeName};

/// Selects instances: `"db".into()`, or `ServiceQuery::from("db").with_tag("primary")`. Case is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceQuery {
    /// The instances' `service` attribute or, for members that lack it, a topology name.
    pub service: String,
    /// A tag or role that the instances must have. A role's endpoints are never stale.
    pub tag: Option<String>,
    /// Whether to list every instance whose daemon answers, healthy or not. It can't be combined with a tag.
    pub peers: bool,
}

/// Response of `/v1/endpoints/SERVICE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Endpoints {
    /// Whether some endpoints are only the last known ones: they are lost, or were saved before a restart of the daemon.
    pub stale: bool,
    /// Whether the daemon reaches no other member. Other daemons may then have a very different list.
    pub isolated: bool,
    /// Whether there may be further instances, because the daemon hasn't heard from a source of the service, or from any
    /// of its seeds. It is absent if it is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
    /// Endpoints in the order of their nodes. If the list is empty, the service has no usable instance.
    pub endpoints: Vec<Endpoint>,
}

/// An instance that should receive requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct Endpoint {
    /// Name of the node.
    pub node: NodeName,
    /// Whether this is the daemon's own node.
    #[serde(rename = "self", default)]
    // It's always sent, but formats only grow, so the schema can't require it.
    #[cfg_attr(feature = "schemars", schemars(skip_serializing_if = "std::ops::Not::not"))]
    #[builder(default)]
    pub is_self: bool,
    /// A number that grows each time the node restarts, so that a quick restart shows although nothing else has changed.
    ///
    /// Only the `libcluster` crate's lists have it. The daemon's API leaves it out, because proxies would reload for nothing.
    #[serde(skip)]
    #[builder(default)]
    pub incarnation: Option<u64>,
    /// Its first working address with a port, as `host:port`. If no address has a port, only a host.
    pub address: String,
    /// Its attributes.
    pub attributes: Attributes,
}

impl ServiceQuery {
    /// Selects only the instances with a tag or a role.
    #[must_use]
    pub fn with_tag(self, tag: &str) -> Self {
        Self { tag: Some(tag.to_owned()), ..self }
    }

    /// Selects every instance whose daemon answers, even if it fails its health check or is draining.
    #[must_use]
    pub fn with_peers(self) -> Self {
        Self { peers: true, ..self }
    }
}

impl From<&str> for ServiceQuery {
    fn from(service: &str) -> Self {
        Self { service: service.to_owned(), tag: None, peers: false }
    }
}
