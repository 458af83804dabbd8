//! The `ready` option: the field values that make a node ready.

use std::borrow::Cow;

use cluster_sdk::{
    schemars::{JsonSchema, Schema, SchemaGenerator, json_schema},
    serde::{Deserialize, Deserializer, de},
    serde_json::Value,
};

use super::field::text;

/// Values of a field with which a node is ready: a string, a number, a boolean, or a list of them. They are
/// compared as text, so `200` and `"200"` are the same value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadyValues(Vec<String>);

impl ReadyValues {
    pub(super) fn contains(&self, value: &str) -> bool {
        self.0.iter().any(|ready| ready == value)
    }

    /// Returns the ready value from which another one differs only in its case or its spaces.
    pub(super) fn similar(&self, value: &str) -> Option<&str> {
        let similar = self.0.iter().find(|ready| ready.trim().eq_ignore_ascii_case(value.trim()))?;
        (!self.contains(value)).then_some(similar)
    }
}

impl<'de> Deserialize<'de> for ReadyValues {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let values = match Value::deserialize(deserializer)? {
            Value::Array(values) => values,
            value => vec![value],
        };
        let texts: Option<Vec<_>> = values.iter().map(|value| text(value).map(Cow::into_owned)).collect();
        texts.filter(|texts| !texts.is_empty()).map(Self).ok_or_else(|| {
            de::Error::custom(
                "is not a value or a list of values; write a field with dots in quotes, \
                 for example { \"State.Status\" = \"running\" }",
            )
        })
    }
}

impl JsonSchema for ReadyValues {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "ReadyValues".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let value = json_schema!({ "type": ["string", "number", "boolean"] });
        json_schema!({ "title": "values", "anyOf": [value, { "type": "array", "items": value, "minItems": 1 }] })
    }
}
