//! Parses TOML into a JSON value, recording each key's line number.

use cluster_sdk::config::{ConfigError, key_path};
use serde_json::{Map, Number, Value};
use toml::de::{DeFloat, DeInteger, DeTable, DeValue};

use super::{diagnostic::SpanMap, expand::Expander};

/// A parsed file, along with the errors in individual values.
#[derive(Debug, Default)]
pub(super) struct Document {
    pub(super) value: Value,
    pub(super) spans: SpanMap,
    pub(super) errors: Vec<ConfigError>,
    /// The names of the `[services]`, once [`Document::select`] has taken their tables out.
    pub(super) services: Vec<String>,
    /// The one of them that has become `[node]`.
    pub(super) service: Option<String>,
}

struct DocumentReader<'a> {
    expander: Expander<'a>,
    /// The byte offset at which each line starts.
    starts: Vec<usize>,
    spans: SpanMap,
    errors: Vec<ConfigError>,
}

impl Document {
    /// Parses a file. On a syntax error, returns its line number and message.
    pub(super) fn parse(text: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Self, (usize, String)> {
        let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).collect();
        let (mut spans, errors) = (SpanMap::default(), Vec::new());
        spans.insert(String::new(), 1, 0);
        let mut reader = DocumentReader { expander: Expander::new(env), starts, spans, errors };
        let table = DeTable::parse(text).map_err(|err| {
            let line = err.span().map_or(1, |span| reader.line(span.start));
            (line, format!("invalid TOML: {}", err.message()))
        })?;
        let value = reader.table(table.get_ref(), "");
        Ok(Self { value, spans: reader.spans, errors: reader.errors, ..Self::default() })
    }
}

impl DocumentReader<'_> {
    fn line(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    fn table(&mut self, table: &DeTable<'_>, path: &str) -> Value {
        let mut map = Map::new();
        for (key, value) in table {
            let path = key_path(path, key.get_ref());
            let offset = key.span().start;
            self.spans.insert(path.clone(), self.line(offset), offset);
            let value = self.value(value.get_ref(), &path);
            map.insert(key.get_ref().clone().into_owned(), value);
        }
        Value::Object(map)
    }

    fn value(&mut self, value: &DeValue<'_>, path: &str) -> Value {
        match value {
            DeValue::String(text) => match self.expander.expand(text) {
                // TOML can't express an unquoted variable, so convert the port to a number here.
                Ok(expanded) if text.starts_with("${") && is_port(path) => {
                    expanded.parse::<u64>().map_or(Value::String(expanded), Value::from)
                }
                Ok(text) => Value::String(text),
                Err(message) => {
                    self.errors.push(ConfigError::new(path, message));
                    Value::String(text.clone().into_owned())
                }
            },
            DeValue::Integer(digits) => {
                integer(digits).unwrap_or_else(|| self.error(path, "the number is too large"))
            }
            DeValue::Float(digits) => {
                float(digits).unwrap_or_else(|| self.error(path, "the number must be finite"))
            }
            DeValue::Boolean(value) => Value::Bool(*value),
            DeValue::Datetime(time) => Value::String(time.to_string()),
            DeValue::Array(items) => {
                let mut list = Vec::with_capacity(items.len());
                for (index, item) in items.iter().enumerate() {
                    let path = format!("{path}[{index}]");
                    let offset = item.span().start;
                    self.spans.insert(path.clone(), self.line(offset), offset);
                    list.push(self.value(item.get_ref(), &path));
                }
                Value::Array(list)
            }
            DeValue::Table(table) => self.table(table, path),
        }
    }

    fn error(&mut self, path: &str, message: &str) -> Value {
        self.errors.push(ConfigError::new(path, message));
        Value::Null
    }
}

/// Whether a key is a port. Tables such as `attributes` and `env` only hold strings, even under that name. A key
/// outside any table is a strategy option given on the command line.
fn is_port(path: &str) -> bool {
    let mut keys = path.rsplit('.');
    keys.next() == Some("port")
        && matches!(
            (keys.next(), keys.next()),
            (None | Some("node" | "failure_detector" | "config" | "tcp"), _) | (_, Some("services"))
        )
}

fn integer(digits: &DeInteger<'_>) -> Option<Value> {
    let signed = i64::from_str_radix(digits.as_str(), digits.radix()).ok().map(Value::from);
    signed.or_else(|| u64::from_str_radix(digits.as_str(), digits.radix()).ok().map(Value::from))
}

fn float(digits: &DeFloat<'_>) -> Option<Value> {
    digits.as_str().parse().ok().and_then(Number::from_f64).map(Value::Number)
}
