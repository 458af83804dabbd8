//! Option `next`: the location of the next page.

use std::borrow::Cow;

use cluster_sdk::{
    http::Pagination,
    schemars::{JsonSchema, Schema, SchemaGenerator, json_schema},
    serde::{Deserialize, Deserializer, de},
};

use crate::parser::Pointer;

/// Location of the next page: `"link"`, `"/links/next"`, `{ pointer = …, query = … }` or
/// `{ header = …, query = … }`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextPage(Pagination);

#[derive(Deserialize)]
#[serde(crate = "cluster_sdk::serde", untagged, deny_unknown_fields)]
enum NextPageOption {
    Name(String),
    Token { pointer: Pointer, query: String },
    Header { header: String, query: String },
}

impl NextPage {
    pub(super) fn into_pagination(self) -> Pagination {
        self.0
    }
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
            NextPageOption::Name(_) => return Err(invalid()),
            NextPageOption::Token { pointer, query } => {
                Pagination::Token { pointer: pointer.as_str().to_owned(), query }
            }
            NextPageOption::Header { header, query } => Pagination::Header { header, query },
        }))
    }
}

impl JsonSchema for NextPage {
    fn inline_schema() -> bool {
        true
    }
    fn schema_name() -> Cow<'static, str> {
        "NextPage".into()
    }
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let token = |from: &str| {
            json_schema!({
                "type": "object",
                "properties": { from: { "type": "string" }, "query": { "type": "string" } },
                "required": [from, "query"],
                "additionalProperties": false,
            })
        };
        json_schema!({
            "anyOf": [{ "type": "string", "examples": ["link"] }, token("pointer"), token("header")],
        })
    }
}
