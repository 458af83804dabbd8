//! HTTP responses.

use bytes::Bytes;
use cluster_types::Reason;
use reqwest::{Method, StatusCode, header::HeaderMap};
use serde::de::DeserializeOwned;

use super::{
    error::{Failure, HttpError, HttpErrorKind},
    redact::SentSecrets,
    url::Url,
};

/// How many characters of a server's error message to show.
const DETAIL_CHARS_MAX: usize = 200;
/// How much of the body to search for that message. It is longer than any secret.
const DETAIL_BYTES_MAX: usize = 128 * 1024;

/// A complete, successful response.
///
/// # Examples
///
/// ```
/// use cluster_sdk::http::HttpClient;
/// # use test_support::server::{Reply, Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let server = Server::http(|_| Reply::ok(r#"["a@h", "b@h"]"#).header("x-index", "17"));
/// let response = HttpClient::default().get(server.url("/")).send().await?;
/// assert_eq!((response.status().as_u16(), response.header("X-Index")), (200, Some("17")));
/// assert_eq!(response.json::<Vec<String>>()?, ["a@h", "b@h"]);
/// // An error about the content names the request.
/// let error = response.unexpected("it has no leader");
/// assert!(error.to_string().contains("it has no leader") && error.to_string().contains("127.0.0.1"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Response {
    pub(super) method: Method,
    /// The final URL, after any redirects.
    pub(super) url: Url,
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    pub(super) is_unchanged: bool,
}

impl Response {
    /// Returns the status, from 200 to 299.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns the first header with this name, if it is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the body.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.body
    }

    /// Whether the server answered 304, which makes this the cached response. See
    /// [`Request::revalidated`](super::Request::revalidated).
    #[must_use]
    pub fn is_unchanged(&self) -> bool {
        self.is_unchanged
    }

    /// Returns the body as a string.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the body isn't UTF-8.
    pub fn text(&self) -> Result<&str, HttpError> {
        str::from_utf8(&self.body).map_err(|err| self.unexpected(err.to_string()))
    }

    /// Parses the body as JSON, nested up to 128 levels deep.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the body isn't JSON that matches `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, HttpError> {
        serde_json::from_slice(&self.body).map_err(|err| self.unexpected(err.to_string()))
    }

    /// Creates an error about this response's content. The message names the request.
    #[must_use]
    pub fn unexpected(&self, problem: impl Into<Reason>) -> HttpError {
        let problem = problem.into().context("unexpected response");
        let help = problem.help().unwrap_or("check the URL").to_owned();
        self.error(Failure::new(HttpErrorKind::Response, problem.with_help(help)))
    }

    pub(super) fn error(&self, failure: Failure) -> HttpError {
        HttpError::new(&self.method, &self.url, failure)
    }

    /// Returns the target, if the response is a redirect.
    pub(super) fn redirect(&self) -> Option<&str> {
        if self.status.is_redirection() { self.header("location") } else { None }
    }

    /// Returns the `rel="next"` URL from the `link` header (RFC 8288).
    #[must_use]
    pub fn next_link(&self) -> Option<&str> {
        let links = self.headers.get_all("link").iter().filter_map(|link| link.to_str().ok());
        links.flat_map(|links| links.split('<').skip(1)).find_map(|link| {
            let (target, parameters) = link.split_once('>')?;
            let relations = parameters.split(';').filter_map(|parameter| {
                let (key, value) = parameter.split_once('=')?;
                let value = value.trim().trim_end_matches(',').trim().trim_matches('"');
                key.trim().eq_ignore_ascii_case("rel").then_some(value)
            });
            let is_next =
                relations.flat_map(str::split_whitespace).any(|rel| rel.eq_ignore_ascii_case("next"));
            is_next.then_some(target)
        })
    }
}

/// Returns the start of a server's error message on one line, with secrets redacted because some servers echo the
/// request. XML is reduced to its text, and HTML pages are dropped.
pub(super) fn detail(body: &[u8], secrets: &SentSecrets) -> String {
    let text = String::from_utf8_lossy(body.get(..DETAIL_BYTES_MAX).unwrap_or(body));
    // Redact before truncating, or a secret that was cut in half would slip through.
    let text = secrets.redact(&text);
    let is_page = text.to_ascii_lowercase().contains("html");
    let text = match text.trim_start().strip_prefix('<') {
        Some(_) if is_page => return String::new(),
        // The text between a `>` and the next `<`.
        Some(xml) => {
            xml.split('<').filter_map(|tag| Some(tag.split_once('>')?.1)).collect::<Vec<_>>().join(" ")
        }
        None => text,
    };
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ").chars().take(DETAIL_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(links: &[&str]) -> Response {
        let mut headers = HeaderMap::new();
        for link in links {
            headers.append("link", link.parse().unwrap());
        }
        Response {
            method: Method::GET,
            url: "http://api/".parse().unwrap(),
            status: StatusCode::OK,
            headers,
            body: Bytes::from_static(b"{"),
            is_unchanged: false,
        }
    }

    #[test]
    fn finds_the_next_link_in_all_forms() {
        for (links, next) in [
            (&[r#"</a?page=2>; rel="next", </a?page=9>; rel="last""#][..], Some("/a?page=2")),
            (&[r#"</a?page=1>; rel="prev""#, r#"</a?x=1,2>; title="a"; REL=next"#], Some("/a?x=1,2")),
            (&[r#"</a>; rel="first next""#], Some("/a")),
            (&[r#"</a?rel=next>; rel="last""#], None),
            (&["</a", "next", ""], None),
            (&[], None),
        ] {
            assert_eq!(response(links).next_link(), next, "{links:?}");
        }
    }

    #[test]
    fn a_token_is_redacted_without_the_text_that_it_was_sent_in() {
        let mut secrets =
            SentSecrets::of(&["Bearer in-a-header", "Basic dXNl/jpwdw==", "id=1; key=in-a-cookie"]);
        let url: Url = "http://api/hooks/T1/in-the-path?dc=a&token=in%2Bthe%2Bquery".parse().unwrap();
        secrets.add(url.secrets());
        for token in
            ["in-a-header", "dXNl/jpwdw==", "in-a-cookie", "in-the-path", "in%2Bthe%2Bquery", "in+the+query"]
        {
            let body = format!("Bearer of hooks: invalid token {token}");
            assert_eq!(detail(body.as_bytes(), &secrets), "Bearer of hooks: invalid token ***");
        }
    }

    #[test]
    fn detail_is_one_line_without_secrets() {
        let detail = |body: &str| detail(body.as_bytes(), &SentSecrets::of(&["hunter2", "a"]));
        assert_eq!(detail("{\n  \"error\":\t\"no\x1b[2J\"\n}"), "{ \"error\": \"no [2J\" }");
        assert_eq!(detail("  <!doctype html><h1>403"), "");
        assert_eq!(detail("<?xml?>\n<E><Code>Denied</Code>\n<By>hunter2</By></E>"), "Denied ***");
        assert_eq!(detail(&"ü".repeat(900)).chars().count(), 200);
        let cut = format!("{}hunter2", "a ".repeat(98));
        assert!(detail(&cut).ends_with(" a ***"));
        let err = response(&[]).json::<serde_json::Value>().unwrap_err().to_string();
        assert!(err.starts_with("GET http://api/: unexpected response: EOF while parsing"), "{err}");
    }
}
