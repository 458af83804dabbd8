//! Options that name a place in JSON: JSON pointers, fields and ports.

use std::{borrow::Cow, fmt, str::FromStr};

use cluster_sdk::{
    schemars::{JsonSchema, Schema, SchemaGenerator, json_schema},
    serde::{Deserialize, Deserializer, de},
    serde_json::Value,
};

/// Field that is the complete item, if the item is a string or a line.
const ITEM: &str = "value";

/// JSON pointer (RFC 6901): `""` is the complete document, `/data/0` the first item of `data`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pointer(String);

/// Error of a string that is not a JSON pointer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a JSON pointer; write one that begins with a slash, for example \"/data/nodes\"")]
pub struct PointerError(String);

/// Field of an item: `Address`, `Node.Address`, or the JSON pointer `/Node/Address`. Of several fields, as in
/// `Service.Address|Node.Address`, the first one that is not empty is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field(String);

/// Error of an empty field name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("is empty; write a field, for example \"Address\", \"Node.Address\" or \"/Node/Address\"")]
pub struct FieldError;

/// Port of an address: a number, or the field that contains it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Port {
    /// Same port for all items.
    Number(u16),
    /// Field with the port of each item.
    Field(Field),
}

impl Pointer {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Pointer {
    type Err = PointerError;

    fn from_str(text: &str) -> Result<Self, PointerError> {
        if text.is_empty() || text.starts_with('/') {
            return Ok(Self(text.to_owned()));
        }
        Err(PointerError(text.chars().take(80).collect()))
    }
}

impl Field {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the value of the field. A field that is null counts as missing.
    pub(super) fn of<'a>(&self, item: &'a Value) -> Option<&'a Value> {
        find(item, &self.0).filter(|value| !value.is_null())
    }
}

impl FromStr for Field {
    type Err = FieldError;

    fn from_str(text: &str) -> Result<Self, FieldError> {
        if text.is_empty() { Err(FieldError) } else { Ok(Self(text.to_owned())) }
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

impl JsonSchema for Port {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "Port".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "anyOf": [{ "type": "integer", "minimum": 1, "maximum": 65535 }, { "type": "string", "minLength": 1 }],
        })
    }
}

/// Returns the value of a field or a placeholder.
pub(super) fn find<'a>(item: &'a Value, name: &str) -> Option<&'a Value> {
    let values = name.split('|').filter_map(|name| match item {
        Value::String(_) if name == ITEM => Some(item),
        _ if name.starts_with('/') => item.pointer(name),
        _ => item.get(name).or_else(|| name.split('.').try_fold(item, |value, key| value.get(key))),
    });
    values.min_by_key(|value| value.is_null() || value.as_str() == Some(""))
}

/// Returns the values of a field in which `*` stands for each item of a list. Returns `None` if a value is
/// missing.
pub(super) fn find_all<'a>(item: &'a Value, name: &str) -> Option<Vec<&'a Value>> {
    let (list, rest) = if name.starts_with('/') { name.split_once("/*") } else { name.split_once(".*") }
        .map_or((name, None), |(list, rest)| (list, Some(rest.trim_start_matches('.'))));
    match (find(item, list)?, rest) {
        (value, None) => Some(vec![value]),
        // Servers that are written in Go return null for an empty list.
        (Value::Null, Some(_)) => Some(Vec::new()),
        (list, Some("")) => Some(list.as_array()?.iter().collect()),
        (list, Some(rest)) => {
            let values: Option<Vec<_>> = list.as_array()?.iter().map(|item| find_all(item, rest)).collect();
            Some(values?.concat())
        }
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

cluster_sdk::string_option!(Pointer, "pattern": "^(/.*)?$", "examples": ["/nodes"]);
cluster_sdk::string_option!(Field, "minLength": 1);

/// Returns the type of a JSON value for error messages.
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
