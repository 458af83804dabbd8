//! Handlers for the paths under `/v1`.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{FromRequestParts, Path, Query, Request, State, rejection::PathRejection},
    http::{HeaderMap, HeaderValue, Uri, header::ACCEPT, request::Parts},
    middleware::{self, Next},
    response::Response,
    routing::{MethodRouter, get, patch, post, put},
};
use cluster_client::{
    Hooks, LastEvents, MemberFilter, NodeUpdate, Preference, ServiceQuery, Services, Topologies,
};
use cluster_core::{Cursor, Instances, LocalKey, LocalKind, NodeName, Scope, Snapshot};
use libcluster_engine::{UpdateError, current_endpoints};
use serde::{Deserialize, de::DeserializeOwned};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    backend::{Backend, BoxFuture},
    connections::Shutdown,
    counters::ApiCounters,
    endpoint_stream,
    member_list::MemberList,
    problem::{Problem, ProblemKind, bad_request, method_not_allowed},
    prometheus_sd::TargetsQuery,
    reload::reload_result,
    response::{JSON, TEXT, respond, respond_events, respond_json},
    selection::{Listed, StreamSelection, matching},
    sse::{EventEncoder, EventStream, StreamEnd},
};
use crate::{
    clock,
    reload::ReloadError,
    state::REASON_BYTES_MAX,
    status::{holds, local_nodes, plugin_list},
    text::joined,
};

/// The API description, which a test generates from the types.
const OPENAPI: &str = include_str!("openapi.json");
const LAST_EVENT_ID: &str = "last-event-id";
/// The header that carries the cursor of a plain-text member list.
const X_CURSOR: &str = "x-cursor";
const BODY_BYTES_MAX: usize = 64 * 1024;
/// The timeout for reading a request body, so that a client can't tie up a connection.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// State that the handlers share.
pub(super) struct AppState {
    pub(super) backend: Arc<dyn Backend>,
    /// One permit per event stream.
    pub(super) subscribers: Arc<Semaphore>,
    pub(super) encoder: EventEncoder,
    pub(super) shutdown: Shutdown,
    pub(super) keep_alive_interval: Duration,
}

/// The extractor through which a handler gets the [`AppState`].
type SharedState = State<Arc<AppState>>;

/// Returns the paths with their methods. A test compares them with the API description.
pub(super) fn routes() -> [(&'static str, MethodRouter<Arc<AppState>>); 19] {
    [
        ("/v1/status", get(status)),
        ("/v1/members", get(members)),
        ("/v1/members/{name}", get(explain)),
        ("/v1/members/{name}/events", get(last_events)),
        ("/v1/members/{name}/forget", post(forget)),
        ("/v1/services", get(services)),
        ("/v1/endpoints/{service}", get(service_endpoints)),
        ("/v1/node", patch(update_node)),
        ("/v1/holds", get(show_holds)),
        ("/v1/holds/machine", put(hold_machine).delete(release_machine)),
        ("/v1/events", get(events)),
        ("/v1/topologies", get(topologies)),
        ("/v1/daemon", get(daemon)),
        ("/v1/secrets", get(secrets)),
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

/// Counts a request by outcome, and adds the request path to any problem response.
async fn count_request(State(counters): State<Arc<ApiCounters>>, request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    let mut response = next.run(request).await;
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        response = problem.respond(Some(uri.path()));
    }
    counters.count(response.status());
    response
}

/// A request's query parameters. Every `T` rejects unknown ones, so that a mistyped filter doesn't match everything.
struct Parameters<T>(T);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NoParameters {}

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Parameters<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        Query::try_from_uri(&parts.uri)
            .map(|Query(query)| Self(query))
            .map_err(|error| bad_request(error.body_text()))
    }
}

