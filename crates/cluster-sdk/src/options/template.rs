//! Templates for node names, such as `"{basename}@{ip}"`.

#[cfg(test)]
mod tests;
mod values;

use std::{borrow::Cow, fmt, marker::PhantomData, str::FromStr};

use cluster_types::{NameError, NodeName};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

pub use self::values::TemplateValues;
use super::config;

/// Stands in for the key of a prefixed placeholder in messages, as in `{tag.NAME}`.
const KEY_SHOWN: &str = "NAME";

/// Template for the names of nodes in a config, such as `"{basename}@{ip}"` or `"{tag.Name}@{ip}"`. Use
/// `"{name}"` if the source provides complete names. The text cannot contain braces.
///
/// `P` defines the allowed placeholders. Others are errors of the config.
///
/// ```
/// use cluster_sdk::{NameTemplate, Placeholders, config, schemars, serde};
///
/// struct Machine;
/// impl Placeholders for Machine {
///     const POSSIBLE: &'static [&'static str] = &["id", "ip", "tag."];
/// }
///
/// #[derive(Debug, serde::Deserialize, schemars::JsonSchema)]
/// #[serde(crate = "cluster_sdk::serde")]
/// #[schemars(crate = "cluster_sdk::schemars")]
/// struct Config {
///     /// How nodes are named
///     #[serde(default = "default_name")]
///     name: NameTemplate<Machine>,
/// }
/// fn default_name() -> NameTemplate<Machine> {
///     NameTemplate::from_static("app@{ip}")
/// }
///
/// let config: Config = config::parse(serde_json::json!({ "name": "{tag.role}@{ip}" })).unwrap();
/// let name = config.name.name(&[("ip", "10.0.0.7"), ("tag.role", "web")])?;
/// assert_eq!(name.as_str(), "web@10.0.0.7");
///
/// let unnamed = config.name.name(&[("ip", "10.0.0.8")]).unwrap_err();
/// assert_eq!(unnamed.to_string(), "no value for `tag.role`, which the name \"{tag.role}@{ip}\" requires");
///
/// let wrong = config::parse::<Config>(serde_json::json!({ "name": "app@{pi}" })).unwrap_err();
/// assert_eq!(
///     wrong[0].to_string(),
///     "name: \"app@{pi}\" has an unknown placeholder `{pi}`; did you mean `{ip}`? \
///      possible: `{id}`, `{ip}`, `{tag.NAME}`"
/// );
/// # Ok::<(), cluster_sdk::UnnamedError>(())
/// ```
pub struct NameTemplate<P = AnyPlaceholder> {
    text: String,
    parts: Vec<Part>,
    possible: PhantomData<fn() -> P>,
}

/// Defines which placeholders a [`NameTemplate`] allows. You can implement it on any type, such as your strategy.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{NameTemplate, Placeholders};
///
/// struct Machine;
/// impl Placeholders for Machine {
///     const POSSIBLE: &'static [&'static str] = &["ip", "tag."];
/// }
///
/// let template: NameTemplate<Machine> = "{tag.app.kubernetes.io/name}@{ip}".parse()?;
/// assert_eq!(template.placeholders().collect::<Vec<_>>(), ["tag.app.kubernetes.io/name", "ip"]);
/// assert!("app@{port}".parse::<NameTemplate<Machine>>().is_err());
/// # Ok::<(), cluster_sdk::NameTemplateError>(())
/// ```
pub trait Placeholders {
    /// The placeholder names, without braces. A name that ends in a dot is a prefix, so `tag.` allows `{tag.Name}`. An
    /// empty list allows any name.
    const POSSIBLE: &'static [&'static str];
}

/// Allows any placeholder, for sources whose keys aren't known in advance.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{AnyPlaceholder, NameTemplate};
///
/// let template: NameTemplate<AnyPlaceholder> = "{Node}@{Service.Address}".parse()?;
/// let node = serde_json::json!({ "Node": "app", "Service": { "Address": "10.0.0.7" } });
/// assert_eq!(template.name(&node)?.as_str(), "app@10.0.0.7");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnyPlaceholder {}

