//! Paths to values in a config.

use serde_json::Value;

/// One step in the path to a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// Returns the path of a key in the table at `parent`. Keys are quoted as in TOML.
///
/// In a table named `headers`, a key that is no header's name is left out. It's often a whole line, with a token.
///
/// # Examples
///
/// ```
/// use cluster_sdk::config::key_path;
///
/// assert_eq!(key_path("topologies", "office"), "topologies.office");
/// assert_eq!(key_path("", "hosts"), "hosts");
/// assert_eq!(key_path("headers", "x.y"), r#"headers."x.y""#);
/// assert_eq!(key_path("headers", "Authorization: Bearer hunter2"), "headers");
/// ```
#[must_use]
pub fn key_path(parent: &str, key: &str) -> String {
    let is_in_name = |b: u8| b.is_ascii_graphic() && !br#""(),/:;<=>?@[\]{}"#.contains(&b);
    if parent.rsplit('.').next() == Some("headers") && !key.bytes().all(is_in_name) {
        return parent.to_owned();
    }

    let bare = !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'));
    let dot = if parent.is_empty() { "" } else { "." };
    if bare { format!("{parent}{dot}{key}") } else { format!("{parent}{dot}{key:?}") }
}

/// Returns the path as text: `hosts[1].name`.
pub(super) fn render(place: &[Step]) -> String {
    place.iter().fold(String::new(), |path, step| match step {
        Step::Key(key) => key_path(&path, key),
        Step::Index(index) => format!("{path}[{index}]"),
    })
}

/// Converts the path of a key that serde has skipped.
pub(super) fn steps_of_ignored(path: &serde_ignored::Path<'_>) -> Vec<Step> {
    use serde_ignored::Path;

    let (parent, step) = match path {
        Path::Root => return Vec::new(),
        Path::Seq { parent, index } => (parent, Some(Step::Index(*index))),
        Path::Map { parent, key } => (parent, Some(Step::Key(key.clone()))),
        Path::Some { parent } | Path::NewtypeStruct { parent } | Path::NewtypeVariant { parent } => {
            (parent, None)
        }
    };
    let mut steps = steps_of_ignored(parent);
    steps.extend(step);
    steps
}

/// Follows serde's path as far as it exists in the config. Returns that place and its value.
pub(super) fn locate<'a>(mut value: &'a Value, steps: &[Step]) -> (Vec<Step>, &'a Value) {
    let mut place = Vec::new();
    for step in steps {
        // An enum is written as `{ variant = { … } }`, but serde doesn't always put the variant in the path.
        if child(value, step).is_none()
            && let Some(table) = value.as_object().filter(|table| table.len() == 1)
            && let Some((variant, inner)) = table.iter().find(|(_, inner)| child(inner, step).is_some())
        {
            place.push(Step::Key(variant.clone()));
            value = inner;
        }

        let Some(next) = child(value, step) else { break };
        place.push(step.clone());
        value = next;
    }
    (place, value)
}

fn child<'a>(value: &'a Value, step: &Step) -> Option<&'a Value> {
    match step {
        Step::Key(key) => value.get(key),
        Step::Index(index) => value.get(index),
    }
}
