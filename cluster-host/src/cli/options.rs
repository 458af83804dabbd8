//! Option tables, generated from JSON schemas.

#[cfg(test)]
mod reference_tests;

use std::{
    io::{self, Write},
    iter,
};

use cluster_sdk::host::SchemaNode;
use serde_json::Value;

use super::output::{Colour, Table};
use crate::text::joined;

/// How deep to descend into nested tables.
const NESTING_MAX: usize = 4;

/// The options of a strategy or a connector.
#[derive(Debug)]
pub(super) struct OptionTable(Vec<OptionRow>);

#[derive(Debug, PartialEq)]
struct OptionRow {
    name: String,
    type_name: String,
    default: String,
    description: String,
    /// What each possible value means, if the schema says.
    choices: Option<String>,
}

impl OptionTable {
    /// Creates the table from a schema.
    pub(super) fn new(schema: &Value) -> Self {
        Self::of_table(SchemaNode::new(schema))
    }

    /// Creates the table from one part of a schema.
    fn of_table(table: SchemaNode<'_>) -> Self {
        Self(table.properties().flat_map(|(key, option)| rows(table, key, option, NESTING_MAX)).collect())
    }

    pub(super) fn print(&self, out: &mut dyn Write, colour: Colour) -> io::Result<()> {
        if self.0.is_empty() {
            return writeln!(out, "No options.");
        }
        let mut table = Table::new(&["OPTION", "TYPE", "DEFAULT", "DESCRIPTION"], colour);
        for OptionRow { name, type_name, default, description, choices } in &self.0 {
            let description = joined(iter::once(description).chain(choices), " ");
            table.row(&[name, type_name, default, &description.trim_start()]);
        }
        table.print(out)
    }
}

/// Returns the row for one of a table's options, followed by the rows for its nested options.
fn rows(table: SchemaNode<'_>, key: &str, option: SchemaNode<'_>, nesting: usize) -> Vec<OptionRow> {
    let Some(nesting) = nesting.checked_sub(1) else {
        return Vec::new();
    };
    let inner = only_table(option);
    let mut all = vec![OptionRow {
        name: key.to_owned(),
        type_name: match inner {
            Some((_, "")) => "table".to_owned(),
            Some(_) => "[table]".to_owned(),
            None => type_name(option),
        },
        default: match option.get("default") {
            None | Some(Value::Null) if table.list("required").any(|name| name == key) => {
                "required".to_owned()
            }
            None | Some(Value::Null) => "-".to_owned(),
            Some(default) => default.to_string(),
        },
        description: description(option),
        choices: choices(option),
    }];
    // An option may accept either a table or some other value, such as "never".
    let among_forms = || only(forms(option).into_iter().filter(|form| form.get("properties").is_some()));
    if let Some((inner, sign)) = inner.or_else(|| Some((among_forms()?, ""))) {
        let nested = inner.properties().flat_map(|(key, option)| rows(inner, key, option, nesting));
        all.extend(nested.map(|row| OptionRow { name: format!("{key}{sign}.{}", row.name), ..row }));
    }
    all
}

/// If an option is a table or a list of tables, returns the table's schema, along with `[]` for a list. Returns `None`
/// for any other option, including one that also accepts other forms.
fn only_table(option: SchemaNode<'_>) -> Option<(SchemaNode<'_>, &'static str)> {
    let form = only(forms(option))?;
    match form.child("items") {
        Some(items) => only_table(items).map(|(table, _)| (table, "[]")),
        None => form.get("properties").map(|_| (form, "")),
    }
}

/// Returns the forms in which an option can be written, except null.
fn forms(option: SchemaNode<'_>) -> Vec<SchemaNode<'_>> {
    let branches = option.branches();
    if option.types().eq(["null"]) {
        Vec::new()
    } else if branches.is_empty() || option.get("properties").is_some() {
        vec![option]
    } else {
        branches.into_iter().flat_map(forms).collect()
    }
}

fn only<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = items.into_iter();
    let first = items.next()?;
    items.next().is_none().then_some(first)
}

/// Returns the first paragraph of the option's (or its type's) description.
fn description(option: SchemaNode<'_>) -> String {
    paragraph(option).or_else(|| paragraph(only(option.branches())?)).unwrap_or_default()
}

/// Returns what each possible value means, such as `("private": The private address)`.
fn choices(option: SchemaNode<'_>) -> Option<String> {
    let meaning = |form: SchemaNode<'_>| {
        Some(format!("{}: {}", form.get("const")?, paragraph(form)?.trim_end_matches('.')))
    };
    let choices: Vec<_> = option.expanded().into_iter().skip(1).filter_map(meaning).collect();
    (!choices.is_empty()).then(|| format!("({})", choices.join(". ")))
}

fn paragraph(node: SchemaNode<'_>) -> Option<String> {
    let paragraph = node.get("description")?.as_str()?.split("\n\n").next()?;
    Some(joined(paragraph.split_whitespace(), " "))
}

