//! Accepts and serves connections, within limits.
//!
//! Anyone who can reach a port can open connections. So that they can't crowd out the clients with credentials, each
//! connection has a [`Admission`], which decides whether it may stay.

use std::{
    cmp::Reverse,
    collections::HashMap,
    convert::Infallible,
    io,
    net::IpAddr,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{
    Router,
    http::{HeaderValue, Request, header::CONNECTION},
    response::{IntoResponse, Response},
};
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use libcluster_engine::net::connection_limit;
use parking_lot::Mutex;
use tokio::{
    net::{TcpListener, UnixListener},
    sync::watch,
    task::{AbortHandle, JoinSet, yield_now},
};

use super::{
    problem::{Problem, ProblemKind},
    response::is_event_stream,
};
use crate::{
    clock,
    net::{BoxedStream, ListenAddress, Listener, ListeningSocket, Tls},
};

/// How long to pause after `accept` fails, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The size of a connection's buffers, which also limits the size of the request headers.
const BUFFER_BYTES_MAX: usize = 16 * 1024;
/// The connection limit, provided that the process may open enough files.
const CONNECTIONS_MAX: usize = 4_096;
/// How many connections beyond [`Limits::connections_max`] get an error response. Any more are closed immediately.
const REJECTIONS_MAX: usize = 16;

/// Signals server shutdown. The sender never sends; it is just dropped.
pub(super) type Shutdown = watch::Receiver<()>;

/// The API's limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The maximum number of connections. A further one replaces an idle connection without credentials, or else
    /// receives status 503.
    ///
    /// Event streams may take up 15 of every 16 connections, which leaves room for other requests. Defaults to 4,096,
    /// capped at half the process's open file limit. A port gets at most a quarter.
    pub(crate) connections_max: usize,
    /// The timeout for reading request headers, and for idle connections.
    pub(crate) header_read_timeout: Duration,
    /// How often event streams send a keep-alive comment, which lets both sides detect a lost connection.
    ///
    /// The default is below the 5 s timeout of some clients, such as httpx.
    pub(crate) keep_alive_interval: Duration,
    /// The grace period for in-flight requests when the server stops.
    pub(crate) drain_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: connection_limit(CONNECTIONS_MAX, 2),
            header_read_timeout: Duration::from_secs(10),
            keep_alive_interval: Duration::from_secs(3),
            drain_max: Duration::from_secs(1),
        }
    }
}

impl Limits {
    /// Returns the maximum number of event streams. Any more receive status 503.
    pub(super) fn subscribers_max(&self) -> usize {
        self.connections_max.saturating_sub(self.connections_max.div_ceil(16))
    }
}

/// A connection's admission, which each of its requests has as an extension.
pub(super) type Client = Arc<Mutex<Admission>>;

/// What a connection's client has shown about itself.
#[derive(Debug, Clone, Copy)]
pub(super) enum Admission {
    /// It connected at this time, and hasn't been authorized. It gets a single response, so that it can't queue up work.
    Anonymous(Instant),
    /// It last made a request at this time, on a port that needs no credentials.
    Admitted(Instant),
    /// It has credentials or an open stream, so it is never closed to make room. The Unix socket counts as credentials.
    Protected,
}

/// Serves a router until `shutdown` completes, then closes the listener and the event streams. Other requests get
/// [`Limits::drain_max`] to finish.
pub(super) async fn serve_router(
    listener: Listener,
    router: impl FnOnce(&Shutdown) -> Router,
    limits: Limits,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let Listener { socket, file, access } = listener;
    let acceptor = Acceptor::new(socket)?;
    let (running, stopped) = watch::channel(());
    let mut connections = Connections {
        router: router(&stopped),
        shutdown: stopped,
        address: file.address.clone(),
        limits,
        is_overload_logged: false,
        tls: access.tls,
        tasks: JoinSet::new(),
        clients: Vec::new(),
    };
    connections.accept_until(&acceptor, shutdown).await;
    drop((acceptor, file, running));
    connections.drain().await;
    Ok(())
}

