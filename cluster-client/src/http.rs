//! Sends HTTP requests to the daemon.

use std::{
    error::Error as StdError, io, iter::successors, os::unix::fs::MetadataExt as _, path::Path,
    time::Duration,
};

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    Method, Request, StatusCode,
    body::{Bytes, Incoming},
    client::conn::http1,
    header::{AUTHORIZATION, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    time::timeout,
};

use crate::{
    address::{Address, SERVICE_DIRECTORY},
    error::{Error, ErrorKind},
    json::Problem,
    sse::{Message, Parser},
};

/// Time for the connection, and again for the beginning of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a request that changes something. A reload may start every plugin.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time without any bytes on an event stream. The daemon sends a comment every 15 s.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Maximum size of the body of an error.
const PROBLEM_BYTES_MAX: usize = 64 * 1024;
/// Beginning of the types of problems.
const PROBLEM_PREFIX: &str = "urn:problem-type:cluster-host:";
/// Characters that are encoded in the path and the query of a URL.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@').remove(b':');

/// Address and credentials of one daemon. Each request uses a new connection.
#[derive(Debug, Clone)]
pub(crate) struct HttpClient {
    pub(crate) address: Address,
    /// Whether the address is the default one, where another user may have placed a socket.
    pub(crate) is_default: bool,
    pub(crate) authorization: Option<HeaderValue>,
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<std::sync::Arc<rustls::ClientConfig>>,
}

/// Body of a successful response.
#[derive(Debug, Clone)]
pub struct Response(Bytes);

/// An open response of `/v1/events`.
#[derive(Debug)]
pub(crate) struct EventStream {
    address: Address,
    body: Incoming,
    parser: Parser,
}

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl HttpClient {
    pub(crate) async fn get(&self, path: &str) -> Result<Response, Error> {
        let body = self.request(Method::GET, path, RESPONSE_TIMEOUT, None).await?;
        self.collect(body).await
    }

    pub(crate) async fn post(&self, path: &str) -> Result<Response, Error> {
        let body = self.request(Method::POST, path, CHANGE_TIMEOUT, None).await?;
        self.collect(body).await
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        json: Option<&serde_json::Value>,
    ) -> Result<Response, Error> {
        let body = self.request(method, path, CHANGE_TIMEOUT, json).await?;
        self.collect(body).await
    }

    pub(crate) async fn open_events(&self, since: Option<&str>, follow: bool) -> Result<EventStream, Error> {
        let since = since.map(|since| format!("&since={}", encode(since))).unwrap_or_default();
        let path = format!("/v1/events?follow={follow}{since}");
        let body = self.request(Method::GET, &path, RESPONSE_TIMEOUT, None).await?;
        Ok(EventStream { address: self.address.clone(), body, parser: Parser::default() })
    }

    async fn collect(&self, body: Incoming) -> Result<Response, Error> {
        let body = body.collect().await.map_err(|error| disconnected(&self.address, &error))?;
        Ok(Response(body.to_bytes()))
    }

    /// Returns the body of a response with the status 200. Any other status is an error.
    async fn request(
        &self,
        method: Method,
        path: &str,
        limit: Duration,
        json: Option<&serde_json::Value>,
    ) -> Result<Incoming, Error> {
        let timed_out = |_elapsed| {
            let seconds = limit.as_secs();
            self.unreachable(ErrorKind::TimedOut, format!("no response within {seconds} s")).with_help(
                "check that the process at this address is cluster-host, and that it does not hang",
            )
        };
        let socket = timeout(RESPONSE_TIMEOUT, self.connect()).await.map_err(timed_out)??;
        let response =
            timeout(limit, self.exchange(socket, method, path, json)).await.map_err(timed_out)??;
        let status = response.status();
        if status == StatusCode::OK {
            return Ok(response.into_body());
        }
        let body = Limited::new(response.into_body(), PROBLEM_BYTES_MAX).collect().await;
        let body = body.map(http_body_util::Collected::to_bytes).unwrap_or_default();
        Err(rejected(status, &body))
    }

    async fn exchange(
        &self,
        socket: Box<dyn Socket>,
        method: Method,
        path: &str,
        json: Option<&serde_json::Value>,
    ) -> Result<hyper::Response<Incoming>, Error> {
        let failed = |error: hyper::Error| self.unreachable(ErrorKind::ConnectionFailed, causes(&error));
        let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await.map_err(failed)?;
        // The task ends when both the sender and the body are dropped.
        tokio::spawn(connection);
        let host = match &self.address {
            Address::Unix(_) => "localhost",
            Address::Http(authority) | Address::Https(authority) => authority,
        };
        let mut request = Request::builder().method(method).uri(path).header(HOST, host);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(Bytes::from(json.map(ToString::to_string).unwrap_or_default())));
        let request = request.map_err(|error| self.unreachable(ErrorKind::ConnectionFailed, error))?;
        sender.send_request(request).await.map_err(failed)
    }

    async fn connect(&self) -> Result<Box<dyn Socket>, Error> {
        let connected: io::Result<Box<dyn Socket>> = match &self.address {
            Address::Unix(path) => {
                self.check_owner(path)?;
                UnixStream::connect(path).await.map(|socket| Box::new(socket) as _)
            }
            Address::Http(authority) => {
                TcpStream::connect(authority).await.map(|socket| Box::new(socket) as _)
            }
            #[cfg(feature = "tls")]
            Address::Https(authority) => self.connect_tls(authority).await,
            #[cfg(not(feature = "tls"))]
            Address::Https(_) => Err(io::Error::other("the feature `tls` of cluster-client is disabled")),
        };
        connected.map_err(|error| match (error.kind(), &self.address) {
            (io::ErrorKind::NotFound, Address::Unix(_)) => self.not_running("the socket does not exist"),
            (io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused, _) => {
                self.not_running("no process listens there")
            }
            (io::ErrorKind::PermissionDenied, Address::Unix(path)) => {
                let user = owner(path).map_or_else(String::new, |owner| format!(" (user id {owner})"));
                self.unreachable(ErrorKind::PermissionDenied, "permission denied")
                    .with_help(format!("run the command as the user of the daemon{user}"))
            }
            _ => self.unreachable(ErrorKind::ConnectionFailed, error),
        })
    }

    #[cfg(feature = "tls")]
    async fn connect_tls(&self, authority: &str) -> io::Result<Box<dyn Socket>> {
        use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

        let config = self.tls.clone().ok_or_else(|| io::Error::other("no CA certificates are set"))?;
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
        let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let socket = TcpStream::connect(authority).await?;
        Ok(Box::new(TlsConnector::from(config).connect(name, socket).await?))
    }

    /// Rejects a socket at the default address if its owner is neither this user nor root, because any user can create
    /// a file in `/tmp`. The service runs as its own user, but only root can create its directory.
    fn check_owner(&self, path: &Path) -> Result<(), Error> {
        let user = rustix::process::geteuid().as_raw();
        let other = owner(path).filter(|owner| *owner != user && *owner != 0);
        match other {
            Some(owner) if self.is_default && !path.starts_with(SERVICE_DIRECTORY) => {
                let cause = format!("the socket belongs to user id {owner}, not to you or root");
                Err(self.unreachable(ErrorKind::UntrustedSocket, cause).with_help(format!(
                    "if you trust that user, set the address explicitly: --api {}",
                    self.address
                )))
            }
            _ => Ok(()),
        }
    }

    fn not_running(&self, cause: &str) -> Error {
        self.unreachable(ErrorKind::NotRunning, cause).with_help(
            "start the daemon with 'cluster-host run --config FILE', or set its address with --api or CLUSTER_HOST_API",
        )
    }

    fn unreachable(&self, kind: ErrorKind, cause: impl std::fmt::Display) -> Error {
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
    /// Waits for the next message. Returns `None` when the daemon ends the stream. If the future is dropped, no message
    /// is lost.
    pub(crate) async fn next_message(&mut self) -> Result<Option<Message>, Error> {
        loop {
            if let Some(message) = self.parser.next_message() {
                return Ok(Some(message));
            }
            match timeout(SILENCE_MAX, self.body.frame()).await {
                Ok(None) => return Ok(None),
                Ok(Some(Ok(frame))) => {
                    if let Some(bytes) = frame.data_ref() {
                        self.parser.push(bytes);
                    }
                }
                Ok(Some(Err(error))) => return Err(disconnected(&self.address, &error)),
                Err(_elapsed) => {
                    let cause = format!("it sent nothing for {} s", SILENCE_MAX.as_secs());
                    return Err(lost(&self.address).because(cause));
                }
            }
        }
    }
}

