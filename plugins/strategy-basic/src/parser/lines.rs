//! Parses the format with one name per line.

use cluster_sdk::serde_json::Value;

use super::{Mapping, ParseError, ParsedNodes, item};

/// Parses one name per line, skipping blank lines and comments. A `#` at the start of a word begins a comment.
pub(super) fn parse(text: &str, mapping: &Mapping) -> Result<ParsedNodes, ParseError> {
    let mut found = ParsedNodes::default();
    for (line, text) in (1..).zip(text.lines()) {
        let words = text.split_inclusive(char::is_whitespace);
        let before_comment: String = words.take_while(|word| !word.starts_with('#')).collect();
        let name = before_comment.trim();
        if name.is_empty() {
            continue;
        }
        let item = Value::from(name);
        found.note_fields(&item, mapping);
        match item::parse(&item, mapping) {
            Ok(node) => found.nodes.push(node),
            Err((_, error)) if error.is_invalid_name() => found.skip(format_args!("line {line}"), &error),
            Err((_, error)) => return Err(ParseError::Line { line, error }),
        }
    }
    Ok(found)
}
