//! The server on a socket. It has its own thread and runtime, so a test can stop it like a process.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
};

use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use test_support::server::{Authority, Pem};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    runtime,
    sync::oneshot,
};

use crate::server::ApiServer;

/// The server on 127.0.0.1. It ends when this value is dropped.
#[derive(Debug)]
pub struct Served {
    server: ApiServer,
    addr: SocketAddr,
    /// `None` means plain HTTP.
    identity: Arc<Mutex<Option<Identity>>>,
    /// Thread of the running server. It ends when the sender is dropped.
    thread: Mutex<Option<(oneshot::Sender<()>, JoinHandle<()>)>>,
}

#[derive(Debug)]
struct Identity {
    pem: Pem,
    ca_pem: String,
}

impl Served {
    /// Starts a server with a certificate of a new CA.
    #[must_use]
    pub fn tls(server: &ApiServer) -> Self {
        Self::new(server, Some(Identity::generate()))
    }

    /// Starts a server with a self-signed certificate.
    #[must_use]
    pub fn self_signed(server: &ApiServer, pem: &Pem) -> Self {
        Self::new(server, Some(Identity { pem: pem.clone(), ca_pem: pem.certificate.clone() }))
    }

    /// Starts a server without TLS.
    #[must_use]
    pub fn http(server: &ApiServer) -> Self {
        Self::new(server, None)
    }

    fn new(server: &ApiServer, identity: Option<Identity>) -> Self {
        let addr = (Ipv4Addr::LOCALHOST, test_support::free_port()).into();
        let identity = Arc::new(Mutex::new(identity));
        let served = Self { server: server.clone(), addr, identity, thread: Mutex::default() };
        served.restart();
        served
    }

    /// Returns the address of the server.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the URL of the server.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if lock(&self.identity).is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.addr)
    }

    /// Returns the CA certificate of a server with TLS.
    #[must_use]
    pub fn ca_pem(&self) -> String {
        lock(&self.identity).as_ref().expect("a server with TLS").ca_pem.clone()
    }

    /// Replaces the CA and the certificate. Open connections are not affected.
    pub fn rotate_ca(&self) {
        *lock(&self.identity) = Some(Identity::generate());
    }

    /// Stops the server like `kill -9`: the port is closed, and open connections break. The objects stay.
    pub fn stop(&self) {
        let Some((stop, thread)) = lock(&self.thread).take() else { return };
        drop(stop);
        // If the thread has panicked, its message was already printed.
        drop(thread.join());
    }

    /// Starts the server again, with the same port, CA and objects.
    pub fn restart(&self) {
        self.stop();
        let listener = std::net::TcpListener::bind(self.addr).expect("the port is free");
        listener.set_nonblocking(true).expect("a listener can be polled");
        let (server, identity) = (self.server.clone(), Arc::clone(&self.identity));
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.spawn(accept(listener, server, identity));
            drop(runtime.block_on(stopped));
        });
        *lock(&self.thread) = Some((stop, thread));
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Identity {
    fn generate() -> Self {
        let authority = Authority::generate();
        Self { pem: authority.server_pem("127.0.0.1"), ca_pem: authority.pem().to_owned() }
    }
}

async fn accept(listener: std::net::TcpListener, server: ApiServer, identity: Arc<Mutex<Option<Identity>>>) {
    let listener = TcpListener::from_std(listener).expect("a listener can be polled");
    while let Ok((stream, _)) = listener.accept().await {
        drop(stream.set_nodelay(true));
        let acceptor = lock(&identity).as_ref().map(|identity| identity.pem.acceptor());
        let server = server.clone();
        tokio::spawn(async move {
            let Some(acceptor) = acceptor else { return serve(stream, server).await };
            if let Ok(stream) = acceptor.accept(stream).await {
                serve(stream, server).await;
            }
        });
    }
}

/// Serves a connection until its end. Errors are ignored, because tests break connections on purpose.
async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, server: ApiServer) {
    let service = TowerToHyperService::new(server);
    drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