pub(crate) fn lost(address: &Address) -> Error {
    Error::new(ErrorKind::Disconnected, format!("lost the connection to cluster-host at {address}"))
}

fn rejected(status: StatusCode, body: &[u8]) -> Error {
    let code = status.as_u16();
    let Ok(problem) = serde_json::from_slice::<Problem>(body) else {
        let kind = ErrorKind::Rejected { status: code, problem: String::new() };
        return Error::new(kind, format!("the server responded with {status}"));
    };
    let Problem { kind, detail, help, .. } = problem;
    let problem = kind.strip_prefix(PROBLEM_PREFIX).unwrap_or(&kind).to_owned();
    Error { kind: ErrorKind::Rejected { status: code, problem }, message: detail, cause: None, help }
}

fn disconnected(address: &Address, error: &hyper::Error) -> Error {
    let is_end = |error: &io::Error| {
        matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
    };
    let has_ended =
        error.is_incomplete_message() || chain(error).any(|error| error.downcast_ref().is_some_and(is_end));
    let cause = if has_ended { "it ended in the middle of a response".to_owned() } else { causes(error) };
    lost(address).because(cause)
}

/// Returns the error and its sources in one line.
fn causes(error: &hyper::Error) -> String {
    chain(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn chain(error: &hyper::Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    successors(Some(error as &(dyn StdError + 'static)), |error| (*error).source())
}

fn owner(path: &Path) -> Option<u32> {
    std::fs::metadata(path).ok().map(|metadata| metadata.uid())
}

/// Encodes a string for the path or the query of a URL.
pub fn encode(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, ENCODED)
}

#[cfg(test)]
mod tests;
