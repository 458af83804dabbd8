//! Sends HTTP requests to the daemon.

use std::{
    error::Error as StdError, fmt, io, iter::successors, os::unix::fs::MetadataExt as _, path::Path,
    sync::Arc, time::Duration,
};

use futures_util::StreamExt as _;
use http_body_util::{BodyExt as _, Limited};
use reqwest::{
    Body, Method, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue},
    redirect,
};
use rustls::{ClientConfig, RootCertStore, crypto::ring};
use rustls_platform_verifier::BuilderVerifierExt as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sse_stream::{Sse, SseStream};
use tokio::time::timeout;

use crate::{
    MemberFilter,
    address::{Address, SERVICE_DIRECTORY},
    error::{Error, ErrorKind},
    json::Problem,
    update::Message,
    url::encode,
};

/// The timeout for connecting, and for the response to a GET request to begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for requests that change something. A reload may have to start every plugin.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a response may stay silent. On an event stream, the daemon sends a keep-alive comment every 3 s.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The size limit for an error response's body.
const PROBLEM_BYTES_MAX: usize = 64 * 1024;
/// The prefix shared by all problem types.
const PROBLEM_PREFIX: &str = "urn:problem-type:cluster-host:";

/// One daemon's address and credentials. Each request uses a new connection.
#[derive(Debug, Clone)]
pub(crate) struct HttpClient {
    pub(crate) address: Address,
    /// Whether the address is the default one, where another user may have placed a socket.
    pub(crate) is_default: bool,
    pub(crate) authorization: Option<HeaderValue>,
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

/// The body of a successful response.
#[derive(Debug, Clone)]
pub struct Response(Vec<u8>);

/// An open stream of server-sent events, such as `/v1/events`.
pub(crate) struct EventStream {
    address: Address,
    events: SseStream<Body>,
}

impl HttpClient {
    pub(crate) fn new(address: Address) -> Self {
        Self { address, is_default: false, authorization: None, tls: None }
    }

    /// Sends a request with an optional JSON body, and reads the complete response.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        json: Option<&Value>,
    ) -> Result<Response, Error> {
        let body = self.open(method, path, json).await?.bytes().await;
        Ok(Response(body.map_err(|error| disconnected(&self.address, &error).with_source(error))?.into()))
    }

    pub(crate) async fn open_events(
        &self,
        since: Option<&str>,
        follow: bool,
        filter: &MemberFilter,
    ) -> Result<EventStream, Error> {
        let since = since.map(|since| format!("&since={}", encode(since))).unwrap_or_default();
        let path = format!("/v1/events?follow={follow}{since}&{}", filter.query());
        self.open_stream(path.trim_end_matches('&')).await
    }

    /// Opens a stream of server-sent events.
    pub(crate) async fn open_stream(&self, path: &str) -> Result<EventStream, Error> {
        let response = self.open(Method::GET, path, None).await?;
        Ok(EventStream { address: self.address.clone(), events: SseStream::new(response.into()) })
    }

