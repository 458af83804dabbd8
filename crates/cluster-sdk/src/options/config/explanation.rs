//! Turns serde's errors into ones that a user can act on, with the help of the config and its schema.

use cluster_types::{ConfigError, nearest, suggestion};
use serde_json::Value;

use super::{
    path::{Step, locate, render},
    schema::Subschemas,
    serde_error::{in_words, quoted},
};

/// A config that failed to parse, and the JSON schema of its type.
pub(super) struct InvalidConfig {
    pub(super) value: Value,
    pub(super) schema: Value,
}

impl InvalidConfig {
    /// Explains the error that serde raised at `steps`.
    ///
    /// The error is recognized by its text, because serde provides nothing else. Unfamiliar texts pass through.
    pub(super) fn explain(&self, text: &str, mut steps: Vec<Step>) -> ConfigError {
        let (place, value) = locate(&self.value, &steps);
        let path = render(&place);

        // Serde quotes the offending key or word first, and then the ones that it would have accepted.
        let mut words = quoted(text);
        let found = words.next().unwrap_or_default();
        let possible: Vec<_> = words.collect();

        if text.starts_with("unknown field `") {
            // In a flattened table, the path stops short of the key.
            let key = Step::Key(found.to_owned());
            if steps.last() != Some(&key) {
                steps.push(key);
            }
            self.unknown_key(&steps, &possible)
        } else if text.starts_with("missing field `") {
            self.missing_key(place, value, found)
        } else if text.starts_with("unknown variant `") {
            ConfigError::new(path, format!("`{found}` is not possible here"))
                .with_help(suggestion(found, &possible))
        } else if text.starts_with("data did not match any variant of untagged enum") {
            match Subschemas::at(&self.schema, &place).forms().as_slice() {
                [] => ConfigError::new(path, "this value is not possible"),
                forms => ConfigError::new(path, format!("expected {}", forms.join(" or "))),
            }
        } else {
            ConfigError::new(path, in_words(text))
        }
    }

    /// Reports the last step as an unknown key. `fallback` has the allowed keys if the schema lists none.
    pub(super) fn unknown_key(&self, steps: &[Step], fallback: &[&str]) -> ConfigError {
        let (mut place, _) = locate(&self.value, steps);
        let mut error = ConfigError::new(render(&place), "unknown key");
        let Some(Step::Key(key)) = steps.last() else { return error };

        if place.last() == steps.last() {
            place.pop();
        } else {
            // Serde loses track of the path inside a flattened table, so the message has to name the key.
            error.message = format!("unknown key `{key}`");
        }

        let keys = Subschemas::at(&self.schema, &place).keys();
        let possible = if keys.is_empty() { fallback } else { &keys };
        if possible.is_empty() {
            return error.with_help("none are possible here");
        }
        error.with_help(suggestion(key, possible))
    }

    /// Reports a required key that the table at `place` lacks, or the typo that is to blame for it.
    fn missing_key(&self, mut place: Vec<Step>, table: &Value, key: &str) -> ConfigError {
        let known = Subschemas::at(&self.schema, &place).keys();
        let mut written = table.as_object().into_iter().flat_map(|table| table.keys());
        if let Some(typo) = written.find(|written| nearest(written, known.iter().copied()) == Some(key)) {
            place.push(Step::Key(typo.clone()));
            return self.unknown_key(&place, &[]);
        }

        place.push(Step::Key(key.to_owned()));
        let purpose = Subschemas::at(&self.schema, &place).description().map(|text| format!(" ({text})"));
        ConfigError::new(
            render(&place),
            format!("missing: this key is required{}", purpose.unwrap_or_default()),
        )
    }
}
