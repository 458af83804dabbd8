//! Walks a JSON schema to find the allowed keys, their forms and their descriptions.

use std::collections::BTreeSet;

use serde_json::Value;

use super::path::Step;

/// How many references to follow at most, since a schema may be recursive.
const NESTING_MAX: usize = 16;

/// A subschema within a [JSON schema](https://json-schema.org/draft/2020-12/json-schema-core), such as a config's.
///
/// Walking [`branches`](Self::branches) and [`child`](Self::child) always terminates, even in a recursive schema. When
/// you walk [`properties`](Self::properties), limit the depth yourself.
#[derive(Debug, Clone, Copy)]
pub struct SchemaNode<'a> {
    root: &'a Value,
    schema: &'a Value,
    /// How many more levels a walk may descend.
    nesting: usize,
}

/// The subschemas that apply to one place in a config.
#[derive(Debug)]
pub(super) struct Subschemas<'a>(Vec<SchemaNode<'a>>);

impl<'a> SchemaNode<'a> {
    /// Returns the root of a schema.
    #[must_use]
    pub const fn new(root: &'a Value) -> Self {
        Self { root, schema: root, nesting: NESTING_MAX }
    }

    /// Returns the value of a keyword, such as `default`.
    #[must_use]
    pub fn get(self, keyword: &str) -> Option<&'a Value> {
        self.schema.get(keyword)
    }

    /// Returns the items of a keyword whose value is a list, such as `enum`.
    pub fn list(self, keyword: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.get(keyword).and_then(Value::as_array).into_iter().flatten()
    }

    /// Returns the names in `type`.
    pub fn types(self) -> impl Iterator<Item = &'a str> {
        self.get("type").into_iter().chain(self.list("type")).filter_map(Value::as_str)
    }

    /// Returns the subschema of a keyword, such as `items`.
    #[must_use]
    pub fn child(self, keyword: &str) -> Option<Self> {
        self.descend(self.get(keyword).filter(|schema| schema.is_object())?)
    }

    /// Returns a table's keys and their subschemas.
    pub fn properties(self) -> impl Iterator<Item = (&'a str, Self)> {
        let properties = self.get("properties").and_then(Value::as_object).into_iter().flatten();
        properties.map(move |(key, schema)| (key.as_str(), self.enter(schema)))
    }

    /// Returns the subschemas that apply to the same value: the target of a `$ref` in the same schema, and
    /// the items of `anyOf`, `oneOf` and `allOf`.
    #[must_use]
    pub fn branches(self) -> Vec<Self> {
        let target =
            self.get("$ref").and_then(|target| self.root.pointer(target.as_str()?.strip_prefix('#')?));
        let listed = ["anyOf", "oneOf", "allOf"].into_iter().flat_map(|keyword| self.list(keyword));
        target.into_iter().chain(listed).filter_map(|schema| self.descend(schema)).collect()
    }

    /// Returns this subschema, followed by its branches at any depth.
    #[must_use]
    pub fn expanded(self) -> Vec<Self> {
        std::iter::once(self).chain(self.branches().into_iter().flat_map(Self::expanded)).collect()
    }

    fn descend(self, schema: &'a Value) -> Option<Self> {
        Some(Self { schema, nesting: self.nesting.checked_sub(1)?, ..self })
    }

    fn enter(self, schema: &'a Value) -> Self {
        Self { schema, ..Self::new(self.root) }
    }

    fn step(self, step: &Step) -> Option<Self> {
        let (own, others) = match step {
            Step::Key(key) => (self.get("properties").and_then(|all| all.get(key)), "additionalProperties"),
            Step::Index(index) => (self.list("prefixItems").nth(*index), "items"),
        };
        own.or_else(|| self.get(others)).map(|schema| self.enter(schema))
    }
}

impl<'a> Subschemas<'a> {
    /// Returns the subschemas for the place that `steps` leads to.
    pub(super) fn at(root: &'a Value, steps: &[Step]) -> Self {
        Self(steps.iter().fold(SchemaNode::new(root).expanded(), |parents, step| {
            parents
                .into_iter()
                .filter_map(|parent| parent.step(step))
                .flat_map(SchemaNode::expanded)
                .collect()
        }))
    }

    /// Whether this is a table with fixed keys, and can't also be written as a list.
    pub(super) fn is_only_table(&self) -> bool {
        !self.keys().is_empty()
            && !self.0.iter().flat_map(|schema| schema.types()).any(|name| name == "array")
    }

    /// Returns the allowed keys of a table, sorted.
    pub(super) fn keys(&self) -> Vec<&'a str> {
        let keys: BTreeSet<_> =
            self.0.iter().flat_map(|schema| schema.properties()).map(|(key, _)| key).collect();
        Vec::from_iter(keys)
    }

    /// Returns the first line of the field's documentation, minus any sentence that runs on into the next line.
    pub(super) fn description(&self) -> Option<&'a str> {
        let text = self.0.first()?.get("description")?.as_str()?;
        let line = text.lines().next().filter(|line| !line.is_empty())?;
        let is_cut = !line.ends_with('.') && text.lines().nth(1).is_some_and(|next| !next.is_empty());
        match line.rsplit_once(". ") {
            Some((sentences, _)) if is_cut => Some(sentences),
            _ => Some(line),
        }
    }

    /// Describes the allowed values.
    pub(super) fn forms(&self) -> Vec<String> {
        let mut forms = BTreeSet::new();
        for &schema in &self.0 {
            let constants: Vec<_> =
                schema.list("enum").chain(schema.get("const")).map(Value::to_string).collect();
            if constants.is_empty() {
                forms.extend(schema.types().filter_map(|name| form(name, schema)));
            }
            forms.extend(constants);
        }
        forms.into_iter().collect()
    }
}

fn form(name: &str, schema: SchemaNode<'_>) -> Option<String> {
    let keys: Vec<&str> = schema.list("required").filter_map(Value::as_str).collect();
    let words = match name {
        "string" => "a string",
        "integer" => "a whole number",
        "number" => "a number",
        "boolean" => "true or false",
        "array" => "a list",
        "object" if keys.is_empty() => "a table",
        "object" => return Some(format!("a table with `{}`", keys.join("`, `"))),
        _ => return None,
    };
    Some(words.to_owned())
}
