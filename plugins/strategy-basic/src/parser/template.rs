//! The `name_template` option, which builds a node's name from an item's fields.

use std::str::FromStr;

use cluster_sdk::{NameTemplate, NodeName, UnnamedError, anyhow, serde_json::Value};

use super::{field::text, path::Field};

/// Template for node names in which each placeholder is a [`Field`].
#[derive(Debug, Clone)]
pub struct FieldTemplate {
    template: NameTemplate,
    fields: Vec<Field>,
}

impl FieldTemplate {
    pub(super) fn name(&self, item: &Value) -> Result<NodeName, UnnamedError> {
        let values = self.fields.iter().filter_map(|field| Some((field.as_str(), text(field.first(item)?)?)));
        self.template.name(&values.collect::<Vec<_>>())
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
