//! Probes and metrics: `/healthz`, `/ready` and `/metrics`.
//!
//! The responses name no other daemon's nodes, so they need no token and can be exposed to other machines.
//! A request still makes the daemon count its members, so a firewall should admit only the kubelet and Prometheus.
//!
//! | path | response |
//! |---|---|
//! | `/healthz` | 200 if the controller responds, even before the first node is found |
//! | `/ready` | 200, or 503 with the reason; `?instance=NAME` asks about a service |
//! | `/metrics` | [`metrics`] in the Prometheus text format |

use std::{io, sync::Arc, time::Duration};

#[cfg(feature = "metrics")]
use axum::body::Bytes;
use axum::{Router, extract::State, http::Uri, response::Response, routing::get};
use libcluster_engine::net::connection_limit;

use super::{
    backend::Backend,
    connections::{Limits, serve_router},
    problem::{Problem, ProblemKind, method_not_allowed},
    response::{TEXT, respond},
};
use crate::{clock, net::Listener, shared_call::SharedCall, status::local_nodes};

/// How long a healthy controller may take to respond.
const CONTROLLER_RESPONSE_MAX: Duration = Duration::from_secs(2);
/// How long the controller's response stands, so that a flood of probes doesn't become a flood of commands.
const CONTROLLER_RESPONSE_AGE_MAX: Duration = Duration::from_millis(50);
/// Maximum number of connections.
const CONNECTIONS_MAX: usize = 64;

/// What the handlers share. Anyone can send these requests, so concurrent ones share their work.
#[derive(Clone)]
struct Probes {
    backend: Arc<dyn Backend>,
    controller: SharedCall<bool>,
    #[cfg(feature = "metrics")]
    scrape: SharedCall<Result<Bytes, Problem>>,
    #[cfg(feature = "metrics")]
    hashes: Arc<super::metrics::MemberHashes>,
}

/// Serves only the probes and metrics until `shutdown` completes. At the connection limit, a new connection replaces
/// the longest idle one from the address that has the most.
///
/// # Errors
/// Fails if the listener is unusable.
pub(crate) async fn serve_probes(
    listener: Listener,
    backend: Arc<dyn Backend>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let limits = Limits { connections_max: connection_limit(CONNECTIONS_MAX, 16), ..Limits::default() };
    let router = router(backend).fallback(unknown_path).method_not_allowed_fallback(method_not_allowed);
    serve_router(listener, |_shutdown| router, limits, shutdown).await
}

/// Returns the routes, which are also part of the API.
pub(super) fn router<S: Clone + Send + Sync + 'static>(backend: Arc<dyn Backend>) -> Router<S> {
    let router = Router::new().route("/healthz", get(healthz)).route("/ready", get(ready));
    #[cfg(feature = "metrics")]
    let router = router.route("/metrics", get(exposition));
    router.with_state(Probes::new(backend))
}

async fn healthz(State(probes): State<Probes>) -> Result<Response, Problem> {
    probes.check_controller(CONTROLLER_RESPONSE_MAX).await?;
    Ok(respond(TEXT, "ok\n"))
}

async fn ready(State(probes): State<Probes>, uri: Uri) -> Result<Response, Problem> {
    probes.check_controller(CONTROLLER_RESPONSE_MAX).await?;
    let backend = &probes.backend;

    // Load balancers add parameters of their own, so unknown ones are ignored.
    let mut parameters = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let ready = match parameters.find(|(key, _)| key == "instance") {
        Some((_, instance)) => {
            let (_, snapshot) = backend.log().snapshot();
            backend.service_ready(
                &local_nodes::select(&snapshot, &instance, backend.daemon_name().as_deref())?.member.name,
            )
        }
        None => backend.ready(),
    };
    let ready = ready.map_err(|error| Problem::of(ProblemKind::NotReady, error))?;
    Ok(respond(TEXT, format!("{ready}\n")))
}

#[cfg(feature = "metrics")]
async fn exposition(
    State(Probes { backend, scrape, hashes, .. }): State<Probes>,
) -> Result<Response, Problem> {
    use super::metrics;

    // In a large cluster this takes milliseconds, during which the server must keep accepting other clients.
    let render = async {
        let rendering = tokio::task::spawn_blocking(move || metrics::exposition(&*backend, &hashes));
        rendering.await.map_err(internal)?.map(Bytes::from).map_err(internal)
    };
    let text = scrape.get(clock::now().instant, render).await.map_err(internal)??;
    Ok(respond(metrics::CONTENT_TYPE, text))
}

#[cfg(feature = "metrics")]
fn internal(error: impl std::fmt::Display) -> Problem {
    Problem::of(ProblemKind::InternalError, error)
}

impl Probes {
    fn new(backend: Arc<dyn Backend>) -> Self {
        Self {
            backend,
            controller: SharedCall::default(),
            #[cfg(feature = "metrics")]
            scrape: SharedCall::default(),
            #[cfg(feature = "metrics")]
            hashes: Arc::default(),
        }
    }

    async fn check_controller(&self, limit: Duration) -> Result<(), Problem> {
        let now = clock::now().instant;
        let not_before = now.checked_sub(CONTROLLER_RESPONSE_AGE_MAX).unwrap_or(now);
        let backend = Arc::clone(&self.backend);
        let alive = self.controller.get(not_before, async move { backend.alive().await });

        let detail = match tokio::time::timeout(limit, alive).await {
            Ok(Ok(true)) => return Ok(()),
            Ok(_) => "cluster-host is stopping, or its controller has failed".to_owned(),
            Err(_elapsed) => {
                format!("the controller of cluster-host does not respond within {} s", limit.as_secs())
            }
        };
        Err(Problem::of(ProblemKind::Unavailable, detail).with_help("see the log of cluster-host"))
    }
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("the path {} does not exist", uri.path());
    Problem::of(ProblemKind::UnknownPath, detail).with_help("use /healthz, /ready or /metrics")
}

#[cfg(test)]
mod tests;
