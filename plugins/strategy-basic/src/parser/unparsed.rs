//! Navigates JSON without building a tree, which would take many times the memory of its text.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Result, Value, value::RawValue};

use super::outline;

/// The text of a valid JSON value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unparsed<'a>(&'a str);

impl<'a> Unparsed<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self(text.trim_start())
    }

    pub(super) fn is_array(self) -> bool {
        self.0.starts_with('[')
    }

    pub(super) fn is_object(self) -> bool {
        self.0.starts_with('{')
    }

    /// Returns the value of a key, if this is an object that has it.
    pub(super) fn get(self, key: &str) -> Result<Option<Self>> {
        Ok(self.entries()?.remove(key).map(Self::from))
    }

    /// Returns an element, if this is an array that has it. A negative index counts from the end.
    pub(super) fn element(self, index: i64) -> Result<Option<Self>> {
        if !self.is_array() {
            return Ok(None);
        }

        let elements = self.children()?;
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        let position = if index < 0 { elements.len().checked_sub(distance) } else { Some(distance) };
        Ok(position.and_then(|position| elements.get(position)).copied())
    }

    /// Returns an array's elements or an object's values. The latter are sorted by key, so that their order doesn't
    /// depend on the server's hash table.
    pub(super) fn children(self) -> Result<Vec<Self>> {
        let children: Vec<&RawValue> =
            if self.is_array() { self.parse()? } else { self.entries()?.into_values().collect() };
        Ok(children.into_iter().map(Self::from).collect())
    }

    /// Returns a value of the same type, without any children.
    pub(super) fn outline(self) -> Result<Value> {
        outline::parse(self.0, &[])
    }

    pub(super) fn parse<T: Deserialize<'a>>(self) -> Result<T> {
        serde_json::from_str(self.0)
    }

    fn entries(self) -> Result<BTreeMap<String, &'a RawValue>> {
        if self.is_object() { self.parse() } else { Ok(BTreeMap::new()) }
    }
}

impl<'a> From<&'a RawValue> for Unparsed<'a> {
    fn from(value: &'a RawValue) -> Self {
        Self(value.get())
    }
}