async fn members(
    state: SharedState,
    Parameters(parameters): Parameters<Vec<(String, String)>>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mut wants_text = prefers_text(&headers);
    let mut filter = MemberFilter::default();
    for (name, value) in &parameters {
        match (name.as_str(), value.as_str()) {
            ("format", "json") => wants_text = false,
            ("format", "text") => wants_text = true,
            ("format", _) => {
                return Err(bad_request(format!("format {value:?} is not valid; write json or text")));
            }
            _ => filter.add(name, value).map_err(bad_request)?,
        }
    }

    let (cursor, snapshot) = state.backend.log().latest();
    require_topologies(&snapshot, &filter)?;
    let members = Listed::new(&snapshot, &filter);
    if !wants_text {
        let list = MemberList::json(cursor, &snapshot, members, state.backend.node());
        return Ok(respond(JSON, list.into_body()));
    }

    // Unlike JSON, plain text cannot show that the list is incomplete.
    if members.is_empty() {
        require_known(&snapshot, &filter)?;
    }
    let mut response = respond(TEXT, MemberList::text(members).into_body());
    if let Ok(cursor) = HeaderValue::try_from(cursor.to_string()) {
        response.headers_mut().insert(X_CURSOR, cursor);
    }
    Ok(response)
}

fn require_topologies(snapshot: &Snapshot, filter: &MemberFilter) -> Result<(), Problem> {
    match filter.topologies.iter().find(|name| !snapshot.topologies.contains_key(*name)) {
        Some(name) => {
            Err(bad_request(format!("there is no topology {name}")).with_help("see /v1/topologies"))
        }
        None => Ok(()),
    }
}

/// Fails if members that match a filter may be missing. The local node alone doesn't count as an answer.
fn require_known(snapshot: &Snapshot, filter: &MemberFilter) -> Result<(), Problem> {
    let mut in_any_state = filter.clone();
    in_any_state.states.clear();
    let members = &Vec::from_iter(matching(snapshot, &in_any_state).into_iter().map(AsRef::as_ref));
    let scope = Scope {
        members,
        has_answer: members.iter().any(|member| !member.is_local() && filter.matches(member)),
        is_source: &|name| filter.topologies.is_empty() || filter.topologies.contains(name),
        may_match: &|member| filter.attributes.iter().any(|(key, _)| member.attributes.get(key).is_none()),
    };
    scope.unknown(snapshot, clock::now().instant).map_or(Ok(()), |unknown| Err(unknown.into()))
}

/// Whether the `accept` header lists plain text, but not JSON.
fn prefers_text(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let types: Vec<_> = accepted
        .flat_map(|list| list.split(','))
        .filter_map(|range| range.split(';').next())
        .map(str::trim)
        .collect();
    let contains = |name: &str| types.iter().any(|range| range.eq_ignore_ascii_case(name));
    contains("text/plain") && !contains(JSON)
}

async fn explain(
    state: SharedState,
    name: Result<Path<String>, PathRejection>,
    _: Parameters<NoParameters>,
) -> Result<Response, Problem> {
    let name = node_name(name)?;
    let mut explanation = state.backend.explain(name.clone()).await.ok_or_else(|| unknown_node(&name))?;
    explanation.member = explanation.member.map(|member| member.published().into());
    respond_json(&explanation)
}

async fn last_events(
    state: SharedState,
    name: Result<Path<String>, PathRejection>,
    _: Parameters<NoParameters>,
) -> Result<Response, Problem> {
    let Path(name) = name.map_err(|error| bad_request(error.body_text()))?;
    respond_json(&LastEvents::builder().events(state.backend.last_events(&name)).build())
}

async fn status(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    respond_json(&super::status::status(&state.backend).await)
}

async fn daemon(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    respond_json(&state.backend.daemon().await)
}

async fn secrets(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    respond_json(&state.backend.secrets().await)
}

