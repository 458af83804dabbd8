//! The server: its interface for tests, and its responses.

use std::{
    future::pending,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
};

use futures_util::future::BoxFuture;
use http::{
    HeaderValue, Request,
    header::{DATE, RETRY_AFTER},
};
use serde_json::{Value, json};
use tower::Service;

use crate::{
    access::Access,
    fault::Fault,
    kind::{Kind, Verb},
    replay::Recording,
    request::SeenRequest,
    response::{Response, complete, response, slowly, status},
    store::{Key, Store},
    watch::{Signal, Watch},
};

/// Maximum number of recorded requests. Later ones are not recorded.
const REQUESTS_MAX: usize = 100_000;

/// A Kubernetes API server, and a service for `kube::Client::new`. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct ApiServer(Arc<Mutex<State>>);

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) store: Store,
    watches: Vec<Watch>,
    access: Access,
    /// Active fault, and the number of requests that it will still affect.
    fault: Option<(Fault, usize)>,
    date: Option<HeaderValue>,
    requests: Vec<SeenRequest>,
}

/// Objects.
impl ApiServer {
    /// Creates a server without objects, which allows all requests.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates or replaces an object, notifies the watches, and returns its `resourceVersion`.
    pub fn apply(&self, object: impl Into<Value>) -> u64 {
        let object = object.into();
        let kind = Kind::ALL.into_iter().find(|kind| object["kind"] == kind.name());
        let text = |key: &str| object["metadata"][key].as_str().expect("a namespace and a name").to_owned();
        self.set((kind.expect("a supported kind"), text("namespace"), text("name")), Some(object))
    }

    /// Deletes an object, and notifies the watches.
    pub fn delete(&self, kind: Kind, namespace: &str, name: &str) {
        self.set((kind, namespace.to_owned(), name.to_owned()), None);
    }

    /// Removes all earlier changes. A watch from an earlier version then fails with status 410.
    pub fn compact(&self) {
        self.state().store.compact();
    }

    fn set(&self, key: Key, object: Option<Value>) -> u64 {
        let State { store, watches, .. } = &mut *self.state();
        let change = store.set(key, object);
        for watch in watches {
            if let Some(line) = change.event(&watch.request) {
                watch.send(Signal::Line(line));
            }
        }
        store.version
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Refusals.
impl ApiServer {
    /// Requires one of these tokens from now on. Other tokens receive status 401. Requests without a token
    /// belong to the user `system:anonymous`, who has no permissions.
    pub fn accept_tokens(&self, tokens: &[&str]) {
        self.state().access.tokens = Some(tokens.iter().map(|token| (*token).to_owned()).collect());
    }

    /// Refuses these requests with status 403.
    pub fn deny(&self, kind: Kind, verb: Verb) {
        self.state().access.denied.insert((kind, verb));
    }

    /// Cancels [`Self::deny`].
    pub fn allow(&self, kind: Kind, verb: Verb) {
        self.state().access.denied.remove(&(kind, verb));
    }

    /// Refuses all requests for a namespace with status 403.
    pub fn deny_namespace(&self, namespace: &str) {
        self.state().access.denied_namespaces.insert(Some(namespace.to_owned()));
    }

    /// Cancels [`Self::deny_namespace`].
    pub fn allow_namespace(&self, namespace: &str) {
        self.state().access.denied_namespaces.remove(&Some(namespace.to_owned()));
    }

    /// Refuses requests at the cluster scope with status 403, as without a ClusterRole.
    pub fn deny_cluster_scope(&self) {
        self.state().access.denied_namespaces.insert(None);
    }

    /// Removes `discovery.k8s.io/v1`. Its paths receive status 404.
    pub fn without_slices(&self) {
        self.state().access.lacks_slices = true;
    }
}

/// Faults.
impl ApiServer {
    /// Injects a fault until [`Self::heal`]. It replaces the previous one.
    pub fn fail(&self, fault: Fault) {
        self.fail_times(usize::MAX, fault);
    }

    /// Injects a fault into the next `times` requests that it can affect.
    pub fn fail_times(&self, times: usize, fault: Fault) {
        self.state().fault = Some((fault, times));
    }

    /// Ends the fault. Requests that already hang never receive a response.
    pub fn heal(&self) {
        self.state().fault = None;
    }

    /// Sets the header `Date` of all responses, in the format of HTTP.
    pub fn set_date(&self, date: &str) {
        self.state().date = Some(date.parse().expect("a valid header value"));
    }

    /// Ends all open watches like after their time-out, but without a bookmark.
    pub fn end_watches(&self) {
        self.state().watches.clear();
    }

    /// Breaks the connections of all open watches.
    pub fn tear_watches(&self) {
        self.signal(&Signal::Tear);
    }

    /// Sends nothing more on the watches that are open now, not even their end, as on a half-open connection.
    pub fn mute_watches(&self) {
        self.signal(&Signal::Mute);
    }

    /// Sends any line on all open watches.
    pub fn send_raw(&self, line: &str) {
        self.signal(&Signal::Line(format!("{line}\n")));
    }

    fn signal(&self, signal: &Signal) {
        for watch in &self.state().watches {
            watch.send(signal.clone());
        }
    }
}

/// Received requests.
impl ApiServer {
    /// Returns all recorded requests.
    #[must_use]
    pub fn requests(&self) -> Vec<SeenRequest> {
        self.state().requests.clone()
    }

    /// Returns the number of recorded requests that match.
    pub fn count(&self, predicate: impl Fn(&SeenRequest) -> bool) -> usize {
        self.state().requests.iter().filter(|request| predicate(request)).count()
    }

    /// Removes all recorded requests.
    pub fn forget_requests(&self) {
        self.state().requests.clear();
    }

    /// Returns the number of open watches.
    #[must_use]
    pub fn watches(&self) -> usize {
        self.state().watches.iter().filter(|watch| watch.is_open()).count()
    }
}

impl<B> Service<Request<B>> for ApiServer {
    type Response = Response;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (request, mut state) = (SeenRequest::new(&request), self.state());
        if state.requests.len() < REQUESTS_MAX {
            state.requests.push(request.clone());
        }
        let mut response = match state.take_fault(request.verb) {
            Some(Fault::Hang) => return Box::pin(pending()),
            Some(Fault::Reset) => return Box::pin(async { Err(io::ErrorKind::ConnectionReset.into()) }),
            Some(Fault::Garbage) => response(200, complete("<html><body>it works</body></html>")),
            Some(Fault::Status(code, retry_after)) => {
                let body = status(code, "", "the server is currently unable to handle the request");
                let mut response = response(code, complete(body.to_string()));
                response.headers_mut().extend(retry_after.map(|seconds| (RETRY_AFTER, seconds.into())));
                response
            }
            fault => state.respond(self, request, fault),
        };
        response.headers_mut().extend(state.date.clone().map(|date| (DATE, date)));
        Box::pin(async { Ok(response) })
    }
}

impl State {
    fn take_fault(&mut self, verb: Verb) -> Option<Fault> {
        let (fault, times) = self.fault.as_mut().filter(|(fault, _)| fault.affects(verb))?;
        *times = times.checked_sub(1)?;
        Some(*fault)
    }