enum Acceptor {
    Unix(UnixListener),
    Tcp(TcpListener),
}

struct Connections {
    router: Router,
    shutdown: Shutdown,
    address: ListenAddress,
    limits: Limits,
    is_overload_logged: bool,
    /// Always `None` for a Unix socket, which has no access rules.
    tls: Option<Arc<Tls>>,
    /// One task per connection.
    tasks: JoinSet<()>,
    clients: Vec<OpenConnection>,
}

/// What the listener knows about a connection, so that it can choose one to close.
struct OpenConnection {
    task: AbortHandle,
    client: Client,
    /// The client's address, or `None` on a Unix socket.
    peer: Option<IpAddr>,
}

/// One connection.
struct Connection {
    router: Router,
    client: Client,
    limits: Limits,
    shutdown: Shutdown,
}

impl Acceptor {
    fn new(socket: ListeningSocket) -> io::Result<Self> {
        match socket {
            ListeningSocket::Unix(listener) => {
                listener.set_nonblocking(true)?;
                UnixListener::from_std(listener).map(Self::Unix)
            }
            ListeningSocket::Tcp(listener) => {
                listener.set_nonblocking(true)?;
                TcpListener::from_std(listener).map(Self::Tcp)
            }
        }
    }

    async fn accept(&self) -> io::Result<(BoxedStream, Option<IpAddr>)> {
        match self {
            Self::Unix(listener) => Ok((Box::new(listener.accept().await?.0), None)),
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                // Send events immediately rather than waiting to fill a packet.
                stream.set_nodelay(true)?;
                Ok((Box::new(stream), Some(peer.ip())))
            }
        }
    }
}

impl Connections {
    async fn accept_until(&mut self, acceptor: &Acceptor, shutdown: impl Future<Output = ()>) {
        let mut shutdown = pin!(shutdown);
        let mut failure = None;
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut shutdown => return,
                Some(_ended) = self.tasks.join_next() => continue,
                accepted = acceptor.accept() => accepted,
            };
            match accepted {
                Ok((socket, peer)) => {
                    failure = None;
                    self.admit(socket, peer);
                    // Let the request be handled before a flood makes its connection the oldest.
                    yield_now().await;
                }
                Err(error) if affects_one_connection(&error) => {}
                Err(error) => {
                    let kind = (error.kind(), error.raw_os_error());
                    if failure.replace(kind) != Some(kind) {
                        tracing::warn!(err = %error, "cannot accept connections to the API");
                    }
                    tokio::select! { () = &mut shutdown => return, () = tokio::time::sleep(ACCEPT_PAUSE) => {} }
                }
            }
        }
    }

    fn admit(&mut self, socket: BoxedStream, peer: Option<IpAddr>) {
        self.clients.retain(|open| !open.task.is_finished());
        let is_full = self.clients.len() >= self.limits.connections_max;
        self.log_overload(is_full);
        if is_full {
            self.make_room();
        }

        let router = match self.clients.len().checked_sub(self.limits.connections_max) {
            None => self.router.clone(),
            Some(..REJECTIONS_MAX) => Router::new().fallback(too_many_connections),
            Some(_) => return,
        };
        let client = Arc::new(Mutex::new(match self.address {
            ListenAddress::Unix(_) => Admission::Protected,
            ListenAddress::Tcp(_) => Admission::Anonymous(clock::now().instant),
        }));
        let connection = Connection {
            router,
            client: Arc::clone(&client),
            limits: self.limits,
            shutdown: self.shutdown.clone(),
        };
        let task = match &self.tls {
            Some(tls) => self.tasks.spawn(connection.serve_tls(Arc::clone(tls), socket)),
            None => self.tasks.spawn(connection.serve(socket)),
        };
        self.clients.push(OpenConnection { task, client, peer });
    }

    /// Closes the longest idle connection of the address that has the most unprotected ones. A flood thus replaces its
    /// own connections, rather than that of a probe whose request is still on its way.
    fn make_room(&mut self) {
        let mut counts = HashMap::<_, usize>::new();
        let mut unprotected = Vec::new();
        for (index, open) in self.clients.iter().enumerate() {
            let admission = *open.client.lock();
            if let Admission::Anonymous(since) | Admission::Admitted(since) = admission {
                *counts.entry(open.peer).or_default() += 1;
                unprotected.push((open.peer, since, index));
            }
        }

        let chosen =
            unprotected.into_iter().min_by_key(|(peer, since, _)| (Reverse(counts.get(peer)), *since));
        if let Some((.., index)) = chosen {
            self.clients.swap_remove(index).task.abort();
        }
    }

    /// Logs an overload once, and not again until the connection count has fallen to half the limit.
    fn log_overload(&mut self, is_overloaded: bool) {
        let connections_max = self.limits.connections_max;
        if is_overloaded && !self.is_overload_logged {
            tracing::warn!(address = %self.address, connections_max, "too many API connections");
            self.is_overload_logged = true;
        } else if self.tasks.len() <= connections_max / 2 {
            self.is_overload_logged = false;
        }
    }

    async fn drain(mut self) {
        let drained = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(self.limits.drain_max, drained).await.is_err() {
            tracing::debug!(connections = self.tasks.len(), "closing API connections that did not finish");
        }
        self.tasks.shutdown().await;
    }
}

