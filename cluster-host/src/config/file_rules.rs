//! The rules for options that are written in a file: where a relative path starts, and which durations need a unit.
//!
//! The JSON schema tells what an option holds, so the same rules cover the daemon's options and a plugin's. A path has
//! the `format` `path`, and a program with its arguments has `command`.

use std::path::{Path, PathBuf};

use cluster_sdk::{ConfigError, config::key_path, host::SchemaNode};
use serde_json::Value;

use super::problems::Problems;
use crate::net::FileId;

/// How every version of the SDK describes the `file` of a secret.
const SECRET_FILE: &str = "the file whose content is the secret";
/// The largest number that people may well mean as seconds.
const SECONDS_MAX: u64 = 99;
/// The same for the options that are usually minutes long.
const LONG_SECONDS_MAX: u64 = 999;
const LONG_OPTIONS: [&str; 4] = [".prune.after", ".prune.hold", ".give_up_after", ".disconnect_after"];
/// How many forms of one option are looked at. A plugin's schema may refer to itself.
const FORMS_MAX: usize = 256;

/// A file that an option names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NamedFile {
    pub(super) key: String,
    path: PathBuf,
    /// Its state from before anything read it, or `None` if it was missing.
    id: Option<FileId>,
}

/// Applies the rules to the options in one config file.
#[derive(Debug)]
pub(super) struct FileRules<'a> {
    directory: &'a Path,
    /// Whether the options are ours. A third party decides for itself what its numbers mean.
    are_ours: bool,
    pub(super) errors: Problems,
    pub(super) files: Vec<NamedFile>,
}

impl NamedFile {
    pub(crate) fn is_missing(&self) -> bool {
        self.id.is_none()
    }

    pub(crate) fn has_changed(&self) -> bool {
        FileId::of(&self.path) != self.id
    }
}

impl<'a> FileRules<'a> {
    /// Makes the relative paths in `options` start at `directory`, and collects the errors.
    pub(super) fn apply(directory: &'a Path, are_ours: bool, schema: &Value, options: &mut Value) -> Self {
        let mut rules = Self { directory, are_ours, errors: Problems::default(), files: Vec::new() };
        rules.visit("", vec![SchemaNode::new(schema)], options);
        rules
    }

    fn visit(&mut self, key: &str, schemas: Vec<SchemaNode<'_>>, value: &mut Value) {
        let forms = forms(schemas);
        let has = |keyword, text: &str| forms.iter().any(|it| it.get(keyword).is_some_and(|it| it == text));

        if self.are_ours && has("title", "duration") {
            self.errors.0.extend(ambiguous_duration(key, value));
        }
        match value {
            Value::String(path) if has("format", "path") || has("description", SECRET_FILE) => {
                self.resolve(key, path);
            }
            // A program without a slash is looked up in `PATH`.
            Value::Array(words) if has("format", "command") => match words.first_mut() {
                Some(Value::String(program)) if program.contains('/') => self.resolve(key, program),
                _ => {}
            },
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    let schemas = forms.iter().filter_map(|form| form.child("items")).collect();
                    self.visit(&format!("{key}[{index}]"), schemas, item);
                }
            }
            Value::Object(table) => {
                for (name, item) in table {
                    let schemas = forms.iter().filter_map(|form| property(*form, name)).collect();
                    self.visit(&key_path(key, name), schemas, item);
                }
            }
            _ => {}
        }
    }

    fn resolve(&mut self, key: &str, written: &mut String) {
        // Leave an empty path as it is, so that the option's own check can refuse it.
        if written.is_empty() {
            return;
        }

        let path = self.directory.join(&*written);
        let id = FileId::of(&path);
        if matches!(path.try_exists(), Ok(false)) && Path::new(written).is_file() {
            self.errors.add_with_help(
                key,
                "the file is in the working directory, but a relative path starts at the config file",
                "move it there, or write its absolute path",
            );
        }
        *written = path.to_string_lossy().into_owned();
        self.files.push(NamedFile { key: key.to_owned(), path, id });
    }
}

/// Returns the schemas together with their alternatives.
fn forms(mut schemas: Vec<SchemaNode<'_>>) -> Vec<SchemaNode<'_>> {
    for index in 0..FORMS_MAX {
        let Some(schema) = schemas.get(index) else { break };
        schemas.extend(schema.branches());
        schemas.truncate(FORMS_MAX);
    }
    schemas
}

fn property<'a>(table: SchemaNode<'a>, name: &str) -> Option<SchemaNode<'a>> {
    let own = table.properties().find(|(known, _)| *known == name);
    own.map(|(_, schema)| schema).or_else(|| table.child("additionalProperties"))
}

/// A bare number is milliseconds, as in libcluster, but Kubernetes and systemd count seconds.
fn ambiguous_duration(key: &str, value: &Value) -> Option<ConfigError> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok())?;
    let is_long = LONG_OPTIONS.iter().any(|option| key.ends_with(option));
    let seconds_max = if is_long { LONG_SECONDS_MAX } else { SECONDS_MAX };

    (1..=seconds_max).contains(&number).then(|| {
        ConfigError::new(key, format!("{number} has no unit"))
            .with_help(format!("write \"{number}s\" for seconds, or \"{number}ms\" for milliseconds"))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use cluster_sdk::{ConfigDuration, Secret};
    use schemars::{JsonSchema, schema_for};
    use serde_json::json;

    use super::*;

    #[derive(JsonSchema)]
    #[expect(dead_code, reason = "only described")]
    struct ThirdParty {
        /// A description of its own.
        api_key: Option<Secret>,
        keys: BTreeMap<String, Vec<Secret>>,
        file: String,
        output: BTreeMap<String, String>,
        interval: ConfigDuration,
    }

    #[test]
    fn only_the_secrets_of_a_third_party_are_touched() {
        let options = |key: &str| {
            json!({
                "api_key": { "file": key },
                "keys": { "eu": ["inline", { "exact": { "file": key } }, { "file": "/run/key" }] },
                "file": "key",
                "output": { "file": "key" },
                "interval": 30,
            })
        };
        let mut value = options("key");

        let schema = schema_for!(ThirdParty).to_value();
        let rules = FileRules::apply(Path::new("/etc/shop"), false, &schema, &mut value);

        assert_eq!(value, options("/etc/shop/key"));
        assert_eq!(rules.errors.0, []);
    }

    #[test]
    fn a_schema_that_refers_to_itself_is_harmless() {
        let schema =
            json!({ "anyOf": vec![json!({ "$ref": "#" }); 1_000], "additionalProperties": { "$ref": "#" } });
        let mut value = json!({ "a": { "b": { "c": "key" } } });

        FileRules::apply(Path::new("/etc/shop"), false, &schema, &mut value);

        assert_eq!(value["a"]["b"]["c"], "key");
    }
}