    fn respond(&mut self, server: &ApiServer, request: SeenRequest, fault: Option<Fault>) -> Response {
        if let Some(refusal) = self.access.refusal(&request) {
            return refusal;
        }
        let Some(kind) = request.kind else {
            let is_version = request.path == "/version";
            let file = if is_version { "version.json" } else { "status-404-unknown-resource.json" };
            return Recording::open(file).response();
        };
        match (request.verb, fault) {
            (Verb::List, Some(Fault::SlowList(pause))) => {
                self.list(kind, &request, false).map(|body| slowly(body, pause))
            }
            (Verb::List, fault) => self.list(kind, &request, fault == Some(Fault::EmptyList)),
            (Verb::Watch, Some(Fault::CloseWatches)) => response(200, complete("")),
            (Verb::Watch, Some(Fault::TruncatedLine)) => response(200, complete(r#"{"type":"ADDED","obj"#)),
            (Verb::Watch, _) => self.watch(server, kind, request),
        }
    }

    /// Returns a page. The token of the next page is `VERSION:OFFSET`, and expires with the next change.
    fn list(&self, kind: Kind, request: &SeenRequest, is_emptied: bool) -> Response {
        let version = self.store.version.to_string();
        let offset = match request.query_value("continue").split_once(':') {
            None => 0,
            Some((listed, offset)) if listed == version => offset.parse().expect("a token of this server"),
            Some(_) => return Recording::open("status-410-expired-continue.json").response(),
        };
        let objects = if is_emptied { Vec::new() } else { self.store.select(request) };
        let limit = request.query_value("limit").parse().unwrap_or(usize::MAX);
        let items: Vec<&str> = objects.iter().skip(offset).take(limit).map(|item| &*item.text).collect();
        let mut metadata = json!({ "resourceVersion": version });
        if offset + items.len() < objects.len() {
            metadata["continue"] = format!("{version}:{}", offset + items.len()).into();
        }
        let (name, api_version, items) = (kind.name(), kind.api_version(), items.join(","));
        let list = format!(
            r#"{{"kind":"{name}List","apiVersion":"{api_version}","metadata":{metadata},"items":[{items}]}}"#
        );
        response(200, complete(list))
    }

    fn watch(&mut self, server: &ApiServer, kind: Kind, request: SeenRequest) -> Response {
        let version = request.query_value("resourceVersion").parse().expect("the version of a list");
        let Some(changes) = self.store.changes_after(version) else {
            return Recording::open("watch-endpointslices-410.jsonl").response();
        };
        let (watch, body) = Watch::open(server.clone(), kind, request);
        for line in changes.filter_map(|change| change.event(&watch.request)) {
            watch.send(Signal::Line(line));
        }
        self.watches.retain(Watch::is_open);
        self.watches.push(watch);
        response(200, body)
    }
}
