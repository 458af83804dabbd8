//! Parses the format with one name per line.

use cluster_sdk::serde_json::Value;

use super::{Mapping, ParseError, ParsedNodes, item};

/// Parses one name per line, skipping blank lines and comments. A `#` at the start of a word begins a comment.
pub(super) fn parse(text: &str, mapping: &Mapping) -> Result<ParsedNodes, ParseError> {
    let mut found = ParsedNodes::default();
    for (index, line) in text.lines().enumerate() {
        let name = without_comment(line);
        if name.is_empty() {
            continue;
        }
        let item = Value::from(name);
        found.note_fields(&item, mapping);
        let line = index.saturating_add(1);
        match item::parse(&item, mapping) {
            Ok(node) => found.nodes.push(node),
            Err((_, error)) if error.is_invalid_name() => found.skip(format_args!("line {line}"), &error),
            Err((_, error)) => return Err(ParseError::Line { line, error }),
        }
    }
    Ok(found)
}

fn without_comment(line: &str) -> &str {
    let mut after_space = true;
    let comment = line.char_indices().find(|(_, c)| {
        let begins = *c == '#' && after_space;
        after_space = c.is_whitespace();
        begins
    });
    let name = comment.and_then(|(start, _)| line.get(..start)).unwrap_or(line);
    name.trim()
}
