//! The `port` option, and how a field's JSON value is read.

use std::borrow::Cow;

use cluster_sdk::{
    schemars::JsonSchema,
    serde::{Deserialize, Deserializer, de},
    serde_json::Value,
};

use super::path::Field;

/// Port of an address: a number, or the field that contains it.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema)]
#[schemars(untagged)]
#[non_exhaustive]
pub enum Port {
    /// Same port for all items.
    Number(#[schemars(range(min = 1))] u16),
    /// Field with the port of each item.
    Field(Field),
}

impl<'de> Deserialize<'de> for Port {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        // A number is in quotes if it comes from a variable.
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        if let (None, Some(field)) = (number, value.as_str()) {
            return field.parse().map(Self::Field).map_err(de::Error::custom);
        }
        match number.map(u16::try_from) {
            Some(Ok(port @ 1..)) => Ok(Self::Number(port)),
            _ => Err(de::Error::custom("is not a port from 1 to 65535")),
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
