//! Probes and metrics: `/healthz`, `/ready` and `/metrics`.
//!
//! The responses contain no node names or addresses, so they need no token and can be exposed to other machines.
//!
//! | path | response |
//! |---|---|
//! | `/healthz` | 200 if the controller responds, even before the first node is found |
//! | `/ready` | 200, or 503 with the reason |
//! | `/metrics` | [`metrics`] in the Prometheus text format |

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use axum::{Router, extract::State, http::Uri, response::Response, routing::get};

use super::{
    backend::Backend,
    connections::{Limits, Overload, serve_router},
    problem::{Problem, ProblemKind, method_not_allowed},
    response::{TEXT, respond},
};
use crate::net::Listener;

/// How long a healthy controller may take to respond.
const CONTROLLER_RESPONSE_MAX: Duration = Duration::from_secs(2);
/// Maximum number of connections.
const CONNECTIONS_MAX: usize = 64;

/// Serves only the probes and metrics until `shutdown` completes. At the connection limit, the oldest connection is
/// closed.
///
/// # Examples
///
/// ```
/// use std::{future::pending, sync::Arc};
///
/// use cluster_host::{Config, Host, PluginRegistry, Listener, api::serve_probes};
/// use tokio::{io::{AsyncReadExt as _, AsyncWriteExt as _}, net::TcpStream};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let host = Host::builder(Config::default(), PluginRegistry::new()).start()?;
/// let listener = Listener::bind_probes(&"127.0.0.1:0".parse()?)?;
/// let address = listener.address().to_string();
/// let server = tokio::spawn(serve_probes(listener, Arc::new(host.handle().clone()), pending()));
///
/// for (path, status) in [("/healthz", "HTTP/1.1 200"), ("/v1/members", "HTTP/1.1 404")] {
///     let mut client = TcpStream::connect(&address).await?;
///     let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
///     client.write_all(request.as_bytes()).await?;
///     let mut answer = String::new();
///     client.read_to_string(&mut answer).await?;
///     assert!(answer.starts_with(status), "{answer}");
/// }
/// server.abort();
/// host.stop().await;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// Fails if the listener is unusable.
pub async fn serve_probes(
    listener: Listener,
    backend: Arc<dyn Backend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let limits = Limits { connections_max: CONNECTIONS_MAX, ..Limits::default() };
    let overload = Overload::CloseOldest(VecDeque::new());
    let router = router(backend).fallback(unknown_path).method_not_allowed_fallback(method_not_allowed);
    serve_router(listener, |_shutdown| router, limits, overload, shutdown).await
}

/// Returns the routes, which are also part of the API.
pub(super) fn router<S: Clone + Send + Sync + 'static>(backend: Arc<dyn Backend>) -> Router<S> {
    let router = Router::new().route("/healthz", get(healthz)).route("/ready", get(ready));
    #[cfg(feature = "metrics")]
    let router = router.route("/metrics", get(exposition));
    router.with_state(backend)
}

async fn healthz(State(backend): State<Arc<dyn Backend>>) -> Result<Response, Problem> {
    check_controller(&*backend, CONTROLLER_RESPONSE_MAX).await?;
    Ok(respond(TEXT, "ok\n"))
}

async fn ready(State(backend): State<Arc<dyn Backend>>) -> Result<Response, Problem> {
    check_controller(&*backend, CONTROLLER_RESPONSE_MAX).await?;
    let ready = backend.ready().map_err(|error| Problem::of(ProblemKind::NotReady, error))?;
    Ok(respond(TEXT, format!("{ready}\n")))
}

#[cfg(feature = "metrics")]
async fn exposition(State(backend): State<Arc<dyn Backend>>) -> Result<Response, Problem> {
    use super::metrics;

    let text = metrics::exposition(&*backend);
    let text = text.map_err(|error| Problem::of(ProblemKind::InternalError, error))?;
    Ok(respond(metrics::CONTENT_TYPE, text))
}

async fn check_controller(backend: &dyn Backend, limit: Duration) -> Result<(), Problem> {
    let unavailable =
        |detail: &str| Problem::of(ProblemKind::Unavailable, detail).with_help("see the log of cluster-host");
    match tokio::time::timeout(limit, backend.alive()).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(unavailable("cluster-host is stopping, or its controller has failed")),
        Err(_elapsed) => {
            let seconds = limit.as_secs();
            Err(unavailable(&format!("the controller of cluster-host does not respond within {seconds} s")))
        }
    }
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("the path {} does not exist", uri.path());
    Problem::of(ProblemKind::UnknownPath, detail).with_help("use /healthz, /ready or /metrics")
}

#[cfg(test)]
mod tests;
