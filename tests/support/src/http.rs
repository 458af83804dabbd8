//! An HTTP client for tests: one connection for each request, over a port of loopback or a Unix socket.

use std::{
    fmt,
    io::{self, BufReader, Read},
    path::PathBuf,
    time::Duration,
};

pub use http::{Request, Response};
use http::{StatusCode, header::HOST};
use http_body_util::BodyExt as _;
use hyper::{
    body::{Bytes, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    runtime::{self, Runtime},
    time::timeout,
};

use crate::wait::DEADLINE;

/// A client of one server.
#[derive(Debug, Clone)]
pub struct Client {
    address: Address,
    timeout: Duration,
}

#[derive(Debug, Clone)]
enum Address {
    Port(u16),
    Socket(PathBuf),
}

/// The body of a response. Reading waits for each part to arrive.
pub type Body = BufReader<Chunks>;

/// A reader that returns the parts of a body as they arrive.
pub struct Chunks {
    runtime: Runtime,
    body: Incoming,
    chunk: Bytes,
    timeout: Duration,
}

impl Client {
    /// Returns a client of the server at a port of 127.0.0.1.
    #[must_use]
    pub fn port(port: u16) -> Self {
        Self { address: Address::Port(port), timeout: DEADLINE }
    }

    /// Returns a client of the server at a Unix socket.
    pub fn socket(path: impl Into<PathBuf>) -> Self {
        Self { address: Address::Socket(path.into()), timeout: DEADLINE }
    }

    /// Sets the longest time until the response, and between two parts of its body. The default is
    /// [`DEADLINE`].
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Requests a path and returns the complete response, whatever its status.
    ///
    /// # Errors
    ///
    /// The server cannot be reached, closes the connection, or does not respond in time.
    pub fn get(&self, path: &str) -> io::Result<Response<String>> {
        self.send(Request::get(path).body(String::new()).map_err(io::Error::other)?)
    }

    /// Sends a request and returns the complete response, whatever its status.
    ///
    /// # Errors
    ///
    /// Like [`Client::get`].
    pub fn send(&self, request: Request<String>) -> io::Result<Response<String>> {
        let (parts, mut body) = self.begin(request)?.into_parts();
        let mut text = String::new();
        body.read_to_string(&mut text)?;
        Ok(Response::from_parts(parts, text))
    }

    /// Requests a path and returns the body as a stream.
    ///
    /// # Errors
    ///
    /// Like [`Client::get`], or if the status is not 200.
    pub fn stream(&self, path: &str) -> io::Result<Body> {
        let response = self.begin(Request::get(path).body(String::new()).map_err(io::Error::other)?)?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            status => Err(io::Error::other(status.to_string())),
        }
    }

    fn begin(&self, mut request: Request<String>) -> io::Result<Response<Body>> {
        let host = match self.address {
            Address::Port(port) => format!("127.0.0.1:{port}"),
            Address::Socket(_) => "localhost".to_owned(),
        };
        let host = host.parse().map_err(io::Error::other)?;
        request.headers_mut().entry(HOST).or_insert(host);
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let response = runtime.block_on(async {
            let exchange = async {
                match &self.address {
                    Address::Port(port) => {
                        exchange(TcpStream::connect(("127.0.0.1", *port)).await?, request).await
                    }
                    Address::Socket(path) => exchange(UnixStream::connect(path).await?, request).await,
                }
            };
            timeout(self.timeout, exchange).await?
        })?;
        let timeout = self.timeout;
        Ok(response.map(|body| BufReader::new(Chunks { runtime, body, chunk: Bytes::new(), timeout })))
    }
}

async fn exchange<S>(stream: S, request: Request<String>) -> io::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // This task only runs while the response is read, and ends with its runtime.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(io::Error::other)
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let frame = self.runtime.block_on(async { timeout(self.timeout, self.body.frame()).await })?;
            match frame.transpose().map_err(io::Error::other)? {
                // Ignore trailers.
                Some(frame) => self.chunk = frame.into_data().unwrap_or_default(),
                None => return Ok(0),
            }
        }
        let bytes = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer.iter_mut().zip(&bytes).for_each(|(to, from)| *to = *from);
        Ok(bytes.len())
    }
}

impl fmt::Debug for Chunks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chunks").finish_non_exhaustive()
    }
}
