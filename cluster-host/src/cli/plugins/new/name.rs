//! Validates the name of a new strategy or connector.

use anyhow::{Result, bail, ensure};

const NAME_CHARS_MAX: usize = 48;
/// Prefixes that the command adds to the crate's name.
const PREFIXES: [&str; 4] = ["strategy-", "strategy_", "connector-", "connector_"];

/// Returns the Rust type name: `MyCloud` for `my-cloud`.
pub(super) fn type_name(name: &str) -> String {
    let words = name.split(['-', '_']).map(|word| {
        let (first, rest) = word.split_at(word.len().min(1));
        first.to_ascii_uppercase() + rest
    });
    words.collect()
}

/// Accepts a name from which a crate name and a Rust type name can be derived.
pub(super) fn parse(text: &str) -> Result<String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_');
    ensure!(
        text.chars().all(is_allowed)
            && text.starts_with(|c: char| c.is_ascii_lowercase())
            && !text.ends_with(['-', '_']),
        "use lower case letters, digits, '-' and '_', such as \"my-cloud\"; start with a letter, and end with a letter or a digit"
    );
    ensure!(text.len() <= NAME_CHARS_MAX, "the name is longer than {NAME_CHARS_MAX} characters");
    ensure!(text != "none", "\"none\" is reserved for topologies without a connector; choose another name");

    for prefix in PREFIXES {
        if let Some(rest) = text.strip_prefix(prefix) {
            bail!("the prefix {prefix} is added automatically; write {rest:?}");
        }
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_the_type_name() {
        for (name, expected) in [
            ("ec2", "Ec2"),
            ("my-cloud", "MyCloud"),
            ("local_epmd", "LocalEpmd"),
            ("a", "A"),
            ("a--b_9", "AB9"),
        ] {
            assert_eq!(type_name(&parse(name).unwrap()), expected);
        }
    }

    #[test]
    fn invalid_names_are_rejected_with_a_valid_example() {
        for text in ["", "EC2", "my cloud", "../x", "é", "2ec", "-x", "x-"] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains("such as \"my-cloud\""), "{text}: {error}");
        }
        for (text, reason) in [
            ("strategy-ec2", "the prefix strategy- is added automatically; write \"ec2\""),
            ("none", "\"none\" is reserved for topologies without a connector; choose another name"),
            (&"x".repeat(49), "the name is longer than 48 characters"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), reason);
        }
    }
}
