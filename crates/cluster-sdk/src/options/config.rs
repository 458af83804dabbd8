//! Parses typed configs, with errors that say where the problem is and how to fix it.
//!
//! [`parse`] stops at the first error that serde raises, and uses the type's JSON schema to suggest keys and
//! describe missing ones.
//!
//! ```
//! use cluster_sdk::{config, schemars::JsonSchema, serde::Deserialize};
//!
//! #[derive(Debug, Deserialize, JsonSchema)]
//! #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
//! #[schemars(crate = "cluster_sdk::schemars")]
//! struct Config {
//!     /// UDP port to listen at
//!     port: u16,
//!     hosts: Vec<String>,
//! }
//!
//! let errors = config::parse::<Config>(serde_json::json!({ "prot": 45892, "hosts": [] })).unwrap_err();
//! assert_eq!(errors[0].to_string(), "prot: unknown key; did you mean `port`? possible: `hosts`, `port`");
//!
//! let errors = config::parse::<Config>(serde_json::json!({ "port": 1, "hosts": ["a", 5] })).unwrap_err();
//! assert_eq!(errors[0].to_string(), "hosts[1]: expected a string, found a whole number");
//! ```

mod explanation;
mod one_or_many;
mod path;
pub(crate) mod schema;
mod serde_error;
#[cfg(test)]
mod tests;

use std::cell::LazyCell;

use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::one_or_many::{OneOrMany, one_or_many};
pub use self::path::key_path;
use self::{
    explanation::InvalidConfig,
    path::{Step, render, steps_of_ignored},
    schema::Subschemas,
    serde_error::steps_of_error,
};
pub use cluster_types::{ConfigError, nearest, suggestion};

/// The most errors that [`parse`] returns. Only unknown keys can reach this limit.
pub const ERRORS_MAX: usize = 32;

/// Parses a config.
///
/// Unknown keys are errors even without `#[serde(deny_unknown_fields)]`, because a misspelled option would otherwise be
/// silently ignored. To accept a key and ignore it, declare a field of type [`serde_json::Value`].
///
/// # Examples
///
/// ```
/// use std::collections::BTreeMap;
///
/// use cluster_sdk::config;
///
/// let weights = config::parse::<BTreeMap<String, u8>>(serde_json::json!({ "a": 1, "b": 2 }));
/// assert_eq!(weights.map(|weights| weights["b"]), Ok(2));
/// let errors =
///     config::parse::<BTreeMap<String, u8>>(serde_json::json!({ "a": 256, "b": "2" })).unwrap_err();
/// assert_eq!(errors.iter().map(|error| error.path.as_str()).collect::<Vec<_>>(), ["a"]);
/// ```
///
/// # Errors
/// Returns the unknown keys that serde skipped, followed by the first error that it raised.
pub fn parse<T: DeserializeOwned + JsonSchema>(value: Value) -> Result<T, Vec<ConfigError>> {
    let schema = LazyCell::new(|| Value::from(SchemaGenerator::default().into_root_schema_for::<T>()));
    if let Some(place) =
        list_for_table(&value, &mut Vec::new(), &|place| Subschemas::at(&schema, place).is_only_table())
    {
        return Err(vec![ConfigError::new(render(&place), "expected a table, found a list")]);
    }

    let mut ignored = Vec::new();
    let mut track = serde_path_to_error::Track::new();
    let tracked = serde_path_to_error::Deserializer::new(&value, &mut track);
    let failure = match serde_ignored::deserialize(tracked, |path| ignored.push(steps_of_ignored(&path))) {
        Ok(parsed) if ignored.is_empty() => return Ok(parsed),
        Ok(_) => None,
        Err(error) => Some(error.to_string()),
    };

    let config = InvalidConfig { value, schema: Value::clone(&schema) };
    let mut errors: Vec<_> =
        ignored.iter().take(ERRORS_MAX - 1).map(|steps| config.unknown_key(steps, &[])).collect();

    // A misspelled required key is both skipped and missing, but should be reported once.
    if let Some(error) = failure.map(|text| config.explain(&text, steps_of_error(&track.path())))
        && !errors.contains(&error)
    {
        errors.push(error);
    }
    Err(errors)
}

/// Finds a list where a table belongs. Serde would accept it, and assign its items to the fields by position.
fn list_for_table(
    value: &Value,
    place: &mut Vec<Step>,
    is_table: &dyn Fn(&[Step]) -> bool,
) -> Option<Vec<Step>> {
    let children = match value {
        Value::Array(_) if is_table(place) => return Some(place.clone()),
        Value::Array(items) => Vec::from_iter((0..).map(Step::Index).zip(items)),
        Value::Object(table) => Vec::from_iter(table.keys().cloned().map(Step::Key).zip(table.values())),
        _ => return None,
    };

    for (step, child) in children {
        place.push(step);
        let found = list_for_table(child, place, is_table);
        place.pop();
        if found.is_some() {
            return found;
        }
    }
    None
}