/// The error returned when a template is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NameTemplateError {
    /// A brace is not closed, or a placeholder is empty.
    #[error("{0:?} has an unmatched brace; write a placeholder as {{ip}}")]
    Braces(String),
    /// There is no placeholder.
    #[error("{0:?} has no placeholder, so all nodes would have one name{1}")]
    Constant(String, Suggestion),
    /// The placeholder does not exist.
    #[error("{template:?} has an unknown placeholder `{{{placeholder}}}`{suggestion}")]
    Unknown {
        /// The template's text.
        template: String,
        /// The placeholder's name.
        placeholder: String,
        /// The placeholders that are allowed.
        suggestion: Suggestion,
    },
    /// The text before or after the `@` is missing.
    #[error("{0:?} has no @: nodes are named NAME@HOST, as in \"app@{{ip}}\"")]
    NoHost(String),
    /// The result would not be a valid name.
    #[error("{template:?} does not produce valid node names: {error}")]
    Name {
        /// The template's text.
        template: String,
        /// Why the name is invalid, with `x` substituted for each value.
        error: NameError,
    },
}

/// The closest matching placeholder and a list of all allowed ones, to append to a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suggestion(String);

/// The error returned when a template can't produce a valid name for a node.
///
/// Leave the node out of the report, and call [`Context::degraded`](crate::Context::degraded) or
/// [`Context::healthy_with_note`](crate::Context::healthy_with_note).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UnnamedError {
    /// The value is missing or empty.
    #[error("no value for `{placeholder}`, which the name {template:?} requires")]
    Missing {
        /// The template's text.
        template: String,
        /// The placeholder's name, without braces.
        placeholder: String,
    },
    /// The result is not a valid name.
    #[error(transparent)]
    Name(#[from] NameError),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Placeholder(String),
}

impl<P: Placeholders> NameTemplate<P> {
    /// Creates a template from a constant, for use as a default.
    ///
    /// # Panics
    /// Panics if the template is invalid. To test yours, parse a config that omits the option.
    #[must_use]
    #[track_caller]
    #[expect(clippy::panic, reason = "an invalid template in the program is a bug")]
    pub fn from_static(text: &'static str) -> Self {
        text.parse().unwrap_or_else(|error| panic!("bug: {error}"))
    }
}

impl<P> NameTemplate<P> {
    /// Builds a node's name from `values`, which can be a `[(&str, &str)]`, a map or a JSON object.
    ///
    /// # Errors
    /// Returns an [`UnnamedError`] if a value is missing or empty, or the result isn't a valid name.
    pub fn name(&self, values: &(impl TemplateValues + ?Sized)) -> Result<NodeName, UnnamedError> {
        let mut name = String::new();
        for part in &self.parts {
            match part {
                Part::Text(text) => name.push_str(text),
                Part::Placeholder(placeholder) => {
                    let value = values.value(placeholder).filter(|value| !value.is_empty());
                    name.push_str(&value.ok_or_else(|| UnnamedError::Missing {
                        template: self.text.clone(),
                        placeholder: placeholder.clone(),
                    })?);
                }
            }
        }
        Ok(NodeName::try_new(&name)?)
    }

    /// Returns the template's text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the placeholder names, in order.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Placeholder(name) => Some(name.as_str()),
            Part::Text(_) => None,
        })
    }
}

impl<P: Placeholders> FromStr for NameTemplate<P> {
    type Err = NameTemplateError;

