//! The `next` option: where to find the next page.

use cluster_sdk::{
    http::Pagination,
    schemars::JsonSchema,
    serde::{Deserialize, Deserializer, de},
};

/// Location of the next page: `"link"`, `"/links/next"`, `{ pointer = …, query = … }` or
/// `{ header = …, query = … }`.
#[derive(Debug, Clone, PartialEq, Eq, JsonSchema)]
#[schemars(with = "NextPageOption")]
pub struct NextPage(pub(super) Pagination);

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
enum NextPageOption {
    Name(String),
    Token { pointer: String, query: String },
    Header { header: String, query: String },
}

impl<'de> Deserialize<'de> for NextPage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let invalid = || {
            de::Error::custom(
                "write \"link\", a JSON pointer to the URL, for example \"/links/next\", \
                 { pointer = \"/meta/next\", query = \"page\" } or \
                 { header = \"X-Next\", query = \"page\" }",
            )
        };
        Ok(Self(match NextPageOption::deserialize(deserializer).map_err(|_error| invalid())? {
            NextPageOption::Name(name) if name == "link" => Pagination::Link,
            NextPageOption::Name(name) if name.starts_with('/') => Pagination::Url(name),
            NextPageOption::Token { pointer, query } if pointer.starts_with('/') => {
                Pagination::Token { pointer, query }
            }
            NextPageOption::Name(_) | NextPageOption::Token { .. } => return Err(invalid()),
            NextPageOption::Header { header, query } => Pagination::Header { header, query },
        }))
    }
}
