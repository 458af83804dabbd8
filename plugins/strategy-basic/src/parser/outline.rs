//! Validates a JSON document, and keeps only the few keys that describe its list.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Parses a document, but leaves every array empty and drops every key that isn't in `keys`.
///
/// Whatever is dropped is still checked as strictly as a [`Value`], which serde's `IgnoredAny` wouldn't do. An error
/// therefore has its position in the whole document, rather than in an item that is parsed later.
pub(super) fn parse(text: &str, keys: &[&str]) -> serde_json::Result<Value> {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let outline = Outline { keys }.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(outline)
}

#[derive(Clone, Copy)]
struct Outline<'a> {
    keys: &'a [&'a str],
}

/// For values that are only checked.
const NO_KEYS: Outline<'_> = Outline { keys: &[] };

impl<'de> DeserializeSeed<'de> for Outline<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Outline<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut kept = Map::new();
        while let Some(key) = object.next_key::<String>()? {
            if self.keys.contains(&key.as_str()) {
                kept.insert(key, object.next_value_seed(self)?);
            } else {
                object.next_value_seed(NO_KEYS)?;
            }
        }
        Ok(Value::Object(kept))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Value, A::Error> {
        while array.next_element_seed(NO_KEYS)?.is_some() {}
        Ok(Value::Array(Vec::new()))
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }
}
