//! Phrases for messages.

use std::fmt::Display;

/// Formats a count with its noun: `1 member`, `2 members`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Lists the first few names: `a, b, c, d and 2 more`.
pub(crate) fn few(names: impl IntoIterator<Item: Display>) -> String {
    const SHOWN_MAX: usize = 4;

    let mut names = names.into_iter();
    let shown = Vec::from_iter(names.by_ref().take(SHOWN_MAX).map(|name| name.to_string())).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
