//! The `select` option, which finds a document's items and parses them one at a time.
//!
//! The JSONPath library needs a tree. We therefore follow names, indexes and wildcards through the text ourselves, and
//! give the library the rest of the query with the smallest part of the document that can answer it.
//!
//! An item's tree takes roughly 15 times as much memory as its text, or up to 150 times if it's deeply nested. With `..`,
//! a slice, a union or a filter that contains `$`, the whole list is parsed as if it were one item.

use std::str::FromStr;

use cluster_sdk::Reason;
use jsonpath_rust::parser::model::{JpQuery, Segment, Selector};
use serde_json::Value;

use super::{
    path::{Field, evaluate},
    unparsed::Unparsed,
};

/// JSONPath that selects the items of a document, such as `$.servers[*]`.
#[derive(Debug, Clone)]
pub struct Selection(Field);

impl FromStr for Selection {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        let path: Field = text.parse()?;
        if path.is_singular() {
            return Err(format!(
                "{text:?} selects only one value; to select the items of a list, write \"{text}[*]\""
            )
            .into());
        }
        Ok(Self(path))
    }
}

cluster_sdk::string_option!(Selection, "minLength": 1, "examples": ["$.nodes[*]"]);

impl Selection {
    pub(super) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the value to which the first wildcard or filter applies.
    pub(super) fn list<'a>(&self, document: Unparsed<'a>) -> serde_json::Result<Option<Unparsed<'a>>> {
        Ok(descend(document, self.0.segments())?.map(|(list, _)| list))
    }

    /// Calls `visit` with each selected item.
    pub(super) fn for_each(
        &self,
        document: Unparsed<'_>,
        visit: &mut dyn FnMut(&Value),
    ) -> serde_json::Result<()> {
        if self.has_filter_on_root() {
            self.0.values(&document.parse()?).into_iter().for_each(visit);
            return Ok(());
        }
        select(document, self.0.segments(), visit)
    }

    /// Whether a filter looks beyond its item, as in `$.nodes[?@.term == $.term]`. Outside of quotes, `$` can only
    /// stand for the root (RFC 9535, section 2.2).
    fn has_filter_on_root(&self) -> bool {
        let mut open_quote = None;
        let mut characters = self.as_str().trim_start_matches('$').chars();
        while let Some(character) = characters.next() {
            match (open_quote, character) {
                (None, '$') => return true,
                (None, '\'' | '"') => open_quote = Some(character),
                (Some(_), '\\') => {
                    characters.next();
                }
                (Some(quote), _) if character == quote => open_quote = None,
                _ => {}
            }
        }
        false
    }
}

/// Calls `visit` with everything that the segments select within a value.
fn select(
    value: Unparsed<'_>,
    segments: &[Segment],
    visit: &mut dyn FnMut(&Value),
) -> serde_json::Result<()> {
    let Some((value, segments)) = descend(value, segments)? else { return Ok(()) };

    match segments {
        [] => visit(&value.parse()?),
        [Segment::Selector(Selector::Wildcard), rest @ ..] => {
            for child in value.children()? {
                select(child, rest, visit)?;
            }
        }
        // A filter judges each child on its own, so it gives the same answer for a list of one.
        [Segment::Selector(Selector::Filter(_)), ..] => {
            let query = JpQuery::new(segments.to_vec());
            for child in value.children()? {
                let list_of_one = Value::Array(vec![child.parse()?]);
                evaluate(&query, &list_of_one).into_iter().for_each(&mut *visit);
            }
        }
        // Slices, unions and `..` need the whole value.
        _ => {
            let query = JpQuery::new(segments.to_vec());
            evaluate(&query, &value.parse()?).into_iter().for_each(visit);
        }
    }
    Ok(())
}

/// Follows the leading names and indexes. Returns the value that they lead to, and the remaining segments.
fn descend<'json, 'path>(
    mut value: Unparsed<'json>,
    mut segments: &'path [Segment],
) -> serde_json::Result<Option<(Unparsed<'json>, &'path [Segment])>> {
    while let [segment, rest @ ..] = segments {
        let child = match segment {
            Segment::Selector(Selector::Name(name)) => value.get(name)?,
            Segment::Selector(Selector::Index(index)) => value.element(*index)?,
            _ => break,
        };
        let Some(child) = child else { return Ok(None) };
        value = child;
        segments = rest;
    }
    Ok(Some((value, segments)))
}
