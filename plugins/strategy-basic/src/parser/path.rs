//! JSONPath queries ([RFC 9535](https://www.rfc-editor.org/rfc/rfc9535)), and the `select` option.

use std::str::FromStr;

use cluster_sdk::serde_json::Value;
use jsonpath_rust::{
    parser::{
        model::{JpQuery, Segment, Selector},
        parse_json_path,
    },
    query::js_path_process,
};

/// The maximum length of a query. It's enough for a filter with a hundred tags.
const PATH_BYTES_MAX: usize = 4096;

/// JSONPath that selects the items of a document, such as `$.servers[*]`.
#[derive(Debug, Clone)]
pub struct Selection(pub(super) JsonPath);

/// Why a JSONPath option is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PathError {
    /// The syntax is invalid.
    #[error(
        "{0:?} is not a valid JSONPath; write for example \"Node.Address\", \"ips[0]\", \
         \"$['private-ip']\" or \"$.servers[?@.role == 'web']\""
    )]
    Syntax(String),
    /// The query is too long.
    #[error("the JSONPath has more than {PATH_BYTES_MAX} bytes; write a shorter filter")]
    TooLong,
    /// A selection consists only of names and indexes, so it matches at most one value.
    #[error("{0:?} selects only one value; to select the items of a list, write \"{0}[*]\"")]
    Singular(String),
}

/// A parsed query. The leading `$.` is optional.
///
/// A query returns nothing for both an empty list and a missing key. Two of its prefixes tell these cases apart.
#[derive(Debug, Clone)]
pub(super) struct JsonPath {
    text: String,
    query: JpQuery,
    /// The leading names and indexes: `$.a` for `$.a[*].b`.
    list: JpQuery,
    /// The query without its trailing names and indexes: `$.a[*]` for `$.a[*].b`.
    items: JpQuery,
}

impl FromStr for Selection {
    type Err = PathError;

    fn from_str(text: &str) -> Result<Self, PathError> {
        let path: JsonPath = text.parse()?;
        if path.is_singular() { Err(PathError::Singular(path.text)) } else { Ok(Self(path)) }
    }
}

cluster_sdk::string_option!(Selection, "minLength": 1, "examples": ["$.nodes[*]"]);

impl JsonPath {
    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the selected values.
    pub(super) fn values<'a>(&self, root: &'a Value) -> Vec<&'a Value> {
        evaluate(&self.query, root)
    }

    /// Returns the selected values, or `None` if the list is missing or one of its items has no value.
    pub(super) fn required_values<'a>(&self, root: &'a Value) -> Option<Vec<&'a Value>> {
        // Servers written in Go return null for an empty list.
        let is_list = matches!(self.list(root)?, Value::Array(_) | Value::Object(_) | Value::Null);
        let values = self.values(root);
        let is_complete =
            self.is_singular() || (is_list && values.len() == evaluate(&self.items, root).len());
        is_complete.then_some(values)
    }

    /// Returns the value to which the first wildcard or filter applies.
    pub(super) fn list<'a>(&self, root: &'a Value) -> Option<&'a Value> {
        evaluate(&self.list, root).pop()
    }

    fn is_singular(&self) -> bool {
        self.items.segments.is_empty()
    }
}

impl FromStr for JsonPath {
    type Err = PathError;

    fn from_str(text: &str) -> Result<Self, PathError> {
        if text.len() > PATH_BYTES_MAX {
            return Err(PathError::TooLong);
        }
        // Without a root, `.a` is invalid. With `$.`, it would search all descendants.
        let root = if text.starts_with(['$', '.']) { "" } else { "$." };
        // The parser's error spans several lines and names its grammar rules, so it's no use to an operator.
        let query = parse_json_path(&format!("{root}{text}"));
        let query = query.map_err(|_rules| PathError::Syntax(text.to_owned()))?;
        let list = query.segments.iter().take_while(|segment| is_singular(segment)).cloned().collect();
        let mut items = query.clone();
        while items.segments.last().is_some_and(is_singular) {
            items.segments.pop();
        }
        Ok(Self { text: text.to_owned(), query, list: JpQuery::new(list), items })
    }
}

/// Whether a segment selects at most one value (RFC 9535, section 2.3.5.1).
fn is_singular(segment: &Segment) -> bool {
    matches!(segment, Segment::Selector(Selector::Name(_) | Selector::Index(_)))
}

fn evaluate<'a>(query: &JpQuery, root: &'a Value) -> Vec<&'a Value> {
    // Evaluating a valid query can't fail (RFC 9535, section 2.1).
    js_path_process(query, root).unwrap_or_default().into_iter().map(|found| found.val).collect()
}
