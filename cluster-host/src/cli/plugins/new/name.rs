//! Checks the name of a new strategy or connector.

use std::{fmt, str::FromStr};

/// Maximum length of a name.
const NAME_CHARS_MAX: usize = 48;
/// Prefixes of the crate name, which the command adds.
const PREFIXES: [&str; 4] = ["strategy-", "strategy_", "connector-", "connector_"];
/// Value of `connect` for a topology without a connector.
const NONE: &str = "none";

/// Name of a strategy or a connector. The names of the crate and of the Rust type are derived from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PluginName(String);

/// The string is not a valid [`PluginName`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum PluginNameError {
    #[error("the name is empty")]
    Empty,
    #[error("the name has {0} characters; the maximum is {NAME_CHARS_MAX}")]
    TooLong(usize),
    #[error("the name contains {found:?}; use lower case letters, digits, '-' and '_', such as {like:?}")]
    Character { found: char, like: String },
    #[error("the name begins with {0:?}; it must begin with a letter")]
    Begins(char),
    #[error("the name ends with {0:?}; it must end with a letter or a digit")]
    Ends(char),
    #[error("the prefix {prefix} is added automatically; write {rest:?}")]
    Prefixed { prefix: &'static str, rest: String },
    #[error("{NONE:?} is reserved for topologies without a connector; choose another name")]
    Reserved,
}

impl PluginName {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the name of the Rust type: `MyCloud` for `my-cloud`.
    pub(super) fn type_name(&self) -> String {
        self.0
            .split(['-', '_'])
            .flat_map(|word| {
                let (first, rest) = word.split_at(word.len().min(1));
                [first.to_ascii_uppercase(), rest.to_owned()]
            })
            .collect()
    }
}

impl fmt::Display for PluginName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for PluginName {
    type Err = PluginNameError;

    fn from_str(text: &str) -> Result<Self, PluginNameError> {
        let (Some(first), Some(last)) = (text.chars().next(), text.chars().next_back()) else {
            return Err(PluginNameError::Empty);
        };
        let count = text.chars().count();
        if count > NAME_CHARS_MAX {
            return Err(PluginNameError::TooLong(count));
        }
        let is_possible = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_');
        if let Some(found) = text.chars().find(|c| !is_possible(*c)) {
            return Err(PluginNameError::Character { found, like: like(text) });
        }
        if !first.is_ascii_lowercase() {
            return Err(PluginNameError::Begins(first));
        }
        if matches!(last, '-' | '_') {
            return Err(PluginNameError::Ends(last));
        }
        for prefix in PREFIXES {
            if let Some(rest) = text.strip_prefix(prefix) {
                return Err(PluginNameError::Prefixed { prefix, rest: rest.to_owned() });
            }
        }
        if text == NONE {
            return Err(PluginNameError::Reserved);
        }
        Ok(Self(text.to_owned()))
    }
}

/// Returns a similar valid name, or an example.
fn like(text: &str) -> String {
    let text = text.to_lowercase().replace(|c: char| !c.is_ascii_lowercase() && !c.is_ascii_digit(), "-");
    let text = text.trim_matches(|c: char| !c.is_ascii_lowercase() && !c.is_ascii_digit());
    if text.starts_with(|c: char| c.is_ascii_lowercase()) { text.to_owned() } else { "my-cloud".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_the_type_name() {
        for (name, type_name) in [
            ("ec2", "Ec2"),
            ("my-cloud", "MyCloud"),
            ("local_epmd", "LocalEpmd"),
            ("a", "A"),
            ("a--b_9", "AB9"),
        ] {
            assert_eq!(name.parse::<PluginName>().unwrap().type_name(), type_name);
        }
    }

    #[test]
    fn invalid_names_are_rejected_with_a_valid_example() {
        let character = |found: char, like: &str| {
            format!(
                "the name contains {found:?}; use lower case letters, digits, '-' and '_', such as {like:?}"
            )
        };
        for (text, reason) in [
            ("", "the name is empty"),
            ("EC2", character('E', "ec2").as_str()),
            ("my cloud", character(' ', "my-cloud").as_str()),
            ("../x", character('.', "x").as_str()),
            ("é", character('é', "my-cloud").as_str()),
            ("2ec", "the name begins with '2'; it must begin with a letter"),
            ("-x", "the name begins with '-'; it must begin with a letter"),
            ("x-", "the name ends with '-'; it must end with a letter or a digit"),
            ("strategy-ec2", "the prefix strategy- is added automatically; write \"ec2\""),
            ("none", "\"none\" is reserved for topologies without a connector; choose another name"),
        ] {
            assert_eq!(text.parse::<PluginName>().unwrap_err().to_string(), reason);
        }
        assert_eq!("x".repeat(49).parse::<PluginName>(), Err(PluginNameError::TooLong(49)));
    }
}
