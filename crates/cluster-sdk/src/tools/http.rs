//! An HTTP client for JSON APIs (feature `http`).
//!
//! The client wraps [`reqwest`](https://docs.rs/reqwest) and adds what most discovery APIs need: retries with
//! exponential backoff and `Retry-After`, pagination, size limits, `ETag` caching, secret headers, client certificates,
//! and errors that suggest a fix.
//!
//! ```standalone_crate
//! use cluster_sdk::{Context, Discover, Node, Result, Secret, View, schemars, serde};
//! use cluster_sdk::http::{HttpClient, Pagination};
//!
//! #[derive(serde::Deserialize, schemars::JsonSchema)]
//! #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
//! #[schemars(crate = "cluster_sdk::schemars")]
//! struct Config {
//!     /// Token for the API of the cloud
//!     token: Secret,
//!     /// Options of the HTTP client
//!     #[serde(default)]
//!     http: HttpClient,
//! #   /// for the test
//! #   api: String,
//! }
//!
//! #[derive(serde::Deserialize)]
//! #[serde(crate = "cluster_sdk::serde")]
//! struct Server {
//!     private_ip: String,
//! }
//!
//! struct Cloud;
//!
//! impl Discover for Cloud {
//!     const NAME: &'static str = "cloud";
//!     type Config = Config;
//!
//!     fn new(_: &Config) -> Result<Self> {
//!         Ok(Self)
//!     }
//!
//!     async fn discover(&mut self, config: &Config, _ctx: &Context) -> Result<View> {
//! #       let api = config.api.as_str();
//!         let pages = Pagination::Token { pointer: "/meta/next_page".into(), query: "page".into() };
//!         let request = config.http.get(api).query("status", "running").bearer(&config.token);
//!         // Returns every page, or an error.
//!         let servers: Vec<Server> = request.list("/servers", pages).await?;
//!         let nodes = servers.iter().map(|server| Node::try_new(&format!("app@{}", server.private_ip)));
//!         Ok(View::complete(nodes.collect::<Result<Vec<_>, _>>()?))
//!     }
//! }
//! cluster_sdk::export_plugin!(discover: [Cloud]);
//!
//! # fn main() -> Result<()> {
//! // A test can use any server on loopback.
//! # use std::io::{Read, Write};
//! let server = std::net::TcpListener::bind("127.0.0.1:0")?;
//! let api = format!("http://{}/v1/servers", server.local_addr()?);
//! std::thread::spawn(move || {
//!     let (mut stream, _) = server.accept()?;
//!     let mut request = [0; 4096];
//!     assert!(stream.read(&mut request)? > 0);
//!     let body = r#"{ "servers": [{ "private_ip": "10.0.0.7" }], "meta": { "next_page": null } }"#;
//!     write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
//! });
//! let config =
//!     cluster_sdk::serde_json::json!({ "token": "hunter2", "http": { "timeout": "5s" }, "api": api });
//! let host = cluster_sdk::testing::TestHost::discover::<Cloud>(config)?;
//! let cluster_sdk::Report::Reset(view) = host.next_report()? else { panic!("expected a list") };
//! assert_eq!(view.nodes.len(), 1);
//! # Ok(())
//! # }
//! ```
//!
//! - A client is cheap to clone and keeps its connections open. You can use it directly as a config field.
//! - To watch for changes, [`Request::lines`] reads a response as it arrives.
//! - Proxies are taken from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
//! - Redirects and next-page links are only followed on the same server, because headers may contain secrets. Only safe
//!   methods, such as GET, follow redirects.
//! - The client speaks HTTP/1.1, and TLS 1.2 and 1.3 through rustls with ring. It doesn't support
//!   compression or cookies.
//! - With the `testing` feature, a paused clock stands still during a request, while delays between retries pass
//!   instantly. To test against a server that never answers, use the real clock.

mod cache;
mod error;
mod lines;
mod options;
mod pages;
#[cfg(feature = "testing")]
mod paused_clock;
mod redact;
mod request;
mod request_parts;
mod response;
mod retry;
mod transport;
mod url;

use std::{fmt, sync::Arc};

pub use reqwest::{Method, StatusCode};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, de};

use self::transport::Transport;
pub use self::{
    error::{HttpError, HttpErrorKind},
    lines::Lines,
    options::HttpOptions,
    pages::{PAGES_MAX, Pages, Pagination},
    request::Request,
    response::Response,
    url::{Url, UrlError},
};

/// HTTP client with [`HttpOptions`]. See the [module](self).
///
/// # Examples
///
/// ```
/// use cluster_sdk::http::{HttpClient, HttpOptions};
/// # use test_support::server::{Reply, Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// // A server on loopback that returns the request line.
/// let server = Server::http(|request| Reply::ok(request.line.clone()));
/// let mut options = HttpOptions::default();
/// options.retries = 0;
/// let http = HttpClient::new(options);
/// let response = http.get(server.url("/v1/nodes")).query("zone", "eu").send().await?;
/// assert_eq!(response.text()?, "GET /v1/nodes?zone=eu");
/// let response = http.post(server.url("/v1/nodes")).body_json(&["a@h"]).send().await?;
/// assert_eq!(response.text()?, "POST /v1/nodes");
/// assert_eq!(server.requests()[1].body, r#"["a@h"]"#);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct HttpClient(Arc<Transport>);

impl HttpClient {
    /// Creates a client. Validate the options with [`HttpOptions::errors`] first.
    #[must_use]
    pub fn new(options: HttpOptions) -> Self {
        Self(Arc::new(Transport::new(options)))
    }

    /// Creates a GET request. The URL is a string or a [`Url`].
    pub fn get(&self, url: impl TryInto<Url, Error: fmt::Display>) -> Request {
        self.request(Method::GET, url)
    }

    /// Creates a POST request. It won't be retried unless you mark it with [`Request::repeatable`].
    pub fn post(&self, url: impl TryInto<Url, Error: fmt::Display>) -> Request {
        self.request(Method::POST, url)
    }

    /// Creates a request with any method.
    pub fn request(&self, method: Method, url: impl TryInto<Url, Error: fmt::Display>) -> Request {
        Request::new(Arc::clone(&self.0), method, url.try_into().map_err(|err| err.to_string()))
    }

    /// Returns the client's options.
    #[must_use]
    pub fn options(&self) -> &HttpOptions {
        &self.0.options
    }
}

impl Default for HttpClient {
    fn default() -> Self {
        Self::new(HttpOptions::default())
    }
}

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpClient").field("options", self.options()).finish_non_exhaustive()
    }
}

impl<'de> Deserialize<'de> for HttpClient {
    /// Reads [`HttpOptions`] and validates them.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let options = HttpOptions::deserialize(deserializer)?;
        let errors: Vec<_> = options.errors().iter().map(ToString::to_string).collect();
        if errors.is_empty() { Ok(Self::new(options)) } else { Err(de::Error::custom(errors.join("; "))) }
    }
}

impl JsonSchema for HttpClient {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        HttpOptions::schema_name()
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        HttpOptions::json_schema(generator)
    }
}
