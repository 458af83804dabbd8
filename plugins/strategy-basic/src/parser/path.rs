//! JSONPath queries ([RFC 9535](https://www.rfc-editor.org/rfc/rfc9535)) on a parsed value.

use std::{cmp::Ordering, str::FromStr};

use cluster_sdk::{Reason, serde_json::Value};
use jsonpath_rust::{
    parser::{
        model::{JpQuery, Segment, Selector},
        parse_json_path,
    },
    query::js_path_process,
};

/// The maximum length of a query. It's enough for a filter with a hundred tags.
const PATH_BYTES_MAX: usize = 4096;
/// The field that stands for the whole item, if the item is a string or a line.
const ITEM: &str = "value";

/// JSONPath within an item, such as `Node.Address` or `$['private-ip']`. The leading `$.` is optional. Fields are
/// compared by their text.
///
/// A query returns nothing for both an empty list and a missing key. Two of its prefixes tell these cases apart.
#[derive(Debug, Clone)]
pub struct Field {
    text: String,
    query: JpQuery,
    /// The leading names and indexes: `$.a` for `$.a[*].b`.
    list: JpQuery,
    /// The query without its trailing names and indexes: `$.a[*]` for `$.a[*].b`.
    items: JpQuery,
}

impl Field {
    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    pub(super) fn segments(&self) -> &[Segment] {
        &self.query.segments
    }

    /// Returns the first value that is neither null nor an empty string.
    pub(super) fn first<'a>(&self, item: &'a Value) -> Option<&'a Value> {
        self.values(item).into_iter().find(|value| !value.is_null() && value.as_str() != Some(""))
    }

    /// Returns the selected values.
    pub(super) fn values<'a>(&self, root: &'a Value) -> Vec<&'a Value> {
        if root.is_string() && self.text == ITEM { vec![root] } else { evaluate(&self.query, root) }
    }

    /// Returns the selected values, or `None` if the list is missing or one of its items has no value.
    pub(super) fn required_values<'a>(&self, root: &'a Value) -> Option<Vec<&'a Value>> {
        let values = self.values(root);
        let is_complete = if self.is_singular() {
            !values.is_empty()
        } else {
            // Servers written in Go return null for an empty list.
            let is_list = matches!(self.list(root)?, Value::Array(_) | Value::Object(_) | Value::Null);
            is_list && values.len() == evaluate(&self.items, root).len()
        };
        is_complete.then_some(values)
    }

    /// Returns the value to which the first wildcard or filter applies.
    fn list<'a>(&self, root: &'a Value) -> Option<&'a Value> {
        evaluate(&self.list, root).pop()
    }

    /// Whether the path consists only of names and indexes, so that it matches at most one value.
    pub(super) fn is_singular(&self) -> bool {
        self.items.segments.is_empty()
    }
}

impl FromStr for Field {
    type Err = Reason;

    fn from_str(text: &str) -> Result<Self, Reason> {
        if text.len() > PATH_BYTES_MAX {
            return Err(
                format!("the JSONPath has more than {PATH_BYTES_MAX} bytes; write a shorter filter").into()
            );
        }
        // Without a root, `.a` is invalid. With `$.`, it would search all descendants.
        let root = if text.starts_with(['$', '.']) { "" } else { "$." };
        // The parser's error spans several lines and names its grammar rules, so it's no use to an operator.
        let Ok(query) = parse_json_path(&format!("{root}{text}")) else {
            return Err(Reason::new(format!(
                "{text:?} is not a valid JSONPath; write for example \"Node.Address\", \"ips[0]\", \
                 \"$['private-ip']\" or \"$.servers[?@.role == 'web']\""
            )));
        };
        let list = query.segments.iter().take_while(|segment| is_singular(segment)).cloned().collect();
        let mut items = query.clone();
        while items.segments.last().is_some_and(is_singular) {
            items.segments.pop();
        }
        Ok(Self { text: text.to_owned(), query, list: JpQuery::new(list), items })
    }
}

cluster_sdk::string_option!(Field, "minLength": 1);

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Field {}

impl PartialOrd for Field {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Field {
    fn cmp(&self, other: &Self) -> Ordering {
        self.text.cmp(&other.text)
    }
}

/// Whether a segment selects at most one value (RFC 9535, section 2.3.5.1).
fn is_singular(segment: &Segment) -> bool {
    matches!(segment, Segment::Selector(Selector::Name(_) | Selector::Index(_)))
}

pub(super) fn evaluate<'a>(query: &JpQuery, root: &'a Value) -> Vec<&'a Value> {
    // Evaluating a valid query can't fail (RFC 9535, section 2.1).
    js_path_process(query, root).unwrap_or_default().into_iter().map(|found| found.val).collect()
}
