//! The API server: the routes, web page and probes, with their access rules.

use std::{io, sync::Arc};

use axum::middleware;
use libcluster_engine::net::connection_limit;
use tokio::sync::Semaphore;

use super::{
    auth::{self, Authenticator},
    backend::Backend,
    connections::{Limits, Shutdown, serve_router},
    page, probes,
    problem::method_not_allowed,
    routes::{self, AppState},
    sse::EventEncoder,
};
use crate::net::{Listener, ListeningSocket};

/// Serves the API until `shutdown` completes, then closes the listener and the event streams. Other requests get
/// [`Limits::drain_max`] to finish.
///
/// # Errors
/// Fails if the listener is unusable. An error on a connection only closes that connection.
pub(crate) async fn serve(
    listener: Listener,
    backend: Arc<dyn Backend>,
    mut limits: Limits,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let authenticator = match listener.socket {
        ListeningSocket::Tcp(_) => {
            limits.connections_max = connection_limit(limits.connections_max, 4);
            let is_loopback = !listener.address().is_open();
            Some(Authenticator { access: listener.access.clone(), is_loopback })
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
        let router = match authenticator {
            Some(authenticator) => {
                let router =
                    router.layer(middleware::from_fn_with_state(authenticator.clone(), auth::authorize));
                router
                    .merge(public)
                    .layer(middleware::from_fn_with_state(authenticator, auth::check_host_and_origin))
            }
            None => router.merge(public),
        };
        routes::with_counters(router, &counters)
    };
    serve_router(listener, router, limits, shutdown).await
}
