//! A service's endpoints: the instances that should receive its requests.

use cluster_types::{Attributes, NodeName};
#[cfg(feature = "schemars")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

use crate::endpoints::port::is_port_name;

/// Selects instances: `"db".into()`, or `ServiceQuery::from("db").with_tag("primary")`.
///
/// Services and tags ignore case.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceQuery {
    /// The instances' `service` attribute or, for members that lack it, a topology name.
    pub service: String,
    /// A tag or role that the instances must have. A role's endpoints are never stale.
    pub tag: Option<String>,
    /// Whether to list every instance whose daemon answers, healthy or not. It can't be combined with a tag.
    pub peers: bool,
    /// Keys and values that the instances must have.
    pub attributes: Vec<(String, String)>,
    /// An attribute that narrows the endpoints to those that have it, unless none does.
    pub prefer: Option<Preference>,
    /// A named port. Only the endpoints that have it are returned, each with that port in its address.
    pub port: Option<String>,
}

/// An attribute of the instances that a client would rather use, such as their zone.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Preference {
    /// The attribute's key.
    pub key: String,
    /// Its value, or `None` for the local node's.
    pub value: Option<String>,
}

/// The error returned for an invalid parameter of a [`ServiceQuery`]. Its message says how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct QueryError(String);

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

    /// Selects the endpoints that have a named port, such as `metrics`, and returns that port instead of their usual one.
    #[must_use]
    pub fn with_port(self, name: &str) -> Self {
        Self { port: Some(name.to_owned()), ..self }
    }

    /// Selects every instance whose daemon answers, even if it fails its health check or is draining.
    #[must_use]
    pub fn with_peers(self) -> Self {
        Self { peers: true, ..self }
    }

    /// Selects only the instances with an attribute. If you call it several times, they need all of them.
    #[must_use]
    pub fn with_attribute(mut self, key: &str, value: &str) -> Self {
        self.attributes.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Selects the endpoints that share an attribute with the local node, or all of them if there are none.
    #[must_use]
    pub fn prefer(self, key: &str) -> Self {
        Self { prefer: Some(Preference { key: key.to_owned(), value: None }), ..self }
    }

    /// Like [`prefer`](Self::prefer), with a value of your own. A watcher needs this, since it has no node.
    #[must_use]
    pub fn prefer_value(self, key: &str, value: &str) -> Self {
        Self { prefer: Some(Preference { key: key.to_owned(), value: Some(value.to_owned()) }), ..self }
    }

    /// Creates a query from the HTTP API's parameters: `tag=NAME`, `port=NAME`, `peers=true`, `attribute=KEY=VALUE`, and `prefer=KEY`
    /// or `prefer=KEY=VALUE`.
    ///
    /// # Errors
    /// Fails if a parameter is unknown or malformed, or contradicts another.
    pub fn from_parameters(service: &str, parameters: &[(String, String)]) -> Result<Self, QueryError> {
        let mut query = Self::from(service);
        for (name, value) in parameters {
            let invalid = |fix: &str| QueryError(format!("{name} {value:?} is not valid; write {fix}"));
            let is_repeated = match name.as_str() {
                "tag" => query.tag.is_some(),
                "port" => query.port.is_some(),
                "prefer" => query.prefer.is_some(),
                _ => false,
            };
            if is_repeated {
                return Err(QueryError(format!("{name} is given twice; keep one")));
            }

            query = match (name.as_str(), value.split_once('=')) {
                ("tag", _) if is_one_word(value) => query.with_tag(value),
                ("tag", _) => return Err(invalid("one tag, such as primary")),
                ("port", _) if is_port_name(value) => query.with_port(value),
                ("port", _) => return Err(invalid("the name of a port, such as metrics")),
                ("peers", _) => {
                    Self { peers: value.parse().map_err(|_invalid| invalid("true or false"))?, ..query }
                }
                ("attribute", Some((key, value))) => query.with_attribute(key, value),
                ("attribute", None) => return Err(invalid("KEY=VALUE")),
                ("prefer", Some((key, value))) if is_one_word(key) => query.prefer_value(key, value),
                ("prefer", None) if is_one_word(value) => query.prefer(value),
                ("prefer", _) => return Err(invalid("one attribute, such as zone or zone=eu-1")),
                _ => {
                    return Err(QueryError(format!(
                        "unknown parameter {name:?}; write tag, port, peers, attribute or prefer"
                    )));
                }
            };
        }

        if query.peers && query.tag.is_some() {
            return Err(QueryError(
                "peers can't be selected by tag; remove one of the two parameters".to_owned(),
            ));
        }
        Ok(query)
    }

    /// Returns the parameters for [`from_parameters`](Self::from_parameters).
    #[must_use]
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let mut parameters = Vec::from_iter(self.tag.clone().map(|tag| ("tag", tag)));
        parameters.extend(self.port.clone().map(|port| ("port", port)));
        if self.peers {
            parameters.push(("peers", "true".to_owned()));
        }
        parameters.extend(self.attributes.iter().map(|(key, value)| ("attribute", format!("{key}={value}"))));
        parameters.extend(self.prefer.as_ref().map(|Preference { key, value }| match value {
            Some(value) => ("prefer", format!("{key}={value}")),
            None => ("prefer", key.clone()),
        }));
        parameters
    }
}

fn is_one_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(',')
}

impl From<&str> for ServiceQuery {
    fn from(service: &str) -> Self {
        Self {
            service: service.to_owned(),
            tag: None,
            peers: false,
            attributes: Vec::new(),
            prefer: None,
            port: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ServiceQuery, QueryError> {
        let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
        ServiceQuery::from_parameters(
            "web",
            &Vec::from_iter(pairs.map(|(name, value)| (name.into(), value.into()))),
        )
    }

    #[test]
    fn parameters_give_the_same_query_as_the_methods() {
        let web = || ServiceQuery::from("web");
        for (text, query) in [
            ("tag=primary&prefer=zone", web().with_tag("primary").prefer("zone")),
            ("peers=true&prefer=zone=a=b", web().with_peers().prefer_value("zone", "a=b")),
            ("attribute=a=1&attribute=b=", web().with_attribute("a", "1").with_attribute("b", "")),
        ] {
            assert_eq!(parse(text).unwrap(), query);
            let written = query.parameters().into_iter().map(|(name, value)| format!("{name}={value}"));
            assert_eq!(Vec::from_iter(written).join("&"), text);
        }
    }

    #[test]
    fn a_mistaken_parameter_is_refused_with_the_fix() {
        for (text, fix) in [
            ("attribute=zone", "write KEY=VALUE"),
            ("prefer=", "write one attribute"),
            ("prefer=rack,zone", "write one attribute"),
            ("prefer=rack&prefer=zone", "keep one"),
            ("tag=a,b", "write one tag"),
            ("peers=yes", "write true or false"),
            ("peers=true&tag=a", "remove one"),
            ("zone=a", "write tag, port, peers, attribute or prefer"),
        ] {
            assert!(parse(text).unwrap_err().to_string().contains(fix), "{text}");
        }
    }
}
