//! Options that point into JSON: fields and ports.

use std::{borrow::Cow, cmp::Ordering, fmt, str::FromStr};

use cluster_sdk::{
    schemars::JsonSchema,
    serde::{Deserialize, Deserializer, de},
    serde_json::Value,
};

use super::path::{JsonPath, PathError};

/// The field that stands for the whole item, if the item is a string or a line.
const ITEM: &str = "value";

/// JSONPath within an item, such as `Node.Address` or `$['private-ip']`. Fields are compared by their text.
#[derive(Debug, Clone)]
pub struct Field(JsonPath);

/// Port of an address: a number, or the field that contains it.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema)]
#[schemars(untagged)]
pub enum Port {
    /// Same port for all items.
    Number(#[schemars(range(min = 1))] u16),
    /// Field with the port of each item.
    Field(Field),
}

impl Field {
    pub(super) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the first value that is neither null nor an empty string.
    pub(super) fn first<'a>(&self, item: &'a Value) -> Option<&'a Value> {
        self.values(item).into_iter().find(|value| !value.is_null() && value.as_str() != Some(""))
    }

    pub(super) fn values<'a>(&self, item: &'a Value) -> Vec<&'a Value> {
        if self.is_item(item) { vec![item] } else { self.0.values(item) }
    }

    /// Returns all values, or `None` if a value is missing.
    pub(super) fn required_values<'a>(&self, item: &'a Value) -> Option<Vec<&'a Value>> {
        if self.is_item(item) { Some(vec![item]) } else { self.0.required_values(item) }
    }

    fn is_item(&self, item: &Value) -> bool {
        item.is_string() && self.as_str() == ITEM
    }
}

impl FromStr for Field {
    type Err = PathError;

    fn from_str(text: &str) -> Result<Self, PathError> {
        text.parse().map(Self)
    }
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Field {}

impl PartialOrd for Field {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Field {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl<'de> Deserialize<'de> for Port {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = Port;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a port from 1 to 65535, or the field that contains it")
            }
            fn visit_u64<E: de::Error>(self, port: u64) -> Result<Port, E> {
                let port = u16::try_from(port).ok().filter(|port| *port > 0);
                port.map(Port::Number).ok_or_else(|| E::custom("is not a port from 1 to 65535"))
            }
            fn visit_i64<E: de::Error>(self, port: i64) -> Result<Port, E> {
                self.visit_u64(u64::try_from(port).unwrap_or_default())
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Port, E> {
                text.parse().map(Port::Field).map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

/// Returns a string, a number or a boolean as text.
pub(super) fn text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

cluster_sdk::string_option!(Field, "minLength": 1);

/// Names a JSON value's type, for error messages.
pub(super) fn type_name(value: Option<&Value>) -> &'static str {
    match value {
        None => "nothing",
        Some(Value::Null) => "null",
        Some(Value::Bool(_)) => "a boolean",
        Some(Value::Number(_)) => "a number",
        Some(Value::String(_)) => "a string",
        Some(Value::Array(_)) => "a list",
        Some(Value::Object(_)) => "an object",
    }
}
