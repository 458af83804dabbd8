//! The JSON representation of names, times and nodes, as used by the HTTP API.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, SystemTime},
};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, Visitor},
};

use crate::{
    attributes::Attributes,
    name::{NodeName, TopologyName},
    node::Node,
    node_fields::NodeFields,
    reason::Reason,
};

/// Seconds from 1970 to the end of the year 9999, the last time that RFC 3339 can express.
const LATEST_SECONDS: u64 = 253_402_300_799;

/// Serde format of a time: [RFC 3339](https://www.rfc-editor.org/rfc/rfc3339#section-5.6) in UTC with
/// microseconds, so that times sort as strings.
///
/// # Examples
///
/// ```
/// use std::time::{Duration, SystemTime};
///
/// use cluster_types::Rfc3339;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Reading {
///     #[serde(with = "Rfc3339")]
///     at: SystemTime,
/// }
///
/// let at = SystemTime::UNIX_EPOCH + Duration::from_micros(1_500_250);
/// let text = serde_json::to_string(&Reading { at })?;
/// assert_eq!(text, r#"{"at":"1970-01-01T00:00:01.500250Z"}"#);
/// assert_eq!(serde_json::from_str::<Reading>(&text)?.at, at);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Rfc3339;

/// Serde format of an optional time: [`Rfc3339`] or null.
#[derive(Debug, Clone, Copy)]
pub struct Rfc3339Option;

/// A visitor that parses a string.
struct Parse<T> {
    expected: &'static str,
    parse: fn(&str) -> Result<T, String>,
}

impl Rfc3339 {
    /// Formats a time. One that RFC 3339 can't express is clamped to its range.
    pub fn format(time: SystemTime) -> impl fmt::Display {
        let latest = SystemTime::UNIX_EPOCH + Duration::from_secs(LATEST_SECONDS);
        humantime::format_rfc3339_micros(time.clamp(SystemTime::UNIX_EPOCH, latest))
    }

    /// Serializes a time.
    ///
    /// # Errors
    /// Errors of the serializer.
    pub fn serialize<S: Serializer>(time: &SystemTime, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Self::format(*time))
    }

    /// Deserializes a time.
    ///
    /// # Errors
    /// The string isn't an RFC 3339 time in UTC.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SystemTime, D::Error> {
        let parse = |text: &str| humantime::parse_rfc3339(text).map_err(|error| error.to_string());
        deserializer.deserialize_str(Parse { expected: "a time of RFC 3339", parse })
    }
}

impl Rfc3339Option {
    /// Serializes an optional time.
    ///
    /// # Errors
    /// Errors of the serializer.
    pub fn serialize<S: Serializer>(time: &Option<SystemTime>, serializer: S) -> Result<S::Ok, S::Error> {
        match time {
            Some(time) => Rfc3339::serialize(time, serializer),
            None => serializer.serialize_none(),
        }
    }

    /// Deserializes an optional time.
    ///
    /// # Errors
    /// As for [`Rfc3339::deserialize`].
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SystemTime>, D::Error> {
        #[derive(Deserialize)]
        struct Time(#[serde(with = "Rfc3339")] SystemTime);

        let time = Option::<Time>::deserialize(deserializer)?;
        Ok(time.map(|Time(time)| time))
    }
}

/// Deserializes a string, and parses it without a copy.
pub fn parse_string<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    expected: &'static str,
    parse: fn(&str) -> Result<T, String>,
) -> Result<T, D::Error> {
    deserializer.deserialize_str(Parse { expected, parse })
}

impl<T> Visitor<'_> for Parse<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        (self.parse)(text).map_err(E::custom)
    }
}

/// Implements serde's traits for types that are written with `Display`, and read with `FromStr`.
#[doc(hidden)]
#[macro_export]
macro_rules! json_string {
    ($($type:ident: $expected:literal),+ $(,)?) => {$(
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let parse = |text: &str| text.parse().map_err(|error| format!("{error}"));
                $crate::internal::parse_string(deserializer, $expected, parse)
            }
        }
    )+};
}