async fn forget(
    state: SharedState,
    name: Result<Path<String>, PathRejection>,
    _: Parameters<NoParameters>,
) -> Result<Response, Problem> {
    let name = node_name(name)?;
    let is_local = state.backend.node().is_some_and(|local| local == name)
        || state.backend.log().snapshot().1.members.get(&name).is_some_and(|member| member.is_local());
    let forgotten = state.backend.forget(name.clone()).await.ok_or_else(|| unknown_node(&name))?;
    if !forgotten.removed_from.is_empty() {
        respond_json(&forgotten)
    } else if is_local {
        Err(Problem::of(ProblemKind::LocalNode, format!("{name} is the local node and cannot be removed")))
    } else if forgotten.reported_by.is_empty() {
        Err(unknown_node(&name))
    } else {
        let detail =
            format!("{name} cannot be removed: still reported by {}", joined(&forgotten.reported_by, ", "));
        Err(Problem::of(ProblemKind::StillReported, detail)
            .with_help("stop its daemon, or remove it from the source of the strategy"))
    }
}

/// Selects one of the daemon's nodes. The default is its own.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct InstanceQuery {
    instance: Option<String>,
}

impl InstanceQuery {
    fn select<'a>(
        &self,
        backend: &dyn Backend,
        snapshot: &'a Snapshot,
    ) -> Result<Option<local_nodes::Local<'a>>, Problem> {
        let Some(name) = &self.instance else { return Ok(local_nodes::anchor(snapshot)) };
        Ok(Some(local_nodes::select(snapshot, name, backend.daemon_name().as_deref())?))
    }
}

async fn update_node(
    state: SharedState,
    Parameters(query): Parameters<InstanceQuery>,
    body: Body,
) -> Result<Response, Problem> {
    let update: NodeUpdate =
        read_json(body, r#"send JSON such as {"draining": true} or {"attributes": {"role": "api"}}"#).await?;
    let (_, snapshot) = state.backend.log().snapshot();
    let node = query.select(&*state.backend, &snapshot)?;

    // Changing the stand-in would succeed, but no requests go to that node, so refuse.
    let is_change = update.draining.is_some() || update.hold.is_some() || !update.attributes.is_empty();
    if is_change && node.is_some_and(|node| node.status.kind == LocalKind::StandIn) {
        let choices = local_nodes::choices(&snapshot, None);
        let detail = format!("the daemon's own node only answers for its services{choices}");
        return Err(
            Problem::of(ProblemKind::LocalNode, detail).with_help("pass --instance NAME, or ?instance=NAME")
        );
    }

    let key = node.map_or(LocalKey::ANCHOR, |node| node.status.key.clone());
    let mut updated = state.backend.update_node(key, update).await.map_err(update_problem)?;
    updated.member = updated.member.published().into();
    respond_json(&updated)
}

async fn show_holds(
    state: SharedState,
    Parameters(query): Parameters<InstanceQuery>,
) -> Result<Response, Problem> {
    let (_, snapshot) = state.backend.log().snapshot();
    let node = query.select(&*state.backend, &snapshot)?;
    respond_json(&holds::current(state.backend.machine_hold(), node))
}

/// Request of `PUT /v1/holds/machine`.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct HoldRequest {
    /// Why the machine is held, in 1 to 200 bytes. All daemons show it as the attribute `maintenance`.
    reason: String,
}

async fn hold_machine(
    state: SharedState,
    _: Parameters<NoParameters>,
    body: Body,
) -> Result<Response, Problem> {
    let request: HoldRequest = read_json(body, r#"send JSON such as {"reason": "replacing a disk"}"#).await?;
    let reason = request.reason.trim();
    let limit = REASON_BYTES_MAX;
    if reason.is_empty() || reason.len() > limit {
        return Err(bad_request(format!(
            "the reason has {} bytes; give one with 1 to {limit}",
            reason.len()
        )));
    }
    set_machine_hold(&state, Some(reason.to_owned())).await
}

async fn release_machine(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    set_machine_hold(&state, None).await
}

async fn set_machine_hold(state: &AppState, reason: Option<String>) -> Result<Response, Problem> {
    let save_error = state.backend.set_machine_hold(reason).await.map_err(update_problem)?;
    let (_, snapshot) = state.backend.log().snapshot();
    let mut holds = holds::current(state.backend.machine_hold(), local_nodes::anchor(&snapshot));
    holds.save_error = save_error;
    respond_json(&holds)
}

/// Reads a JSON object from a request's body. If it's invalid, the error has this `help`.
async fn read_json<T: DeserializeOwned>(body: Body, help: &'static str) -> Result<T, Problem> {
    let body =
        tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX)).await.ok().and_then(Result::ok);
    let body = body.ok_or_else(|| {
        bad_request(format!("the body is incomplete, or has more than {BODY_BYTES_MAX} bytes"))
    })?;
    // Parse the body as an object first, because Serde would also accept an array of the fields' values.
    let object = serde_json::from_slice::<serde_json::Map<_, _>>(&body);
    object
        .and_then(|object| serde_json::from_value(object.into()))
        .map_err(|error| bad_request(format!("the body is not valid: {error}")).with_help(help))
}

