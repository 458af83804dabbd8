//! Parses typed configs, and returns all errors.
//!
//! Serde stops at the first error. [`parse`] records it, removes or replaces the invalid value, and parses
//! again. The JSON schema of the type provides the allowed keys and their descriptions.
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
//! let errors =
//!     config::parse::<Config>(serde_json::json!({ "prot": 45892, "hosts": ["a", 5] })).unwrap_err();
//! let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
//! assert_eq!(errors, [
//!     "hosts[1]: expected a string, found 5",
//!     "prot: unknown key; did you mean `port`? possible: `hosts`, `port`",
//! ]);
//! ```

mod error;
mod one_or_many;
mod path;
mod recovery;
pub(crate) mod schema;
mod serde_error;
mod suggestion;
#[cfg(test)]
mod tests;

use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::one_or_many::{OneOrMany, one_or_many};
pub use self::{
    error::ConfigError,
    path::key_path,
    recovery::ERRORS_MAX,
    suggestion::{nearest, suggestion},
};
use self::{path::Hint, recovery::Recovery, serde_error::SerdeError};

/// Maximum number of attempts to parse. Each error may need several attempts.
const TRIES_MAX: usize = 16 * ERRORS_MAX;

/// Parses a config, and returns all errors, up to [`ERRORS_MAX`].
///
/// Unknown keys are errors, even if `T` does not have `#[serde(deny_unknown_fields)]`: otherwise, a
/// misspelled option would have no effect. To accept a key without effect, use a field of type
/// [`serde_json::Value`].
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
/// assert_eq!(errors.iter().map(|error| error.path.as_str()).collect::<Vec<_>>(), ["a", "b"]);
/// ```
///
/// # Errors
/// All errors, in the order in which they were found.
pub fn parse<T: DeserializeOwned + JsonSchema>(value: Value) -> Result<T, Vec<ConfigError>> {
    match parse_valid_parts(value) {
        (Some(parsed), errors) if errors.is_empty() => Ok(parsed),
        (_, errors) => Err(errors),
    }
}

/// Parses a config like [`parse`], but returns its valid parts together with the errors. Invalid parts have
/// their defaults, or are missing. Returns `None` if nothing is usable.
///
/// # Examples
///
/// ```
/// use std::collections::BTreeMap;
///
/// use cluster_sdk::config;
///
/// let weights = serde_json::json!({ "a": 1, "b": "2" });
/// let (weights, errors) = config::parse_valid_parts::<BTreeMap<String, u8>>(weights);
/// assert_eq!(weights, Some(BTreeMap::from([("a".to_owned(), 1)])));
/// assert_eq!(errors[0].path, "b");
/// ```
pub fn parse_valid_parts<T: DeserializeOwned + JsonSchema>(value: Value) -> (Option<T>, Vec<ConfigError>) {
    let mut recovery = Recovery::new(value, || SchemaGenerator::default().into_root_schema_for::<T>().into());
    for _ in 0..TRIES_MAX {
        let (parsed, ignored) = attempt::<T>(recovery.value());
        recovery.note_ignored(&ignored);
        match parsed {
            Ok(parsed) => return (Some(parsed), recovery.into_errors()),
            Err(error) if recovery.recover(&error) => {}
            Err(_) => break,
        }
    }
    (None, recovery.into_errors())
}

/// Result of one attempt: the value or the error with its place, and the ignored keys.
fn attempt<T: DeserializeOwned>(value: &Value) -> (Result<T, SerdeError>, Vec<Vec<Hint>>) {
    let mut ignored = Vec::new();
    let mut track = serde_path_to_error::Track::new();
    let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
    let parsed = serde_ignored::deserialize(tracked, |path| {
        let mut hints = Vec::new();
        recovery::hints_of_ignored(&path, &mut hints);
        ignored.push(hints);
    });
    let parsed = parsed.map_err(|err: serde_json::Error| SerdeError::new(&err.to_string(), &track.path()));
    (parsed, ignored)
}
