//! Finds the options that can hold a secret, in the JSON schemas of the config file and of the plugins.

use cluster_sdk::{
    ExportKind, Secret,
    host::{LoadedPlugin, SchemaNode},
    http::Url,
    schemars::{JsonSchema, schema_for},
};
use serde_json::Value;

/// The key that stands for any key of a table such as `headers`.
pub(super) const ANY_KEY: &str = "any";

/// Some options are plain strings, so only a word in their name gives them away.
const REFERENCE_WORDS: [&str; 7] = ["account", "certfile", "cookie", "key", "keyfile", "kubeconfig", "token"];
const URL_WORDS: [&str; 3] = ["http", "master", "url"];

/// An option that can hold a secret.
#[derive(Debug, Clone)]
pub(super) struct SecretOption {
    /// The strategy or connector that has this option, or `None` for the daemon itself.
    pub(super) plugin: Option<(ExportKind, String)>,
    /// The keys that lead to the option. A list of tables counts as one of its tables.
    pub(super) keys: Vec<String>,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Secret,
    /// A URL, which may have a password, or a token in its path or query.
    Url,
    /// The name of a file or a variable that contains a secret.
    Reference,
}

pub(super) fn all() -> Vec<SecretOption> {
    let mut options = Vec::new();
    let mut add = |plugin: Option<(ExportKind, String)>, schema: &Value| {
        for (keys, kind) in find(SchemaNode::new(schema), &[]) {
            options.push(SecretOption { plugin: plugin.clone(), keys, kind });
        }
    };

    add(None, &cluster_host::cli::config_schema());
    for entry in [
        cluster_host::connectors::plugin(),
        strategy_basic::plugin(),
        strategy_dns::plugin(),
        strategy_docker::plugin(),
        strategy_epmd::plugin(),
        strategy_gossip::plugin(),
        strategy_k8s::plugin(),
        strategy_postgres::plugin(),
    ] {
        for export in LoadedPlugin::from_entry(entry).unwrap().describe().unwrap() {
            add(Some((export.kind, export.name)), &export.schema);
        }
    }
    options
}

/// Returns the options at `keys` and below.
fn find(option: SchemaNode<'_>, keys: &[String]) -> Vec<(Vec<String>, Kind)> {
    if let Some(kind) = kind_of(option, keys.last().map_or("", String::as_str)) {
        return vec![(keys.to_vec(), kind)];
    }

    let mut found = Vec::new();
    for form in option.expanded() {
        let any = form.child("additionalProperties").map(|value| (ANY_KEY, value));
        for (key, value) in form.properties().chain(any) {
            found.extend(find(value, &[keys, &[key.to_owned()]].concat()));
        }
        if let Some(item) = form.child("items") {
            found.extend(find(item, keys));
        }
    }
    found
}

fn kind_of(option: SchemaNode<'_>, name: &str) -> Option<Kind> {
    let is_string = option.types().any(|name| name == "string");
    let is_named = |words: &[&str]| is_string && name.split('_').any(|word| words.contains(&word));

    if has_type::<Secret>(option, "anyOf") {
        Some(Kind::Secret)
    } else if has_type::<Url>(option, "pattern") || is_named(&URL_WORDS) {
        Some(Kind::Url)
    } else {
        is_named(&REFERENCE_WORDS).then_some(Kind::Reference)
    }
}

/// Whether the option accepts a `T`, which `keyword` of its schema identifies.
fn has_type<T: JsonSchema>(option: SchemaNode<'_>, keyword: &str) -> bool {
    let schema = schema_for!(T);
    let expected = schema.get(keyword).unwrap();
    option.expanded().into_iter().any(|form| form.get(keyword) == Some(expected))
}
