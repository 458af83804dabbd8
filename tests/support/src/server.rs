//! An HTTP server on loopback for tests, with or without TLS. A function of the test returns the responses,
//! and the server records all requests. [`Server::raw`] is for servers that violate HTTP.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fmt,
    future::Future,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response, body::Bytes, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    runtime,
    sync::oneshot,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

pub use crate::certificates::{Authority, Pem};

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Time after which an open connection is closed.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A request that the server received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedRequest {
    /// Method and path, such as `GET /v1/nodes?page=2`.
    pub line: String,
    /// Headers by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Body of the request.
    pub body: String,
    /// Number of the connection. The first connection has the number 1.
    pub connection: usize,
}

/// A response to a request.
#[derive(Debug, Clone, Default)]
pub struct Reply {
    status: u16,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

/// A running HTTP server. It ends when this value is dropped.
pub struct Server {
    address: SocketAddr,
    scheme: &'static str,
    requests: Arc<Mutex<Vec<ReceivedRequest>>>,
    /// Ends the server when it is dropped.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

type Handler = Arc<dyn Fn(&ReceivedRequest) -> Reply + Send + Sync>;

impl Reply {
    /// Creates a response with a status and a body.
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: Vec::new(), body: body.into() }
    }

    /// Creates a response with status 200 and a body.
    pub fn ok(body: impl Into<Vec<u8>>) -> Self {
        Self::new(200, body)
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }
}

impl Server {
    /// Starts a server without TLS. `handler` returns the response to each request.
    pub fn http(handler: impl Fn(&ReceivedRequest) -> Reply + Send + Sync + 'static) -> Self {
        Self::start(ANY_PORT, None, Arc::new(handler))
    }

    /// Starts a server without TLS at an address.
    pub fn at(
        address: SocketAddr,
        handler: impl Fn(&ReceivedRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::start(address, None, Arc::new(handler))
    }

    /// Starts a server with TLS. [`Authority::server`] creates the `acceptor`.
    pub fn https(
        acceptor: TlsAcceptor,
        handler: impl Fn(&ReceivedRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::start(ANY_PORT, Some(acceptor), Arc::new(handler))
    }

    /// Starts a server that calls `handler` for each connection, in a new thread.
    ///
    /// # Panics
    ///
    /// If the server cannot listen.
    pub fn raw(handler: impl Fn(TcpStream) -> io::Result<()> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port on loopback");
        let address = listener.local_addr().expect("a listener has an address");
        let handler = Arc::new(handler);
        // This thread runs until the process ends, because nothing can interrupt `incoming`.
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let handler = Arc::clone(&handler);
                thread::spawn(move || drop(handler(stream)));
            }
        });
        Self { address, scheme: "http", requests: Arc::default(), stop: None, thread: None }
    }

    /// Returns the URL of a path on this server.
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", self.scheme, self.address)
    }

    /// Returns all requests so far.
    #[must_use]
    pub fn requests(&self) -> Vec<ReceivedRequest> {
        lock(&self.requests).clone()
    }

    fn start(address: SocketAddr, acceptor: Option<TlsAcceptor>, handler: Handler) -> Self {
        let listener = TcpListener::bind(address).expect("a free port");
        listener.set_nonblocking(true).expect("a listener can be polled");
        let address = listener.local_addr().expect("a listener has an address");
        let (stop, stopped) = oneshot::channel();
        let requests = Arc::default();
        let scheme = if acceptor.is_some() { "https" } else { "http" };
        let connection_state = ConnectionState { handler, requests: Arc::clone(&requests), connection: 0 };
        let thread = thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime can be made").block_on(async move {
                tokio::select! {
                    _ = stopped => {}
                    () = accept(listener, acceptor, connection_state) => {}
                }
            });
        });
        Self { address, scheme, requests, stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, its message was already printed.
            drop(thread.join());
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}

#[derive(Clone)]
struct ConnectionState {
    handler: Handler,
    requests: Arc<Mutex<Vec<ReceivedRequest>>>,
    connection: usize,
}

impl ConnectionState {
    async fn respond(self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        let (parts, body) = request.into_parts();
        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let headers = parts.headers.iter().map(|(name, value)| (name.to_string(), text(value.as_bytes())));
        let received = ReceivedRequest {
            line: format!("{} {}", parts.method, parts.uri),
            headers: headers.collect(),
            body: text(&body),
            connection: self.connection,
        };
        lock(&self.requests).push(received.clone());
        let reply = (self.handler)(&received);
        let mut response = Response::builder().status(reply.status);
        for (name, value) in &reply.headers {
            response = response.header(name, value);
        }
        Ok(response.body(Full::new(reply.body.into())).expect("the response must have valid headers"))
    }
}

async fn accept(listener: TcpListener, acceptor: Option<TlsAcceptor>, mut connection_state: ConnectionState) {
    let listener = tokio::net::TcpListener::from_std(listener).expect("a listener can be polled");
    while let Ok((stream, _)) = listener.accept().await {
        connection_state.connection += 1;
        let (acceptor, connection_state) = (acceptor.clone(), connection_state.clone());
        tokio::spawn(async move {
            match acceptor {
                // Some tests expect that the TLS handshake fails, so ignore errors.
                Some(acceptor) => {
                    if let Ok(stream) = acceptor.accept(stream).await {
                        serve(stream, connection_state).await;
                    }
                }
                None => serve(stream, connection_state).await,
            }
        });
    }
}

fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    connection_state: ConnectionState,
) -> impl Future<Output = ()> {
    let service = service_fn(move |request| connection_state.clone().respond(request));
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
    async move { drop(timeout(IDLE_MAX, connection).await) }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
