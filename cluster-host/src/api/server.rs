//! The API server: the routes, web page and probes, with their access rules.

use std::{io, sync::Arc};

use axum::middleware;
use tokio::sync::Semaphore;

use super::{
    auth::{self, Guard},
    backend::Backend,
    connections::{Limits, Shutdown, serve_router},
    page, probes,
    problem::method_not_allowed,
    routes::{self, AppState},
    sse::EventEncoder,
};
use crate::{
    net::{Listener, ListeningSocket},
    platform,
};

/// Serves the API until `shutdown` completes, then closes the listener and the event streams. Other requests get
/// [`Limits::drain_max`] to finish.
///
/// # Examples
///
/// ```
/// use std::sync::Arc;
///
/// use cluster_host::{Config, Host, PluginRegistry, Listener, api::{Limits, serve}};
/// use tokio::{io::{AsyncReadExt as _, AsyncWriteExt as _}, net::TcpStream, sync::oneshot};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// // `HostBuilder::listen` uses the default limits. This server has its own.
/// let host = Host::builder(Config::default(), PluginRegistry::new()).start()?;
/// let listener = Listener::bind(&"127.0.0.1:0".parse()?)?;
/// let address = listener.address().to_string();
/// let mut limits = Limits::default();
/// limits.connections_max = 10;
/// let (stop, stopped) = oneshot::channel::<()>();
/// let shutdown = async { drop(stopped.await) };
/// let server = tokio::spawn(serve(listener, Arc::new(host.handle().clone()), limits, shutdown));
///
/// let mut client = TcpStream::connect(&address).await?;
/// let request = format!("GET /v1/members HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
/// client.write_all(request.as_bytes()).await?;
/// let mut answer = String::new();
/// client.read_to_string(&mut answer).await?;
/// assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(r#""members":[]"#));
///
/// drop(stop);
/// server.await??;
/// host.stop().await;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// Fails if the listener is unusable. An error on a connection only closes that connection.
pub async fn serve(
    listener: Listener,
    backend: Arc<dyn Backend>,
    mut limits: Limits,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let guard = match listener.socket {
        ListeningSocket::Tcp(_) => {
            limits.connections_max = platform::connection_limit(limits.connections_max, 4);
            let is_loopback = !listener.address().is_open();
            Some(Guard { access: listener.access.clone(), is_loopback })
        }
        ListeningSocket::Unix(_) => None,
    };
    let router = |shutdown: &Shutdown| {
        let counters = Arc::clone(backend.api_counters());
        let state = AppState {
            backend,
            subscribers: Arc::new(Semaphore::new(limits.subscribers_max())),
            encoder: EventEncoder::default(),
            shutdown: shutdown.clone(),
            keep_alive_interval: limits.keep_alive_interval,
        };
        // The web page and the probes contain no secrets, and need no token.
        let public = page::router().merge(probes::router(Arc::clone(&state.backend)));
        let public = public.method_not_allowed_fallback(method_not_allowed);
        let router = routes::router(Arc::new(state));
        let router = match guard {
            Some(guard) => {
                let router = router.layer(middleware::from_fn_with_state(guard.clone(), auth::authorize));
                router.merge(public).layer(middleware::from_fn_with_state(guard, auth::check_host_and_origin))
            }
            None => router.merge(public),
        };
        routes::with_counters(router, &counters)
    };
    serve_router(listener, router, limits, shutdown).await
}
