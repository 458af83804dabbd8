//! The request builder.

use std::sync::Arc;

use bytes::Bytes;
use reqwest::Method;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    error::HttpError,
    lines::Lines,
    pages::{Pages, Pagination, value_at},
    request_parts::RequestParts,
    response::Response,
    transport::Transport,
    url::Url,
};
use crate::Secret;

/// A request being built by an [`HttpClient`](super::HttpClient). If it is invalid, [`Request::send`]
/// returns the error.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{Secret, http::{HttpClient, Method}};
/// # use test_support::server::{Reply, Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let server = Server::http(|_| Reply::ok("17").header("etag", r#""a""#));
/// let http = HttpClient::default();
/// let request = http.request(Method::PUT, server.url("/v1/nodes")).bearer(&Secret::inline("hunter2"));
/// assert!(!format!("{request:?}").contains("hunter2"));
/// let count: u32 = request.header("accept", "application/json").body("text/plain", "a@h").json().await?;
/// assert_eq!(count, 17);
/// let received = &server.requests()[0];
/// assert_eq!(received.headers["authorization"], "Bearer hunter2");
/// assert_eq!(received.body, "a@h");
///
/// // An invalid request fails when it is sent.
/// assert!(http.get("not a URL").send().await.is_err());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "the request is not sent yet"]
pub struct Request {
    transport: Arc<Transport>,
    parts: RequestParts,
}

impl Request {
    pub(super) fn new(transport: Arc<Transport>, method: Method, url: Result<Url, String>) -> Self {
        Self { transport, parts: RequestParts::new(method, url) }
    }

    /// Adds a query parameter. Its value never appears in errors.
    pub fn query(mut self, key: &str, value: &str) -> Self {
        self.parts.url = self.parts.url.map(|url| url.with_query(key, value));
        self
    }

    /// Sets a header, overriding any with the same name in the client's options.
    pub fn header(self, name: &str, value: &str) -> Self {
        self.secret(name, &Secret::inline(value).exact())
    }

    /// Sets several headers at once, such as those that make up a signature.
    pub fn headers<'a>(self, headers: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        headers.into_iter().fold(self, |request, (name, value)| request.header(name, value))
    }

    /// Sets a header to a secret, which is read when the request is sent.
    pub fn secret(mut self, name: &str, value: &Secret) -> Self {
        self.parts.headers.push((name.to_owned(), value.clone()));
        self
    }

    /// Sets the `authorization: Bearer TOKEN` header. The token is read when the request is sent.
    pub fn bearer(mut self, token: &Secret) -> Self {
        self.parts.bearer = Some(token.clone());
        self
    }

    /// Sets a JSON body.
    pub fn body_json(mut self, body: &impl Serialize) -> Self {
        self.parts.body = serde_json::to_vec(body)
            .map(|body| (Some("application/json"), body.into()))
            .map_err(|err| err.to_string());
        self
    }

    /// Sets a body with the given content type.
    pub fn body(mut self, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        self.parts.body = Ok((Some(content_type), body.into()));
        self
    }

    /// Marks a POST request as idempotent (RFC 9110, section 9.2.2), so that it can be retried and can
    /// reuse an open connection.
    pub fn repeatable(mut self) -> Self {
        self.parts.is_repeatable = true;
        self
    }

    /// Caches the response if it has an `ETag`, and sends that tag with the next request.
    ///
    /// If the server answers 304, you get the cached response, and [`Response::is_unchanged`] returns `true`. The whole
    /// cache has the same size limit as a single response.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::http::HttpClient;
    /// # use test_support::server::{Reply, Server};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let server = Server::http(|request| match request.headers.get("if-none-match") {
    ///     None => Reply::ok("a@h").header("etag", r#""17""#),
    ///     Some(_) => Reply::new(304, ""),
    /// });
    /// let http = HttpClient::default();
    /// let first = http.get(server.url("/nodes")).revalidated().send().await?;
    /// let second = http.get(server.url("/nodes")).revalidated().send().await?;
    /// assert!(!first.is_unchanged() && second.is_unchanged());
    /// assert_eq!(second.text()?, "a@h");
    /// # Ok(())
    /// # }
    /// ```
    pub fn revalidated(mut self) -> Self {
        self.parts.is_revalidated = true;
        self
    }

    /// Sends the request, with retries, and returns a successful response.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the request fails or the status is outside 200 to 299.
    pub async fn send(self) -> Result<Response, HttpError> {
        self.transport.send(&self.parts).await
    }

    /// Sends the request and parses the response as JSON.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the request fails, or the response isn't JSON that matches `T`.
    pub async fn json<T: DeserializeOwned>(self) -> Result<T, HttpError> {
        self.transport.send(&self.parts).await?.json()
    }

    /// Sends the request on a new connection, and streams the response line by line.
    ///
    /// This returns as soon as the response headers arrive, and the `timeout` option only applies until then. It
    /// doesn't retry, follow redirects or observe `Retry-After`.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the request fails or the status is outside 200 to 299.
    pub async fn lines(self) -> Result<Lines, HttpError> {
        self.transport.stream(&self.parts).await
    }

    /// Returns the pages of a list, which are fetched one at a time.
    ///
    /// They are never [revalidated](Self::revalidated), because an unchanged page can lead to a different next one.
    #[must_use]
    pub fn pages(mut self, pagination: Pagination) -> Pages {
        self.parts.is_revalidated = false;
        Pages::new(self.transport, self.parts, pagination)
    }

    /// Fetches every page and collects the items at a JSON pointer (RFC 6901), such as `/servers`. Use `""` if each
    /// page is itself a list.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if any page fails, so you never get an incomplete list.
    pub async fn list<T: DeserializeOwned>(
        self,
        pointer: &str,
        pagination: Pagination,
    ) -> Result<Vec<T>, HttpError> {
        let mut pages = self.pages(pagination);
        let mut items = Vec::new();
        while let Some(page) = pages.next().await? {
            let invalid = |err: serde_json::Error| page.unexpected(err.to_string());
            let list = value_at::<Vec<T>>(page.bytes(), pointer).map_err(invalid)?;
            items.extend(list.ok_or_else(|| page.unexpected(format!("there is nothing at {pointer:?}")))?);
        }
        Ok(items)
    }
}
