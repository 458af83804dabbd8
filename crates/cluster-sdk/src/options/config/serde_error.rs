//! Takes serde's errors apart, and rewords them for users.

use serde_path_to_error::{Path, Segment};

use super::path::Step;

/// How many characters of a value a message shows.
const FOUND_CHARS_MAX: usize = 60;

/// Returns where an error happened, as far as serde knows.
pub(super) fn steps_of_error(path: &Path) -> Vec<Step> {
    path.iter().map_while(step).collect()
}

fn step(segment: &Segment) -> Option<Step> {
    match segment {
        Segment::Seq { index } => Some(Step::Index(*index)),
        Segment::Map { key } | Segment::Enum { variant: key } => Some(Step::Key(key.clone())),
        Segment::Unknown => None,
    }
}

/// Returns the words between backticks.
pub(super) fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Converts `invalid type: string "x", expected u16` to `expected a whole number from 0 to 65535, found a string`.
pub(super) fn in_words(text: &str) -> String {
    let Some((what, expected)) = text.rsplit_once(", expected ") else {
        return text.to_owned();
    };
    let Some(found) = ["invalid type: ", "invalid value: "].iter().find_map(|start| what.strip_prefix(start))
    else {
        // Serde reads a list as the fields of a table, and reports a wrong length.
        let is_table = expected.starts_with("struct ") && what.starts_with("invalid length ");
        return if is_table { "expected a table, found a list".to_owned() } else { text.to_owned() };
    };
    let expected = expected_in_words(expected);
    if what.starts_with("invalid value: ") {
        return format!("expected {expected}, found {}", shown_value(found));
    }

    // The string may have come from a variable, which can't be written without quotes.
    let hint =
        if is_quoted_needlessly(found, &expected) { ": write the value itself, without quotes" } else { "" };
    format!("expected {expected}, found {}{hint}", type_in_words(found))
}

/// Names only the type of a value that has the wrong one. It may be a secret that lacks its quotes, or a header or a
/// command line that contains one.
fn type_in_words(found: &str) -> &'static str {
    match found.split(' ').next().unwrap_or_default() {
        "string" | "character" => "a string",
        "integer" => "a whole number",
        "floating" => "a decimal number",
        "boolean" => "a boolean",
        "map" => "a table",
        "sequence" => "a list",
        "null" | "unit" | "Option" => "nothing",
        _ => "another type",
    }
}

/// Returns a value that has the right type, but is out of range.
fn shown_value(found: &str) -> String {
    let value = found.split_once('`').and_then(|(_, rest)| rest.strip_suffix('`')).unwrap_or(found);
    match value.char_indices().nth(FOUND_CHARS_MAX) {
        Some((end, _)) => format!("{}…", value.get(..end).unwrap_or_default()),
        None => value.to_owned(),
    }
}

fn expected_in_words(expected: &str) -> String {
    let (lowest, number) = match expected.strip_prefix("a nonzero ") {
        Some(number) => (1_u8, number),
        None => (0, expected),
    };
    let up_to = |highest: u64| format!("a whole number from {lowest} to {highest}");
    let words = match number {
        "u8" => return up_to(u8::MAX.into()),
        "u16" => return up_to(u16::MAX.into()),
        "u32" => return up_to(u32::MAX.into()),
        "u64" | "u128" | "usize" => return format!("a whole number from {lowest}"),
        "i8" | "i16" | "i32" | "i64" | "i128" | "isize" => "a whole number",
        "f32" | "f64" => "a number",
        "a boolean" => "true or false",
        "a sequence" => "a list",
        "a map" => "a table",
        "string or map" => "a string or a table",
        _ if expected.starts_with("struct ") => "a table",
        _ => expected,
    };
    words.to_owned()
}

fn is_quoted_needlessly(found: &str, expected: &str) -> bool {
    let Some(text) = found.strip_prefix("string \"").and_then(|text| text.strip_suffix('"')) else {
        return false;
    };
    match expected {
        "true or false" => matches!(text, "true" | "false"),
        "a number" => text.parse::<f64>().is_ok(),
        _ => expected.starts_with("a whole number") && text.parse::<i64>().is_ok(),
    }
}
