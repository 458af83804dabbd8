//! Suggestions for misspelled words.

/// How many possible words a message lists.
const POSSIBLE_SHOWN_MAX: usize = 40;

/// Returns `did you mean …? possible: …` for an unknown word.
#[must_use]
pub fn suggestion(word: &str, possible: &[&str]) -> String {
    let meant = nearest(word, possible.iter().copied());
    let meant = meant.map(|key| format!("did you mean `{key}`? ")).unwrap_or_default();
    let shown: Vec<&str> = possible.iter().copied().take(POSSIBLE_SHOWN_MAX).collect();
    let more = if possible.len() > shown.len() { ", …" } else { "" };
    format!("{meant}possible: `{}`{more}", shown.join("`, `"))
}

/// Returns the closest match for `word` among `possible`, if any is close enough.
///
/// # Examples
///
/// ```
/// use cluster_sdk::config::nearest;
///
/// assert_eq!(nearest("prot", ["hosts", "port"]), Some("port"));
/// assert_eq!(nearest("Poll-Interval", ["poll_interval"]), Some("poll_interval"));
/// assert_eq!(nearest("colour", ["hosts", "port"]), None);
/// ```
pub fn nearest<'a>(word: &str, possible: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let plain = |text: &str| text.to_lowercase().replace('-', "_");
    let meant = plain(word);
    possible
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(&meant, &plain(candidate)), candidate))
        .filter(|(likeness, _)| *likeness > 0.8)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, candidate)| candidate)
}
