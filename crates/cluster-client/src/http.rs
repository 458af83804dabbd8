//! Sends HTTP requests to the daemon.

mod connection;

use std::{
    error::Error as StdError, fmt, io, iter::successors, os::unix::fs::MetadataExt as _, path::Path,
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, Limited, StreamBody, combinators::BoxBody};
use hyper::{
    Method, Request, StatusCode,
    body::{Bytes, Incoming},
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue},
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use sse_stream::{Sse, SseStream};
use tokio::time::timeout;

use self::connection::{BoxError, CONNECT_TIMEOUT, Connector};
use crate::{
    MemberFilter,
    address::{Address, SERVICE_DIRECTORY},
    error::{Error, ErrorKind},
    json::Problem,
    update::Message,
    url::{encode, request_target},
};

/// The timeout for the response to a GET request to begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for requests that change something. A reload may have to start every plugin.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a response may stay silent. On an event stream, the daemon sends a keep-alive comment every 3 s.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The size limit for an error response's body.
const PROBLEM_BYTES_MAX: usize = 64 * 1024;
/// The prefix shared by all problem types.
const PROBLEM_PREFIX: &str = "urn:problem-type:cluster-host:";

/// A response body that is still arriving.
type Body = BoxBody<Bytes, BodyError>;

#[derive(Debug, thiserror::Error)]
enum BodyError {
    #[error("it sent nothing for {} s", SILENCE_MAX.as_secs())]
    Silent,
    #[error("the response is incomplete")]
    Broken(#[source] hyper::Error),
}

/// One daemon's address and credentials. Each request uses a new connection.
#[derive(Debug, Clone)]
pub(crate) struct HttpClient {
    pub(crate) address: Address,
    /// Whether the address is the default one, where another user may have placed a socket.
    pub(crate) is_default: bool,
    pub(crate) authorization: Option<HeaderValue>,
    pub(crate) connector: Connector,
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
        Self { address, is_default: false, authorization: None, connector: Connector::default() }
    }

    /// Sends a request with an optional JSON body, and reads the complete response.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        json: Option<&Value>,
    ) -> Result<Response, Error> {
        let body = self.open(method, path, json).await?.collect().await;
        Ok(Response(
            body.map_err(|error| disconnected(&self.address, &error).with_source(error))?.to_bytes().into(),
        ))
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
        let body = self.open(Method::GET, path, None).await?;
        Ok(EventStream { address: self.address.clone(), events: SseStream::new(body) })
    }

    /// Sends a request, and returns once the response headers arrive. Any status other than 2xx is an error.
    async fn open(&self, method: Method, path: &str, json: Option<&Value>) -> Result<Body, Error> {
        let limit = if method == Method::GET { RESPONSE_TIMEOUT } else { CHANGE_TIMEOUT };
        let request = self.request(method, path, json).map_err(|error| self.failed(error.into()))?;
        if let Address::Unix(path) = &self.address {
            self.check_owner(path)?;
        }

        let response =
            timeout(limit, self.exchange(request)).await.map_err(|_elapsed| self.timed_out(limit))??;
        let status = response.status();
        let body = limit_silence(response.into_body());
        if status.is_success() {
            return Ok(body);
        }

        let problem = Limited::new(body, PROBLEM_BYTES_MAX).collect().await;
        Err(rejected(status, &problem.unwrap_or_default().to_bytes()))
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        json: Option<&Value>,
    ) -> hyper::http::Result<Request<String>> {
        let host = match &self.address {
            Address::Unix(_) => "localhost",
            Address::Http(authority) => authority.trim_end_matches(":80"),
            Address::Https(authority) => authority.trim_end_matches(":443"),
        };
        let mut request = Request::builder().method(method).uri(request_target(path)).header(HOST, host);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        match json {
            Some(json) => request.header(CONTENT_TYPE, "application/json").body(json.to_string()),
            None => request.body(String::new()),
        }
    }

    /// Sends a request over a new connection.
    async fn exchange(&self, request: Request<String>) -> Result<hyper::Response<Incoming>, Error> {
        // The TLS state is large, and would otherwise be part of every caller's future.
        let connecting = Box::pin(self.connector.connect(&self.address));
        let connected =
            timeout(CONNECT_TIMEOUT, connecting).await.map_err(|_elapsed| self.timed_out(CONNECT_TIMEOUT))?;
        let mut sender = connected.map_err(|error| self.failed(error))?;
        sender.send_request(request).await.map_err(|error| self.failed(error.into()))
    }

    /// Builds the error for a request that got no response.
    fn failed(&self, cause: BoxError) -> Error {
        self.explain(&*cause).with_source(io::Error::other(cause))
    }

    fn explain(&self, error: &(dyn StdError + 'static)) -> Error {
        match (io_kind(error), &self.address) {
            (Some(io::ErrorKind::NotFound), Address::Unix(_)) => {
                self.not_running("the socket does not exist")
            }
            (Some(io::ErrorKind::TimedOut), _) => self.timed_out(CONNECT_TIMEOUT),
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

/// Makes a body fail once nothing has arrived for [`SILENCE_MAX`].
fn limit_silence(body: Incoming) -> Body {
    let frames = stream::try_unfold(body, |mut body| async move {
        let next = timeout(SILENCE_MAX, body.frame()).await.map_err(|_elapsed| BodyError::Silent)?;
        let frame = next.transpose().map_err(BodyError::Broken)?;
        Ok(frame.map(|frame| (frame, body)))
    });
    BoxBody::new(StreamBody::new(frames))
}

fn disconnected(address: &Address, error: &(dyn StdError + 'static)) -> Error {
    lost(address).because(match io_kind(error) {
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
