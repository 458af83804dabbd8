//! Handlers of the paths below `/v1`.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{
        Path, Query, Request, State,
        rejection::{PathRejection, QueryRejection},
    },
    http::{HeaderMap, HeaderValue, Uri, header::ACCEPT},
    middleware::{self, Next},
    response::Response,
    routing::{MethodRouter, get, post},
};
use cluster_client::{Hooks, Topologies};
use cluster_core::{Cursor, NodeName, TopologyName};
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::{
    backend::{Backend, BoxFuture},
    connections::Shutdown,
    counters::ApiCounters,
    member_list::MemberList,
    problem::{Problem, ProblemKind, bad_request, method_not_allowed},
    prometheus_sd::TargetsQuery,
    reload::reload_result,
    response::{JSON, TEXT, respond, respond_json},
    sse::{End, EventEncoder, EventStream},
};
use crate::{controller::ReloadError, status::plugin_list};

/// Description of the API. A test creates it from the types.
const OPENAPI: &str = include_str!("openapi.json");
const LAST_EVENT_ID: &str = "last-event-id";
/// Cursor of a member list in text format.
const X_CURSOR: &str = "x-cursor";

/// State that the handlers share.
pub(super) struct AppState {
    pub(super) backend: Arc<dyn Backend>,
    /// One permit per event stream.
    pub(super) subscribers: Arc<Semaphore>,
    pub(super) encoder: EventEncoder,
    pub(super) shutdown: Shutdown,
    pub(super) keep_alive_interval: Duration,
}

/// Returns the paths with their methods. A test compares them with the description of the API.
pub(super) fn routes() -> [(&'static str, MethodRouter<Arc<AppState>>); 10] {
    [
        ("/v1/members", get(members)),
        ("/v1/members/{name}", get(explain)),
        ("/v1/members/{name}/forget", post(forget)),
        ("/v1/events", get(events)),
        ("/v1/topologies", get(topologies)),
        ("/v1/hooks", get(hooks)),
        ("/v1/plugins", get(plugins)),
        ("/v1/prometheus/targets", get(targets)),
        ("/v1/reload", post(reload)),
        ("/v1/openapi.json", get(openapi)),
    ]
}

pub(super) fn router(state: Arc<AppState>) -> Router {
    let routes = routes().into_iter();
    let router = routes.fold(Router::new(), |router, (path, methods)| router.route(path, methods));
    router.fallback(unknown_path).method_not_allowed_fallback(method_not_allowed).with_state(state)
}

/// Adds the middleware that counts requests. It must be the outermost one.
pub(super) fn with_counters(router: Router, counters: &Arc<ApiCounters>) -> Router {
    router.layer(middleware::from_fn_with_state(Arc::clone(counters), count_request))
}

/// Counts a request by its result, and adds its path to a problem.
async fn count_request(State(counters): State<Arc<ApiCounters>>, request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    let mut response = next.run(request).await;
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        response = problem.respond(Some(uri.path()));
    }
    counters.count(response.status());
    response
}