fn update_problem(error: UpdateError) -> Problem {
    let kind = match error {
        UpdateError::NoNode => ProblemKind::LocalNode,
        UpdateError::UnknownInstance(_) => ProblemKind::UnknownNode,
        UpdateError::Stopping => ProblemKind::Stopping,
        _ => ProblemKind::BadRequest,
    };
    Problem::of(kind, error)
}

fn node_name(name: Result<Path<String>, PathRejection>) -> Result<NodeName, Problem> {
    let Path(name) = name.map_err(|error| bad_request(error.body_text()))?;
    NodeName::try_new(&name).map_err(bad_request)
}

fn unknown_node(name: &NodeName) -> Problem {
    Problem::of(ProblemKind::UnknownNode, format!("node {name} is unknown"))
}

async fn plugins(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    let (registry, uses) = state.backend.plugins().await;
    respond_json(&plugin_list(&registry, Some(&uses)))
}

async fn topologies(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    let Cursor { epoch, revision } = state.backend.log().cursor();
    respond_json(
        &Topologies::builder().epoch(epoch).revision(revision).topologies(state.backend.topologies()).build(),
    )
}

async fn hooks(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    let Cursor { epoch, revision } = state.backend.log().cursor();
    respond_json(&Hooks::builder().epoch(epoch).revision(revision).hooks(state.backend.hooks()).build())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ReloadQuery {
    #[serde(default)]
    dry_run: bool,
}

async fn reload(
    state: SharedState,
    Parameters(ReloadQuery { dry_run }): Parameters<ReloadQuery>,
) -> Result<Response, Problem> {
    match state.backend.reload(dry_run).await {
        Ok(reloaded) => respond_json(&reload_result(dry_run, reloaded)),
        Err(error) => {
            let kind = match &error {
                ReloadError::Problems(_) | ReloadError::Plugin(_) | ReloadError::Engine(_) => {
                    ProblemKind::InvalidConfiguration
                }
                ReloadError::RestartRequired { .. } => ProblemKind::RestartRequired,
                ReloadError::NoFile => ProblemKind::NoConfiguration,
                ReloadError::Stopping => ProblemKind::Stopping,
                ReloadError::Thread(_) | ReloadError::Check(_) => ProblemKind::InternalError,
            };
            Err(Problem::of(kind, error))
        }
    }
}

async fn events(
    state: SharedState,
    Parameters(parameters): Parameters<Vec<(String, String)>>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let log = state.backend.log();
    let (mut since, mut follow, mut filter) = (None, true, MemberFilter::default());
    for (name, value) in &parameters {
        match name.as_str() {
            "since" => since = Some(value.as_str()),
            "follow" => follow = parse_follow(value)?,
            _ => filter.add(name, value).map_err(bad_request)?,
        }
    }
    require_topologies(&log.latest().1, &filter)?;
    // A reconnecting browser repeats the original URL and adds this header, so the header takes precedence.
    let last_event = headers.get(LAST_EVENT_ID).map(HeaderValue::to_str).transpose();
    let last_event =
        last_event.map_err(|_error| bad_request(format!("{LAST_EVENT_ID} is not a valid cursor")))?;
    let since = last_event.filter(|id| !id.is_empty()).or(since);
    let since = match since {
        // This client wants the history. One that follows may build its members from it, so a gap has to be a resync.
        Some("0") if !follow => Some(log.oldest()),
        Some("0") => Some(Cursor { epoch: log.epoch(), revision: 0 }),
        // Any other revision may belong to an earlier epoch, so only a resync is sure to be right.
        Some(text) if text.parse::<u64>().is_ok() => None,
        Some(text) => Some(text.parse::<Cursor>().map_err(bad_request)?),
        None => None,
    };
    let permit = subscriber_permit(&state)?;
    let revision = since.map_or(u64::MAX, |since| since.revision).min(log.revision());
    let subscriber = state.backend.api_counters().subscribe(revision, permit);
    let end = if follow {
        StreamEnd::shutdown(state.shutdown.clone(), state.keep_alive_interval)
    } else {
        StreamEnd::At(log.cursor())
    };
    let stream = EventStream::new(log, since, end, subscriber, state.encoder.clone());
    let stream = stream.with_selection(StreamSelection::new(filter, log, since));
    let continues = since.is_some_and(|since| since.epoch == log.epoch());
    let stream = if continues { stream } else { stream.after(complete_list(&state)) };
    Ok(respond_events(stream.into_body()))
}

async fn services(state: SharedState, _: Parameters<NoParameters>) -> Result<Response, Problem> {
    let (_, snapshot) = state.backend.log().snapshot();
    let list = Services::builder().complete(snapshot.is_complete()).isolated(snapshot.is_isolated);
    respond_json(&list.services(super::status::services(&snapshot)).build())
}

async fn service_endpoints(
    state: SharedState,
    service: Result<Path<String>, PathRejection>,
    Parameters(mut parameters): Parameters<Vec<(String, String)>>,
) -> Result<Response, Problem> {
    let Path(service) = service.map_err(|error| bad_request(error.body_text()))?;
    let follow = parameters.extract_if(.., |(name, _)| name == "follow").last();
    let follow = follow.map_or(Ok(false), |(_, value)| parse_follow(&value))?;
    let query = ServiceQuery::from_parameters(&service, &parameters).map_err(bad_request)?;
    if let Some(Preference { key, value: None, .. }) = &query.prefer
        && state.backend.node().is_none()
    {
        let problem = bad_request(format!("this daemon has no node whose {key:?} it could prefer"));
        return Err(problem.with_help("give the value too, as in prefer=zone=eu-1"));
    }

    state.backend.counters().engine.endpoints_requested(Instances::Service { name: &service, tag: None });
    if !follow {
        return respond_json(&current_endpoints(state.backend.log(), &query)?);
    }
    let (results, permit) = (state.backend.follow(query), subscriber_permit(&state)?);
    let body = endpoint_stream::body(results, state.shutdown.clone(), state.keep_alive_interval, permit);
    Ok(respond_events(body))
}

fn parse_follow(value: &str) -> Result<bool, Problem> {
    value
        .parse()
        .map_err(|_invalid| bad_request(format!("follow {value:?} is not valid; write true or false")))
}

fn subscriber_permit(state: &AppState) -> Result<OwnedSemaphorePermit, Problem> {
    Arc::clone(&state.subscribers).try_acquire_owned().map_err(|_full| {
        Problem::of(ProblemKind::TooManySubscribers, "too many subscribers").with_help("try again later")
    })
}

/// Waits until the member list is complete, or the server stops. Without saved state, the first list after a restart
/// would contain only the local node.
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
    state: SharedState,
    Parameters(parameters): Parameters<Vec<(String, String)>>,
) -> Result<Response, Problem> {
    let query = TargetsQuery::parse(&parameters).map_err(bad_request)?;
    let (_, snapshot) = state.backend.log().snapshot();
    require_topologies(&snapshot, &query.filter)?;
    // Prometheus keeps its previous targets after an error, whereas an empty list would stop it from scraping them.
    require_known(&snapshot, &query.filter)?;
    respond_json(&query.targets(&snapshot))
}

async fn openapi() -> Response {
    respond(JSON, OPENAPI)
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("the path {} does not exist", uri.path());
    Problem::of(ProblemKind::UnknownPath, detail).with_help("see /v1/openapi.json")
}
