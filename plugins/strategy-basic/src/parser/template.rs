//! The `name_template` option, which builds a node's name from an item's fields.

use std::{borrow::Cow, str::FromStr};

use cluster_sdk::{NameTemplate, NodeName, UnnamedError, anyhow, is_missing_value, serde_json::Value};

use super::{field::text, path::Field};

/// Template for node names in which each placeholder is a [`Field`].
#[derive(Debug, Clone)]
pub struct FieldTemplate {
    template: NameTemplate,
    fields: Vec<Field>,
}

impl FieldTemplate {
    pub(super) fn name(&self, item: &Value) -> Result<NodeName, UnnamedError> {
        self.template.name(&self.values(item).collect::<Vec<_>>())
    }

    /// Returns a value such as `null`, which a template like `app@{value}.internal` would turn into a plausible name.
    pub(super) fn missing_value<'a>(&'a self, item: &'a Value) -> Option<Cow<'a, str>> {
        self.values(item).map(|(_, value)| value).find(|value| is_missing_value(value))
    }

    fn values<'a>(&'a self, item: &'a Value) -> impl Iterator<Item = (&'a str, Cow<'a, str>)> {
        self.fields.iter().filter_map(|field| Some((field.as_str(), text(field.first(item)?)?)))
    }
}

impl FromStr for FieldTemplate {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let template: NameTemplate = text.parse()?;
        let fields = template.placeholders().map(str::parse).collect::<Result<_, _>>()?;
        Ok(Self { template, fields })
    }
}

cluster_sdk::string_option!(FieldTemplate, "title": "template", "pattern": r"\{[^{}]+\}", "examples": ["app@{ip}"]);
