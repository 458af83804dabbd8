//! Paginated lists.

use std::{collections::BTreeMap, sync::Arc};

use serde::de::DeserializeOwned;
use serde_json::{Value, value::RawValue};

use super::{
    error::{Failure, HttpError, HttpErrorKind},
    request_parts::RequestParts,
    response::Response,
    transport::Transport,
    url::Url,
};

/// The most pages that one list can have, so that an endless list eventually fails.
pub const PAGES_MAX: usize = 1_000;

/// Where to find the reference to the next page. On the last page, it is missing, `null`, `""` or `false`.
///
/// # Examples
///
/// ```
/// use cluster_sdk::http::{HttpClient, Pagination};
/// # use test_support::server::{Reply, Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let server = Server::http(|request| match request.line.as_str() {
///     "GET /nodes" => Reply::ok(r#"{ "nodes": ["a@h"], "next": "2" }"#),
///     "GET /nodes?page=2" => Reply::ok(r#"{ "nodes": ["b@h"], "next": null }"#),
///     _ => Reply::new(404, ""),
/// });
/// let pages = Pagination::Token { pointer: "/next".into(), query: "page".into() };
/// let nodes: Vec<String> = HttpClient::default().get(server.url("/nodes")).list("/nodes", pages).await?;
/// assert_eq!(nodes, ["a@h", "b@h"]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pagination {
    /// A `link: <…>; rel="next"` header (RFC 8288), as used by GitHub.
    Link,
    /// A URL in the body, at a JSON pointer such as `/links/next`.
    Url(String),
    /// A token or number in the body that is sent back in the query, such as `/meta/next_page` and `page`.
    Token {
        /// A JSON pointer to the token.
        pointer: String,
        /// The name of the query parameter.
        query: String,
    },
    /// A token in a header that is sent back in the query, such as `x-nomad-nexttoken` and `next_token`.
    Header {
        /// The name of the header.
        header: String,
        /// The name of the query parameter.
        query: String,
    },
}

/// The pages of a list, in order.
///
/// # Examples
///
/// ```
/// use cluster_sdk::http::{HttpClient, Pagination};
/// # use test_support::server::{Reply, Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let server = Server::http(|request| match request.line.as_str() {
///     "GET /nodes" => Reply::ok("1").header("link", r#"</nodes?page=2>; rel="next""#),
///     _ => Reply::ok("2"),
/// });
/// let mut pages = HttpClient::default().get(server.url("/nodes")).pages(Pagination::Link);
/// let mut read = Vec::new();
/// while let Some(page) = pages.next().await? {
///     read.push(page.json::<u32>()?);
/// }
/// assert_eq!(read, [1, 2]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Pages {
    transport: Arc<Transport>,
    request: RequestParts,
    pagination: Pagination,
    read: usize,
    is_done: bool,
}

impl Pages {
    pub(super) fn new(transport: Arc<Transport>, request: RequestParts, pagination: Pagination) -> Self {
        Self { transport, request, pagination, read: 0, is_done: false }
    }

    /// Returns the next page, or `None` after the last page or an error.
    ///
    /// The pages that you got before an error are only part of the list, so report them with
    /// [`View::partial`](crate::View::partial).
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the request fails, the next page is on a different server, or there are
    /// more than [`PAGES_MAX`] pages.
    pub async fn next(&mut self) -> Result<Option<Response>, HttpError> {
        if self.is_done {
            return Ok(None);
        }
        self.is_done = true;
        let page = self.transport.send(&self.request).await?;
        self.read += 1;
        if let Some(url) = self.pagination.next(&page)? {
            if self.read >= PAGES_MAX {
                let message = format!("more than {PAGES_MAX} pages");
                return Err(page.error(Failure::new(HttpErrorKind::Response, message)));
            }
            self.request.url = Ok(url);
            self.is_done = false;
        }
        Ok(Some(page))
    }
}

impl Pagination {
    /// Returns the URL of the page after this one.
    fn next(&self, page: &Response) -> Result<Option<Url>, HttpError> {
        let url = match self {
            Self::Link => page.next_link().map(|link| page.url.join(link)).transpose(),
            Self::Url(pointer) => token(page, pointer)?.map(|url| page.url.join(&url)).transpose(),
            Self::Token { pointer, query } => {
                Ok(token(page, pointer)?.map(|token| page.url.clone().with_only_query(query, &token)))
            }
            Self::Header { header, query } => {
                let token = page.header(header).filter(|token| !token.is_empty());
                Ok(token.map(|token| page.url.clone().with_only_query(query, token)))
            }
        };
        match url.map_err(|err| page.error(err.into()))? {
            Some(url) if !url.is_same_origin(&page.url) => {
                let message = format!("the next page is on another server: {url}");
                Err(page.error(Failure::new(HttpErrorKind::Response, message)))
            }
            Some(url) if url == page.url => Err(page.unexpected("the page names itself as the next page")),
            url => Ok(url),
        }
    }
}

fn token(page: &Response, pointer: &str) -> Result<Option<String>, HttpError> {
    let token = value_at(page.bytes(), pointer).map_err(|err| page.unexpected(err.to_string()))?;
    match token {
        None | Some(Value::Null | Value::Bool(false)) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
        Some(Value::Number(number)) => Ok(Some(number.to_string())),
        Some(_) => Err(page.unexpected(format!("{pointer} is neither a string nor a number"))),
    }
}

/// Returns the value at a JSON pointer ([RFC 6901](https://www.rfc-editor.org/rfc/rfc6901#section-4)). The rest of the page
/// stays text, because a tree would take many times as much memory.
pub(super) fn value_at<T: DeserializeOwned>(json: &[u8], pointer: &str) -> serde_json::Result<Option<T>> {
    let mut value: &RawValue = serde_json::from_slice(json)?;
    let mut steps = pointer.split('/');
    if steps.next() != Some("") {
        return Ok(None);
    }

    for step in steps {
        let text = value.get();
        let child = if text.starts_with('{') {
            let mut entries: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
            entries.remove(&step.replace("~1", "/").replace("~0", "~"))
        } else if text.starts_with('[') {
            let elements: Vec<&RawValue> = serde_json::from_str(text)?;
            // An index has neither a sign nor leading zeros.
            let index = step.parse::<usize>().ok().filter(|index| index.to_string() == step);
            index.and_then(|index| elements.get(index)).copied()
        } else {
            None
        };
        let Some(child) = child else { return Ok(None) };
        value = child;
    }
    serde_json::from_str(value.get()).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pointer_finds_the_same_value_as_in_a_tree() {
        let json = br#" { "a": [ 1, { "b": null } ], "c/d": "2", "~1": 3, "": 4 } "#;
        let tree: Value = serde_json::from_slice(json).unwrap();
        for pointer in ["", "/", "a", "/a/0", "/a/00", "/a/0/b", "/a/1/b", "/a/2", "/c~1d", "/~01", "/e"] {
            assert_eq!(
                value_at::<Value>(json, pointer).unwrap().as_ref(),
                tree.pointer(pointer),
                "{pointer}"
            );
        }
    }
}
