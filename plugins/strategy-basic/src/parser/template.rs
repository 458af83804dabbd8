//! The `name_template` option, which builds a node's name from an item's fields.

use std::{borrow::Cow, str::FromStr};

use cluster_sdk::{NameTemplate, NodeName, TemplateValues, UnnamedError, anyhow, serde_json::Value};

use super::field::{Field, text};

/// Template for node names in which each placeholder is a [`Field`].
#[derive(Debug, Clone)]
pub struct FieldTemplate {
    template: NameTemplate,
    fields: Vec<Field>,
}

/// Supplies an item's values for a template's placeholders.
struct ItemValues<'a> {
    item: &'a Value,
    fields: &'a [Field],
}

impl FieldTemplate {
    pub(super) fn name(&self, item: &Value) -> Result<NodeName, UnnamedError> {
        self.template.name(&ItemValues { item, fields: &self.fields })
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

impl TemplateValues for ItemValues<'_> {
    fn value(&self, placeholder: &str) -> Option<Cow<'_, str>> {
        text(self.fields.iter().find(|field| field.as_str() == placeholder)?.first(self.item)?)
    }
}
