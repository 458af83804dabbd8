//! Paths of values in a config.

/// Step in the path of a value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Key(String),
    Index(usize),
}

/// Step in a path of serde.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Hint {
    Step(Step),
    /// Variant of an enum. It is a key only if the enum is written as a table.
    Variant(Option<String>),
}

/// Returns the path of a key in the table at `parent`. Keys are quoted as in TOML.
///
/// # Examples
///
/// ```
/// use cluster_sdk::config::key_path;
///
/// assert_eq!(key_path("topologies", "office"), "topologies.office");
/// assert_eq!(key_path("", "hosts"), "hosts");
/// assert_eq!(key_path("headers", "x.y"), r#"headers."x.y""#);
/// ```
#[must_use]
pub fn key_path(parent: &str, key: &str) -> String {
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