#[derive(Debug, Deserialize)]
struct MembersQuery {
    format: Option<MembersFormat>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum MembersFormat {
    Json,
    Text,
}

async fn members(
    State(state): State<Arc<AppState>>,
    query: Result<Query<MembersQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let Query(MembersQuery { format }) = query.map_err(|error| bad_request(error.body_text()))?;
    let log = state.backend.log();
    match format.unwrap_or_else(|| MembersFormat::accepted(&headers)) {
        MembersFormat::Json => Ok(respond(JSON, MemberList::json(log, state.backend.node()).into_body())),
        MembersFormat::Text => {
            let (cursor, snapshot) = log.latest();
            let mut response = respond(TEXT, MemberList::text(snapshot).into_body());
            if let Ok(cursor) = HeaderValue::try_from(cursor.to_string()) {
                response.headers_mut().insert(X_CURSOR, cursor);
            }
            Ok(response)
        }
    }
}

impl MembersFormat {
    /// Returns the format for the header `accept`: text only if it names text and not JSON.
    fn accepted(headers: &HeaderMap) -> Self {
        let accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let types: Vec<_> = accepted
            .flat_map(|list| list.split(','))
            .filter_map(|range| range.split(';').next())
            .map(str::trim)
            .collect();
        let contains = |name: &str| types.iter().any(|range| range.eq_ignore_ascii_case(name));
        if contains("text/plain") && !contains(JSON) { Self::Text } else { Self::Json }
    }
}

async fn explain(
    State(state): State<Arc<AppState>>,
    name: Result<Path<String>, PathRejection>,
) -> Result<Response, Problem> {
    let name = node_name(name)?;
    let explanation = state.backend.explain(name.clone()).await;
    respond_json(&explanation.ok_or_else(|| unknown_node(&name))?)
}

async fn forget(
    State(state): State<Arc<AppState>>,
    name: Result<Path<String>, PathRejection>,
) -> Result<Response, Problem> {
    let name = node_name(name)?;
    let is_local = state.backend.node().is_some_and(|local| local == name);
    let forgotten = state.backend.forget(name.clone()).await.ok_or_else(|| unknown_node(&name))?;
    if !forgotten.removed_from.is_empty() {
        respond_json(&forgotten)
    } else if is_local {
        Err(Problem::of(ProblemKind::LocalNode, format!("{name} is the local node and cannot be removed")))
    } else if forgotten.reported_by.is_empty() {
        Err(unknown_node(&name))
    } else {
        let topologies: Vec<_> = forgotten.reported_by.iter().map(TopologyName::as_str).collect();
        let detail = format!("{name} cannot be removed: still reported by {}", topologies.join(", "));
        Err(Problem::of(ProblemKind::StillReported, detail)
            .with_help("remove it from the source of the strategy"))
    }
}

fn node_name(name: Result<Path<String>, PathRejection>) -> Result<NodeName, Problem> {
    let Path(name) = name.map_err(|error| bad_request(error.body_text()))?;
    name.parse().map_err(|error: cluster_core::NameError| bad_request(error.to_string()))
}

fn unknown_node(name: &NodeName) -> Problem {
    Problem::of(ProblemKind::UnknownNode, format!("node {name} is unknown"))
}

async fn plugins(State(state): State<Arc<AppState>>) -> Result<Response, Problem> {
    let (registry, uses) = state.backend.plugins().await;
    respond_json(&plugin_list(&registry, Some(&uses)))
}

async fn topologies(State(state): State<Arc<AppState>>) -> Result<Response, Problem> {
    let Cursor { epoch, revision } = state.backend.log().cursor();
    respond_json(&Topologies { epoch, revision, topologies: state.backend.topologies() })
}

async fn hooks(State(state): State<Arc<AppState>>) -> Result<Response, Problem> {
    let Cursor { epoch, revision } = state.backend.log().cursor();
    respond_json(&Hooks { epoch, revision, hooks: state.backend.hooks() })
}

#[derive(Debug, Deserialize)]
struct ReloadQuery {
    #[serde(default)]
    dry_run: bool,
}

async fn reload(
    State(state): State<Arc<AppState>>,
    query: Result<Query<ReloadQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let Query(ReloadQuery { dry_run }) = query.map_err(|error| bad_request(error.body_text()))?;
    match state.backend.reload(dry_run).await {
        Ok(reloaded) => respond_json(&reload_result(dry_run, &reloaded)),
        Err(error) => {
            let kind = match &error {
                ReloadError::Problems(_) | ReloadError::Plugin(_) => ProblemKind::InvalidConfiguration,
                ReloadError::RestartRequired(_) => ProblemKind::RestartRequired,
                ReloadError::NoFile => ProblemKind::NoConfiguration,
                ReloadError::Stopping => ProblemKind::Stopping,
                ReloadError::Check(_) => ProblemKind::InternalError,
            };
            Err(Problem::of(kind, error.to_string()))
        }
    }
}

#[derive(Debug, Deserialize)]
struct EventsQuery {
    since: Option<String>,
    follow: Option<bool>,
}

async fn events(
    State(state): State<Arc<AppState>>,
    query: Result<Query<EventsQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let Query(EventsQuery { since, follow }) = query.map_err(|error| bad_request(error.body_text()))?;
    let log = state.backend.log();
    // A browser that reconnects sends the first URL again, and adds the header with the last event.
    let last_event = headers.get(LAST_EVENT_ID).map(HeaderValue::to_str).transpose();
    let last_event =
        last_event.map_err(|_error| bad_request(format!("{LAST_EVENT_ID} is not a valid cursor")))?;
    let since = last_event.filter(|id| !id.is_empty()).or(since.as_deref());
    let since = since.map(|text| Cursor::parse(text, log.epoch())).transpose();
    let since = since.map_err(|error| bad_request(error.to_string()))?;
    let permit = Arc::clone(&state.subscribers).try_acquire_owned().map_err(|_full| {
        Problem::of(ProblemKind::TooManySubscribers, "too many subscribers").with_help("try again later")
    })?;
    let revision = since.map_or(u64::MAX, |since| since.revision).min(log.revision());
    let subscriber = state.backend.api_counters().subscribe(revision, permit);
    let end = match follow {
        Some(false) => End::At(log.cursor()),
        None | Some(true) => End::shutdown(state.shutdown.clone(), state.keep_alive_interval),
    };
    let stream = EventStream::new(log, since, end, subscriber, state.encoder.clone());
    let continues = since.is_some_and(|since| since.epoch == log.epoch());
    let stream = if continues { stream } else { stream.after(complete_list(&state)) };
    Ok(respond("text/event-stream", stream.into_body()))
}

/// Waits until the member list is complete, or the server stops. Without saved state, the first list after a restart would name
/// the local node alone.
fn complete_list(state: &AppState) -> BoxFuture<'static, ()> {
    let (backend, mut shutdown) = (Arc::clone(&state.backend), state.shutdown.clone());
    Box::pin(async move {
        tokio::select! {
            _stopped = shutdown.changed() => {}
            () = backend.wait_complete() => {}
        }
    })
}

async fn targets(
    State(state): State<Arc<AppState>>,
    query: Result<Query<TargetsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let Query(query) = query.map_err(|error| bad_request(error.body_text()))?;
    let (_, snapshot) = state.backend.log().snapshot();
    respond_json(&query.targets(&snapshot))
}

async fn openapi() -> Response {
    respond(JSON, OPENAPI)
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("the path {} does not exist", uri.path());
    Problem::of(ProblemKind::UnknownPath, detail).with_help("see /v1/openapi.json")
}