    /// Sends a request, and returns once the response headers arrive. Any status other than 2xx is an error.
    async fn open(
        &self,
        method: Method,
        path: &str,
        json: Option<&Value>,
    ) -> Result<reqwest::Response, Error> {
        let limit = if method == Method::GET { RESPONSE_TIMEOUT } else { CHANGE_TIMEOUT };
        let (client, origin) = self.client()?;
        // The slash keeps the path from being parsed as part of the host.
        let mut request = client.request(method, format!("{origin}/{}", path.trim_start_matches('/')));
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(json) = json {
            request = request.header(CONTENT_TYPE, "application/json").body(json.to_string());
        }
        let response = timeout(limit, request.send()).await.map_err(|_elapsed| self.timed_out(limit))?;
        let response = response.map_err(|error| self.failed(&error, limit).with_source(error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = Limited::new(Body::from(response), PROBLEM_BYTES_MAX).collect().await;
        Err(rejected(status, &body.unwrap_or_default().to_bytes()))
    }

    /// Returns a client for one request, and the base URL to use with it.
    fn client(&self) -> Result<(reqwest::Client, String), Error> {
        let failed = |cause: &dyn fmt::Display| self.unreachable(ErrorKind::ConnectionFailed, cause);
        let tls = match &self.tls {
            Some(tls) => ClientConfig::clone(tls),
            None => self.default_tls().map_err(|error| failed(&error))?,
        };
        // Only the daemon may see the token, so use no proxy and follow no redirects.
        let builder = reqwest::Client::builder()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .connect_timeout(RESPONSE_TIMEOUT)
            .read_timeout(SILENCE_MAX)
            .tls_backend_preconfigured(tls);
        let (builder, origin) = match &self.address {
            Address::Unix(path) => {
                self.check_owner(path)?;
                (builder.unix_socket(path.as_path()), "http://localhost".to_owned())
            }
            address @ (Address::Http(_) | Address::Https(_)) => (builder, address.to_string()),
        };
        Ok((builder.build().map_err(|error| failed(&root_cause(&error)))?, origin))
    }

    /// Trusts the system's certificates. reqwest needs a configuration even if the address doesn't use TLS.
    fn default_tls(&self) -> Result<ClientConfig, rustls::Error> {
        let builder = ClientConfig::builder_with_provider(ring::default_provider().into())
            .with_safe_default_protocol_versions()?;
        let builder = match self.address {
            Address::Https(_) => builder.with_platform_verifier()?,
            Address::Unix(_) | Address::Http(_) => builder.with_root_certificates(RootCertStore::empty()),
        };
        Ok(builder.with_no_client_auth())
    }

    /// Builds the error for a request that got no response.
    fn failed(&self, error: &reqwest::Error, limit: Duration) -> Error {
        if error.is_timeout() {
            return self.timed_out(if error.is_connect() { RESPONSE_TIMEOUT } else { limit });
        }
        match (io_kind(error), &self.address) {
            (Some(io::ErrorKind::NotFound), Address::Unix(_)) => {
                self.not_running("the socket does not exist")
            }
            (Some(io::ErrorKind::ConnectionRefused), _) => self.not_running("no process listens there"),
            (Some(io::ErrorKind::PermissionDenied), Address::Unix(path)) => {
                let user = owner(path).map_or_else(String::new, |owner| format!(" (user id {owner})"));
                self.unreachable(ErrorKind::PermissionDenied, "permission denied").with_help(format!(
                    "run this program as the user of the daemon{user}, or join the group of the socket"
                ))
            }
            _ => self.unreachable(ErrorKind::ConnectionFailed, root_cause(error)),
        }
    }

    fn timed_out(&self, limit: Duration) -> Error {
        self.unreachable(ErrorKind::TimedOut, format!("no response within {} s", limit.as_secs()))
            .with_help("check that the process at this address is cluster-host, and that it does not hang")
    }

    /// Rejects a socket at the default address if its owner is neither this user nor root, because any user
    /// can create a file in `/tmp`. The service runs as its own user, but only root can create its directory.
    fn check_owner(&self, path: &Path) -> Result<(), Error> {
        let user = rustix::process::geteuid().as_raw();
        let other = owner(path).filter(|owner| *owner != user && *owner != 0);
        match other {
            Some(owner) if self.is_default && !path.to_string_lossy().starts_with(SERVICE_DIRECTORY) => {
                let cause = format!("the socket belongs to user id {owner}, not to you or root");
                Err(self.unreachable(ErrorKind::UntrustedSocket, cause).with_help(format!(
                    "if you trust that user, set the address explicitly to {}",
                    self.address
                )))
            }
            _ => Ok(()),
        }
    }

    fn not_running(&self, cause: &str) -> Error {
        self.unreachable(ErrorKind::NotRunning, cause)
            .with_help("start the daemon with 'cluster-host run --config FILE', or check the address")
    }

    fn unreachable(&self, kind: ErrorKind, cause: impl fmt::Display) -> Error {
        Error::new(kind, format!("cannot reach cluster-host at {}", self.address)).because(cause)
    }
}

impl Response {
    /// Returns the body.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Parses the body.
    ///
    /// # Errors
    /// [`ErrorKind::UnexpectedResponse`]
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.0).map_err(Error::unexpected_response)
    }
}

impl EventStream {
    /// Waits for the next message, or returns `None` once the daemon ends the stream. This method is cancel safe.
    pub(crate) async fn next_message(&mut self) -> Result<Option<Message>, Error> {
        while let Some(event) = self.events.next().await {
            let Sse { id, event, data, .. } =
                event.map_err(|error| disconnected(&self.address, &error).with_source(error))?;
            if let Some(data) = data {
                return Ok(Some(Message {
                    id: id.unwrap_or_default(),
                    kind: event.unwrap_or_default(),
                    data,
                }));
            }
        }
        Ok(None)
    }
}

impl fmt::Debug for EventStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream").field("address", &self.address).finish_non_exhaustive()
    }
}

pub(crate) fn lost(address: &Address) -> Error {
    Error::new(ErrorKind::Disconnected, format!("lost the connection to cluster-host at {address}"))
}

pub(crate) fn rejected(status: StatusCode, body: &[u8]) -> Error {
    let code = status.as_u16();
    let Ok(problem) = serde_json::from_slice::<Problem>(body) else {
        let kind = ErrorKind::Rejected { status: code, problem: String::new() };
        return Error::new(kind, format!("the server responded with {status}"));
    };
    let Problem { kind, detail, help, .. } = problem;
    let problem = kind.strip_prefix(PROBLEM_PREFIX).unwrap_or(&kind).to_owned();
    Error { help, ..Error::new(ErrorKind::Rejected { status: code, problem }, detail) }
}

fn disconnected(address: &Address, error: &(dyn StdError + 'static)) -> Error {
    let is_silent = chain(error).any(|error| error.downcast_ref().is_some_and(reqwest::Error::is_timeout));
    lost(address).because(match io_kind(error) {
        _ if is_silent => format!("it sent nothing for {} s", SILENCE_MAX.as_secs()),
        Some(io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
            "it ended in the middle of a response".to_owned()
        }
        _ => root_cause(error),
    })
}

fn io_kind(error: &(dyn StdError + 'static)) -> Option<io::ErrorKind> {
    chain(error).find_map(|error| error.downcast_ref().map(io::Error::kind))
}

/// Returns the innermost error. The outer ones only name the HTTP client's layers.
fn root_cause(error: &(dyn StdError + 'static)) -> String {
    chain(error).last().unwrap_or(error).to_string()
}

fn chain<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    successors(Some(error), |error| (*error).source())
}

fn owner(path: &Path) -> Option<u32> {
    std::fs::metadata(path).ok().map(|metadata| metadata.uid())
}

#[cfg(test)]
mod tests;