    fn from_str(text: &str) -> Result<Self, NameTemplateError> {
        let parts = split(text).ok_or_else(|| NameTemplateError::Braces(text.to_owned()))?;
        let template = Self { text: text.to_owned(), parts, possible: PhantomData };
        if template.placeholders().next().is_none() {
            return Err(NameTemplateError::Constant(text.to_owned(), Suggestion::of(P::POSSIBLE, "")));
        }
        if let Some(unknown) = template.placeholders().find(|name| !is_possible(P::POSSIBLE, name)) {
            let (placeholder, suggestion) = (unknown.to_owned(), Suggestion::of(P::POSSIBLE, unknown));
            return Err(NameTemplateError::Unknown { template: text.to_owned(), placeholder, suggestion });
        }
        // A single placeholder may be a complete name.
        if let [Part::Placeholder(_)] = template.parts.as_slice() {
            return Ok(template);
        }
        let sample: String =
            template.parts.iter().map(|part| if let Part::Text(text) = part { text } else { "x" }).collect();
        if !sample.contains('@') {
            return Err(NameTemplateError::NoHost(text.to_owned()));
        }
        match NodeName::check(&sample) {
            Ok(()) => Ok(template),
            Err(error) => Err(NameTemplateError::Name { template: text.to_owned(), error }),
        }
    }
}

impl<P> Clone for NameTemplate<P> {
    fn clone(&self) -> Self {
        Self { text: self.text.clone(), parts: self.parts.clone(), possible: PhantomData }
    }
}

impl<P> PartialEq for NameTemplate<P> {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl<P> Eq for NameTemplate<P> {}

impl<P> fmt::Debug for NameTemplate<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

impl<P> fmt::Display for NameTemplate<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl<P> Serialize for NameTemplate<P> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de, P: Placeholders> Deserialize<'de> for NameTemplate<P> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

impl<P: Placeholders> JsonSchema for NameTemplate<P> {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "NameTemplate".into()
    }
    /// The title is shown as the type. The example is a valid value.
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let placeholders: Vec<String> = P::POSSIBLE.iter().map(|name| shown(name, KEY_SHOWN)).collect();
        let separator = if placeholders.is_empty() { "" } else { " of " };
        let first = placeholders.first().map_or("{ip}", String::as_str);
        json_schema!({
            "type": "string",
            "title": format!("template{separator}{}", placeholders.join(" ")),
            "pattern": r"\{[^{}]+\}",
            "examples": [format!("app@{first}")],
        })
    }
}

impl Placeholders for AnyPlaceholder {
    const POSSIBLE: &'static [&'static str] = &[];
}

impl Suggestion {
    fn of(possible: &[&str], unknown: &str) -> Self {
        if possible.is_empty() {
            return Self(String::new());
        }
        // Give prefixed placeholders the same key as the unknown one before comparing them.
        let key =
            unknown.split_once('.').map(|(_, key)| key).filter(|key| !key.is_empty()).unwrap_or(KEY_SHOWN);
        let like: Vec<String> = possible.iter().map(|name| shown(name, key)).collect();
        let nearest = config::nearest(&shown(unknown, key), like.iter().map(String::as_str));
        let nearest = nearest.map(|name| format!(" did you mean `{name}`?")).unwrap_or_default();
        let possible: Vec<String> = possible.iter().map(|name| shown(name, KEY_SHOWN)).collect();
        Self(format!(";{nearest} possible: `{}`", possible.join("`, `")))
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Splits a template into literal text and placeholders. Returns `None` if the braces don't match.
fn split(text: &str) -> Option<Vec<Part>> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        let (placeholder, after) = after.split_once('}')?;
        if before.contains('}') || placeholder.is_empty() || placeholder.contains('{') {
            return None;
        }
        if !before.is_empty() {
            parts.push(Part::Text(before.to_owned()));
        }
        parts.push(Part::Placeholder(placeholder.to_owned()));
        rest = after;
    }
    if rest.contains('}') {
        return None;
    }
    if !rest.is_empty() {
        parts.push(Part::Text(rest.to_owned()));
    }
    Some(parts)
}

fn is_possible(possible: &[&str], name: &str) -> bool {
    let fits = |possible: &str| {
        if possible.ends_with('.') {
            name.strip_prefix(possible).is_some_and(|key| !key.is_empty())
        } else {
            name == possible
        }
    };
    possible.is_empty() || possible.iter().copied().any(fits)
}

/// Formats a placeholder, appending `key` if it is a prefix.
fn shown(name: &str, key: &str) -> String {
    if name.ends_with('.') { format!("{{{name}{key}}}") } else { format!("{{{name}}}") }
}
