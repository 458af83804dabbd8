//! Parses TOML into a JSON value, recording each key's line number.

use std::collections::BTreeMap;

use cluster_sdk::config::key_path;
use serde::Deserialize as _;
use serde_json::{Map, Number, Value};
use toml::de::{DeTable, DeValue, ValueDeserializer};

use super::{
    diagnostic::SpanMap,
    expand::{Expander, OptionKind, Place},
    problems::Problems,
    shell::ShellScan,
};

/// How the names of options end that hold secrets.
const SECRET_ENDINGS: [&str; 7] = ["secret", "password", "bearer", "token", "_key", "headers", "form"];

/// A parsed file, along with the errors in individual values.
#[derive(Debug, Default)]
pub(super) struct Document {
    pub(super) value: Value,
    pub(super) spans: SpanMap,
    pub(super) errors: Problems,
    /// Each table in `[services]` as TOML, with its variables unexpanded.
    pub(super) written_services: BTreeMap<String, String>,
}

struct DocumentReader<'a> {
    expander: Expander<'a>,
    /// The byte offset at which each line starts.
    starts: Vec<usize>,
    /// The names in `env` of the hook that is being read.
    hook_variables: Vec<String>,
    document: Document,
}

impl Document {
    /// Parses a file. On a syntax error, returns its line number and message.
    pub(super) fn parse(text: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Self, (usize, String)> {
        let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        let mut reader = DocumentReader {
            expander: Expander::new(env),
            starts,
            hook_variables: Vec::new(),
            document: Self::default(),
        };
        let table = DeTable::parse(text).map_err(|err| {
            let line = err.span().map_or(1, |span| reader.line(span.start));
            (line, format!("invalid TOML: {}", err.message()))
        })?;

        let services = table.get_ref().get("services").and_then(|services| services.get_ref().as_table());
        for (name, options) in services.into_iter().flatten() {
            // What fails here is an error in the table too.
            if let Ok(options) = toml::Table::deserialize(ValueDeserializer::from(options.clone())) {
                reader.document.written_services.insert(name.get_ref().to_string(), options.to_string());
            }
        }

        let value = reader.value(&DeValue::Table(table.into_inner()), "", 0, ShellScan::default());
        Ok(Self { value, ..reader.document })
    }
}

impl DocumentReader<'_> {
    fn line(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    /// Converts the value at `path`, and records that its key is written at `offset`. In a list, `earlier` has scanned
    /// the items before it.
    fn value(&mut self, value: &DeValue<'_>, path: &str, offset: usize, earlier: ShellScan) -> Value {
        let line = self.line(offset);
        self.document.spans.insert(path.to_owned(), (line, offset));

        match value {
            DeValue::String(text) => {
                match self.expander.expand(text, place(path, earlier.is_script(text), &self.hook_variables)) {
                    // TOML can't express an unquoted variable, so convert the port to a number here.
                    Ok(expanded) if text.starts_with("${") && is_port(path) => {
                        expanded.parse::<u64>().map_or(Value::String(expanded), Value::from)
                    }
                    Ok(text) => Value::String(text),
                    Err(message) => {
                        self.document.errors.add(path, message);
                        Value::String(stand_in(text))
                    }
                }
            }
            DeValue::Integer(digits) => {
                let number = i128::from_str_radix(digits.as_str(), digits.radix()).ok();
                self.number(number.and_then(Number::from_i128), path, "the number is too large")
            }
            DeValue::Float(digits) => {
                let number = digits.as_str().parse().ok();
                self.number(number.and_then(Number::from_f64), path, "the number must be finite")
            }
            DeValue::Boolean(value) => Value::Bool(*value),
            DeValue::Datetime(time) => Value::String(time.to_string()),
            DeValue::Array(items) => {
                let mut list = Vec::new();
                // A plugin's schema isn't known yet, so any list may be a command.
                let mut scan = ShellScan::default();
                for (index, item) in items.iter().enumerate() {
                    let item =
                        self.value(item.get_ref(), &format!("{path}[{index}]"), item.span().start, scan);
                    scan = scan.after(item.as_str().unwrap_or_default());
                    list.push(item);
                }
                Value::Array(list)
            }
            DeValue::Table(table) => {
                if hook_key(path) == Some("") {
                    let env = table.get("env").and_then(|env| env.get_ref().as_table()).into_iter().flatten();
                    self.hook_variables = env.map(|(name, _)| name.get_ref().to_string()).collect();
                }

                let mut map = Map::new();
                for (key, item) in table {
                    let name = self.key(key.get_ref(), path);
                    let item_path = key_path(path, &name);
                    let item = self.value(item.get_ref(), &item_path, key.span().start, ShellScan::default());
                    if map.insert(name, item).is_some() {
                        self.document.errors.add(&item_path, "two topologies have this name; rename one");
                    }
                }
                Value::Object(map)
            }
        }
    }

    /// Returns a key of the table at `path`. Only a topology's name can have variables.
    fn key(&mut self, key: &str, path: &str) -> String {
        if path != "topologies" {
            return key.to_owned();
        }
        self.expander.expand(key, Place::default()).unwrap_or_else(|message| {
            // With a valid name, the rest of the topology can still be checked.
            let stand_in = key.replace(['$', '{', '}'], "");
            self.document.errors.add(key_path(path, &stand_in), message);
            stand_in
        })
    }

    /// Returns the number, or reports `error` if JSON can't represent it.
    fn number(&mut self, number: Option<Number>, path: &str, error: &str) -> Value {
        if number.is_none() {
            self.document.errors.add(path, error);
        }
        number.map_or(Value::Null, Value::Number)
    }
}

/// Returns the rest of a path that is within a hook, such as `.command[0]`.
fn hook_key(path: &str) -> Option<&str> {
    Some(path.strip_prefix("on_event[")?.split_once(']')?.1)
}

/// Returns what kind of option a key is. A plugin's schema isn't known yet, so this goes by its name.
fn place<'a>(path: &str, is_script: bool, hook_variables: &'a [String]) -> Place<'a> {
    let is_secret = path.split(['.', '[']).any(|key| SECRET_ENDINGS.iter().any(|it| key.ends_with(it)));
    let kind = if is_script {
        OptionKind::Script
    } else if is_secret && !path.ends_with(".file") {
        OptionKind::Secret
    } else {
        OptionKind::Plain
    };

    // `env` only applies to the command, and may itself take a variable of the same name from the daemon.
    let hook_env = hook_key(path).map(|key| if key.starts_with(".command[") { hook_variables } else { &[] });
    Place { kind, hook_env }
}

/// Returns a value for a string whose variable isn't set.
///
/// The `plugins` commands often lack the daemon's variables, and still have to check the rest of the file. A bare
/// `${NAME}` would end that check early, because it's refused as a secret.
fn stand_in(text: &str) -> String {
    if text.starts_with("${") { format!("{text}-unset") } else { text.to_owned() }
}

/// Whether a key is a port. Tables such as `attributes` and `env` only hold strings, even under that name. A key
/// outside any table is in a service's file, or is a strategy option given on the command line.
fn is_port(path: &str) -> bool {
    let mut keys = path.rsplit('.');
    match (keys.next(), keys.next(), keys.next()) {
        (Some("port"), None | Some("node" | "failure_detector" | "config" | "tcp"), _)
        | (Some("port"), _, Some("services"))
        | (_, Some("ports"), None | Some("node")) => true,
        (_, Some("ports"), _) => keys.next() == Some("services"),
        _ => false,
    }
}