json_string! {
    NodeName: "a node name",
    TopologyName: "a topology name",
}

/// A reason is a string without its suggested fix, unless the field has a format of its own.
impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.message())
    }
}

impl<'de> Deserialize<'de> for Reason {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::from)
    }
}

impl Serialize for Attributes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Attributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let attributes = BTreeMap::<String, String>::deserialize(deserializer)?;
        Ok(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect())
    }
}

impl From<Node> for NodeFields {
    fn from(node: Node) -> Self {
        Self {
            name: node.name().clone(),
            incarnation: node.incarnation(),
            addresses: node.addresses().map(str::to_owned).collect(),
            attributes: node.attribute_map(),
            leaving: node.is_leaving(),
            ready: node.is_ready(),
            failure: node.failure().map(str::to_owned),
            left: node.has_left(),
        }
    }
}

impl From<NodeFields> for Node {
    fn from(fields: NodeFields) -> Self {
        let NodeFields { name, incarnation, addresses, attributes, leaving, ready, failure, left } = fields;
        let mut node = addresses.iter().fold(Self::new(name), |node, address| node.address(address));
        node = node.with_attributes(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        if let Some(incarnation) = incarnation {
            node = node.with_incarnation(incarnation);
        }
        if !ready {
            node = node.with_not_ready();
        }
        if let Some(failure) = &failure {
            node = node.with_failure(failure);
        }
        let node = if left { node.with_left() } else { node };
        if leaving { node.with_leaving() } else { node }
    }
}

#[cfg(feature = "schemars")]
mod schema {
    use std::collections::BTreeMap;

    use schemars::json_schema;

    use super::{Attributes, NodeName, Reason, Rfc3339, Rfc3339Option, TopologyName};

    /// Implements `JsonSchema` for types that need no definition of their own.
    #[doc(hidden)]
    #[macro_export]
    macro_rules! inline_schema {
        ($($type:ident => $schema:expr),+ $(,)?) => {$(
            impl schemars::JsonSchema for $type {
                fn inline_schema() -> bool {
                    true
                }
                fn schema_name() -> std::borrow::Cow<'static, str> {
                    stringify!($type).into()
                }
                fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                    let schema: fn(&mut schemars::SchemaGenerator) -> schemars::Schema = $schema;
                    schema(generator)
                }
            }
        )+};
    }

    inline_schema! {
        NodeName => |_| json_schema!({ "type": "string" }),
        TopologyName => |_| json_schema!({ "type": "string" }),
        Reason => |_| json_schema!({ "type": "string" }),
        Rfc3339 => |_| json_schema!({ "type": "string", "format": "date-time" }),
        Rfc3339Option => |_| json_schema!({ "type": ["string", "null"], "format": "date-time" }),
        Attributes => |generator| generator.subschema_for::<BTreeMap<String, String>>(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_keep_all_fields_in_json() {
        let node = Node::try_new("a@h")
            .unwrap()
            .address("h:1")
            .attribute("a", "b")
            .with_incarnation(7)
            .with_leaving();
        let text = serde_json::to_string(&node).unwrap();
        let read: Node = serde_json::from_str(&text).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), text);
        assert!(read.is_leaving() && read.incarnation() == Some(7) && read.addresses().eq(["h:1"]));
    }

    #[test]
    fn times_outside_of_rfc_3339_become_the_nearest_one() {
        let day = Duration::from_secs(86_400);
        let format = |time| Rfc3339::format(time).to_string();
        assert_eq!(format(SystemTime::UNIX_EPOCH - day), "1970-01-01T00:00:00.000000Z");
        assert_eq!(format(SystemTime::UNIX_EPOCH + day * 4_000_000), "9999-12-31T23:59:59.000000Z");
    }
}
