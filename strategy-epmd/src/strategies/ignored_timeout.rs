//! libcluster's `timeout` option, which we accept so that configs can be copied, but don't use.

use std::{borrow::Cow, fmt};

use cluster_sdk::{
    ConfigDuration,
    schemars::{JsonSchema, Schema, SchemaGenerator, json_schema},
    serde::{Deserialize, Deserializer, de},
};

/// Value of `timeout`: a number of milliseconds, a duration such as "30s", or "infinity". It is validated,
/// and then ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IgnoredTimeout;

impl<'de> Deserialize<'de> for IgnoredTimeout {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = IgnoredTimeout;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a number of milliseconds, a duration such as \"30s\", or \"infinity\"")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<IgnoredTimeout, E> {
                match text.strip_prefix(':').unwrap_or(text) {
                    "infinity" => Ok(IgnoredTimeout),
                    _ => text.parse::<ConfigDuration>().map(|_| IgnoredTimeout).map_err(E::custom),
                }
            }
            fn visit_u64<E: de::Error>(self, _: u64) -> Result<IgnoredTimeout, E> {
                Ok(IgnoredTimeout)
            }
            fn visit_i64<E: de::Error>(self, millis: i64) -> Result<IgnoredTimeout, E> {
                let negative = |_| E::invalid_value(de::Unexpected::Signed(millis), &self);
                u64::try_from(millis).map(|_| IgnoredTimeout).map_err(negative)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for IgnoredTimeout {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "IgnoredTimeout".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "a number of milliseconds, a duration such as \"30s\", or \"infinity\"",
            "anyOf": [{ "type": "string" }, { "type": "integer", "minimum": 0 }],
        })
    }
}

#[cfg(test)]
mod tests {
    use cluster_sdk::serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn accepts_the_values_of_libcluster() {
        for good in [json!(5000), json!("infinity"), json!(":infinity"), json!("5s")] {
            assert_eq!(from_value::<IgnoredTimeout>(good).unwrap(), IgnoredTimeout);
        }
        for bad in [json!(-1), json!("soon"), json!(1.5), Value::Null] {
            from_value::<IgnoredTimeout>(bad).unwrap_err();
        }
    }
}
