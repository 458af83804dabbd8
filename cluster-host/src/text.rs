//! Phrases for messages.

use std::fmt::Display;

use cluster_core::Reason;

/// Returns a reason followed by its fix, if it has one.
pub(crate) fn with_help(reason: &Reason) -> String {
    format!("{reason}{}", prefixed("; ", reason.help()))
}

/// Formats a count with its noun: `1 member`, `2 members`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    match (number, noun) {
        (1, _) => format!("1 {noun}"),
        (_, "topology") => format!("{number} topologies"),
        _ => format!("{number} {noun}s"),
    }
}

/// Lists all items, with `separator` between them.
pub(crate) fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(separator)
}

/// Formats an optional part of a message, such as `: REASON`. Without a value, the prefix is left out too.
pub(crate) fn prefixed(prefix: &str, value: Option<impl Display>) -> String {
    value.map(|value| format!("{prefix}{value}")).unwrap_or_default()
}

/// Lists the first few names: `a, b, c, d and 2 more`.
pub(crate) fn few(names: impl IntoIterator<Item: Display>) -> String {
    const SHOWN_MAX: usize = 4;

    let mut names = names.into_iter();
    let shown = joined(names.by_ref().take(SHOWN_MAX), ", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
