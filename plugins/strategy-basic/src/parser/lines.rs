//! Parses the format with one name per line.

use cluster_sdk::{serde_json::Value, split_lines};

use super::{Mapping, ParseError, ParsedNodes, item};

/// What begins a comment at the start of a word. People use whichever their own language has.
const COMMENT_MARKS: [&str; 3] = ["#", ";", "//"];

/// Parses one name per line, skipping blank lines and comments.
pub(super) fn parse(text: &str, mapping: &Mapping) -> Result<ParsedNodes, ParseError> {
    let mut found = ParsedNodes::default();
    for (line, text) in (1..).zip(split_lines(text)) {
        let name = without_comment(text).trim();
        if name.is_empty() || !found.wants_entry(mapping.limit) {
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

fn without_comment(line: &str) -> &str {
    let words = line.split_inclusive(char::is_whitespace);
    let before = words.take_while(|word| !COMMENT_MARKS.iter().any(|mark| word.starts_with(mark)));
    line.split_at(before.map(str::len).sum()).0
}