fn type_name(option: SchemaNode<'_>) -> String {
    if let Some(title) = option.get("title").and_then(Value::as_str) {
        return title.to_owned();
    }
    let mut names: Vec<_> = option.list("enum").chain(option.get("const")).map(Value::to_string).collect();
    if names.is_empty() {
        names.extend(option.branches().into_iter().map(type_name));
    }
    if names.is_empty() {
        names.extend(option.types().map(|name| simple_type_name(option, name)));
    }
    if names.len() > 1 {
        names.retain(|name| name != "null");
    }
    names.dedup();
    if names.is_empty() { "any".to_owned() } else { names.join(" | ") }
}

fn simple_type_name(option: SchemaNode<'_>, name: &str) -> String {
    let keys: Vec<_> = option.properties().map(|(key, _)| key).collect();
    match (name, option.child("items")) {
        ("array", Some(items)) => format!("[{}]", type_name(items)),
        ("object", _) if keys.is_empty() => "table".to_owned(),
        ("object", _) => format!("{{ {} }}", keys.join(", ")),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    fn printed(schema: &Value) -> String {
        let mut out = Vec::new();
        OptionTable::new(schema).print(&mut out, Colour::Off).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn tables_include_nested_options_and_the_meaning_of_values() {
        use cluster_sdk::{ConfigDuration, NameTemplate, Placeholders, Secret};

        /// Options.
        #[derive(schemars::JsonSchema)]
        #[expect(dead_code, reason = "only described")]
        struct Config {
            /// Where to look
            regions: Vec<Region>,
            /// Which address
            #[serde(default = "private")]
            address: Address,
            tls: Option<Tls>,
            /// How nodes are named
            name: NameTemplate<Named>,
            timeout: Option<ConfigDuration>,
            /// To log in
            token: Secret,
        }
        /// One region
        #[derive(schemars::JsonSchema)]
        #[expect(dead_code, reason = "only described")]
        struct Region {
            /// Its name
            name: String,
            #[serde(default)]
            tags: Vec<String>,
        }
        #[derive(schemars::JsonSchema, serde::Serialize)]
        #[serde(rename_all = "lowercase")]
        #[expect(dead_code, reason = "only described")]
        enum Address {
            /// The private one.
            Private,
            /// The public one.
            Public,
            Both,
        }
        /// Encryption
        #[derive(schemars::JsonSchema)]
        #[expect(dead_code, reason = "only described")]
        struct Tls {
            /// File of the authority
            ca: Option<String>,
            inner: Option<Box<Self>>,
        }
        struct Named;
        impl Placeholders for Named {
            const POSSIBLE: &'static [&'static str] = &["ip", "tag."];
        }
        fn private() -> Address {
            Address::Private
        }
        let schema = schemars::schema_for!(Config);
        expect![[r#"
            OPTION                 TYPE                                     DEFAULT    DESCRIPTION
            address                "both" | "private" | "public"            "private"  Which address ("private": The private one. "public": The public one)
            name                   template of {ip} {tag.NAME}              required   How nodes are named
            regions                [table]                                  required   Where to look
            regions[].name         string                                   required   Its name
            regions[].tags         [string]                                 []         -
            timeout                duration                                 -          -
            tls                    table                                    -          -
            tls.ca                 string                                   -          File of the authority
            tls.inner              table                                    -          -
            tls.inner.ca           string                                   -          File of the authority
            tls.inner.inner        table                                    -          -
            tls.inner.inner.ca     string                                   -          File of the authority
            tls.inner.inner.inner  table                                    -          -
            token                  string | { exact } | { file } | { env }  required   To log in
        "#]].assert_eq(&printed(schema.as_value()));
    }

    #[test]
    fn each_option_is_one_line_with_its_type_and_default() {
        let schema = json!({
            "type": "object",
            "properties": {
                "port": { "type": "integer", "format": "uint16", "description": "Port\nto use.\n\nMore." },
                "wait": { "$ref": "#/$defs/Duration", "default": "10s" },
                "hosts": { "type": "array", "items": { "type": "string" }, "default": [] },
                "secret": { "anyOf": [{ "$ref": "#/$defs/Secret" }, { "type": "null" }], "description": "Key" },
                "mode": { "enum": ["fast", "slow"], "default": "fast" },
                "list": { "type": ["array", "null"], "items": { "type": "string" } },
                "loop": { "$ref": "#/$defs/Loop" },
            },
            "required": ["port"],
            "$defs": {
                "Duration": { "type": "string", "description": "a duration" },
                "Secret": { "oneOf": [
                    { "type": "string" },
                    { "type": "object", "properties": { "file": { "type": "string" } } },
                ]},
                "Loop": { "$ref": "#/$defs/Loop" },
            },
        });
        expect![[r#"
            OPTION       TYPE               DEFAULT   DESCRIPTION
            hosts        [string]           []        -
            list         [string]           -         -
            loop         any                -         -
            mode         "fast" | "slow"    "fast"    -
            port         integer            required  Port to use.
            secret       string | { file }  -         Key
            secret.file  string             -         -
            wait         string             "10s"     a duration
        "#]]
        .assert_eq(&printed(&schema));
        assert_eq!(printed(&Value::Null), "No options.\n");
    }
}