impl Connection {
    async fn serve(mut self, socket: BoxedStream) {
        let service =
            service_fn(move |request| respond(self.router.clone(), Arc::clone(&self.client), request));
        let serving = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.header_read_timeout)
            .max_buf_size(BUFFER_BYTES_MAX)
            .serve_connection(TokioIo::new(socket), service);
        let mut serving = pin!(serving);
        let ended = tokio::select! {
            ended = &mut serving => ended,
            _running_dropped = self.shutdown.changed() => {
                serving.as_mut().graceful_shutdown();
                serving.await
            }
        };
        if let Err(error) = ended {
            // Usually the client just disconnected, which an operator can do nothing about.
            tracing::debug!(err = %error, "API connection failed");
        }
    }

    async fn serve_tls(self, tls: Arc<Tls>, socket: BoxedStream) {
        let verified_with = tls.client_ca_version();
        let accepted = tokio::time::timeout(self.limits.header_read_timeout, tls.accept(socket)).await;
        let socket = match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(socket) => socket,
            Err(error) => return tracing::debug!(err = %error, "TLS handshake with an API client failed"),
        };
        if !tls.requires_client_certificates() {
            return self.serve(socket).await;
        }

        // Only a handshake verifies a certificate, so a client whose CA was removed could otherwise stay forever.
        let interval = self.limits.keep_alive_interval;
        let client_ca_changed = async {
            while tls.client_ca_version() == verified_with {
                tokio::time::sleep(interval).await;
            }
        };
        tokio::select! {
            () = self.serve(socket) => {}
            () = client_ca_changed => tracing::debug!("closing an API connection, because client_ca has changed"),
        }
    }
}

/// Answers a request, and decides whether its connection stays open for another.
async fn respond(
    router: Router,
    client: Client,
    mut request: Request<Incoming>,
) -> Result<Response, Infallible> {
    request.extensions_mut().insert(Arc::clone(&client));
    let mut response = TowerToHyperService::new(router).call(request).await?;

    let is_stream = is_event_stream(&response);
    let mut admission = client.lock();
    match *admission {
        Admission::Anonymous(_) => {}
        // The connection ends with its stream, and so does its protection.
        Admission::Admitted(_) if is_stream => *admission = Admission::Protected,
        Admission::Admitted(_) | Admission::Protected => return Ok(response),
    }
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    Ok(response)
}

async fn too_many_connections() -> impl IntoResponse {
    let close = [(CONNECTION, HeaderValue::from_static("close"))];
    (close, Problem::of(ProblemKind::TooManyConnections, "too many connections").with_help("try again later"))
}

fn affects_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, NotConnected};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | NotConnected)
}
