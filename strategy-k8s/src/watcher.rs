//! Follows the objects in one namespace, or in all of them, by listing, watching, and listing again when
//! necessary.
//!
//! A Role or a proxy may not allow all of that, so the watcher makes do with what works. If EndpointSlices
//! are *refused* (403 or 404), it *falls back* to the next kind of object, Endpoints. If it can list but not
//! watch, it polls. In both cases, it regularly tries the better way again.
//!
//! ```text
//!   ┌────────── 410, invalid event ──────────┐
//!   ▼                                        │
//!  list ──────────► complete ─────────────► watch (renewed each minute, and after an error)
//!   │ ▲                 │                    │ 403, or watches end immediately
//!   │ └───── wait ◄─────┘ while polling      ▼
//!   ▼ 403, 404                              poll for a while
//!  next kind of object
//! ```
//!
//! Lists and watches come from the watcher of `kube::runtime`. To poll, its stream is dropped after the list,
//! before it requests the watch. A [`Discover`](cluster_sdk::Discover) cannot do this, because each namespace
//! changes between watching and polling on its own.
//!
//! We don't use kube's backoff, because it never grows while the first list keeps failing: each attempt
//! starts with an event that resets it. Ours is only reset by a completed operation.

mod retry;

use std::{cell::RefCell, rc::Rc, slice, time::Duration};

use cluster_sdk::{Reason, poll_delay};
use futures_util::{StreamExt as _, stream::BoxStream};
use kube::{
    Api, Client,
    runtime::watcher::{self, Event, ListSemantic, watcher},
};
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Instant, sleep, sleep_until, timeout},
};
use tracing::{instrument::WithSubscriber as _, subscriber::NoSubscriber};

pub(crate) use self::retry::BACKOFF;
use self::retry::RetryState;
use crate::{
    client::RequestOutcome,
    config::{IpFamily, LookupMode},
    error::{ApiError, ErrorKind, Verb},
    object::{EndpointSlice, Endpoints, Object, ObjectKind, Pod, Scope},
    query::ObjectQuery,
    reason,
    reporter::{Health, ReportSink, Reporter, WatcherId},
};

/// Duration of a watch until it is renewed. A broken connection is detected at most five seconds later.
const WATCH_SECS: u32 = 60;
/// Timeout for each page of a list.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// How often to retry a missing permission while we use a fallback. Including the requests, a fixed Role
/// takes effect within 30 s.
const PERMISSION_RETRY_INTERVAL: Duration = Duration::from_secs(25);
/// How often to try watching again when a proxy cuts watches short.
const INTERRUPTED_RETRY_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum number of objects in a list. 5,000 pods have 51 slices.
const OBJECTS_MAX: usize = 100_000;

/// Watcher of one namespace.
pub(crate) struct NamespaceWatcher<H> {
    id: WatcherId,
    reporter: Rc<RefCell<Reporter<H>>>,
    query: Rc<ObjectQuery>,
    namespace: Option<String>,
    client: Client,
    outcomes: UnboundedReceiver<RequestOutcome>,
    retry: RetryState,
    /// Why the preferred kind of object is not in use.
    fallback: Option<Reason>,
    /// Why we poll the preferred kind of object. It's kept until a watch succeeds, so that retries don't
    /// change the status.
    no_watch: Option<Reason>,
    /// Number of truncated objects in the last list.
    truncated: usize,
    /// The health to report if the fallback fails too. It describes why the preferred kind of object was
    /// refused.
    refused: Option<Health>,
    /// Kind of object that was listed last.
    listed: Option<ObjectKind>,
}

/// Client for one namespace, with the outcomes of its requests.
pub(crate) struct NamespaceClient {
    /// Namespace. `None` for all namespaces.
    pub(crate) namespace: Option<String>,
    pub(crate) client: Client,
    /// Outcomes of the requests.
    pub(crate) outcomes: UnboundedReceiver<RequestOutcome>,
}

/// Objects of a list, followed by their changes.
type Events<O> = BoxStream<'static, watcher::Result<Event<O>>>;

/// Why a watch ended.
enum WatchEnd {
    /// All objects must be listed again.
    Relist,
    /// The objects can be listed, but not watched.
    NoWatch(ApiError),
}

impl<H: ReportSink> NamespaceWatcher<H> {
    pub(crate) fn new(
        id: WatcherId,
        client: NamespaceClient,
        reporter: Rc<RefCell<Reporter<H>>>,
        query: Rc<ObjectQuery>,
    ) -> Self {
        let NamespaceClient { namespace, client, outcomes } = client;
        Self {
            id,
            reporter,
            query,
            namespace,
            client,
            outcomes,
            retry: RetryState::default(),
            fallback: None,
            no_watch: None,
            truncated: 0,
            refused: None,
            listed: None,
        }
    }

    /// Runs forever, following the first kind of object that we can list.
    pub(crate) async fn run(mut self) {
        loop {
            if self.query.config.kubernetes_ip_lookup_mode == LookupMode::Pods {
                self.try_kind::<Pod>().await;
            } else {
                self.try_kind::<EndpointSlice>().await;
                if self.refused.is_some() {
                    self.try_kind::<Endpoints>().await;
                }
            }

            // Every kind was refused.
            if let Some(health) = self.refused.take() {
                self.report_health(health);
                sleep(self.retry.wait_after_refusal(fastrand::f64())).await;
            }
            self.fallback = None;
        }
    }

    /// Follows one kind of object for as long as possible, and records whether it was refused.
    async fn try_kind<O: Object>(&mut self) {
        let Some(error) = self.follow::<O>().await else {
            self.refused = None;
            return;
        };
        tracing::debug!(
            kind = O::KIND.plural,
            namespace = self.namespace,
            err = error.message,
            "cannot use this kind of object"
        );

        let mut what = self.failed_request::<O>(&error);
        let health = if error.kind == ErrorKind::NotFound {
            Health::Degraded(what.clone())
        } else {
            what =
                what.with_help(reason::missing_permission_help(O::KIND, self.namespace.as_deref(), &error));
            Health::Denied(what.clone())
        };
        // The note is shown if the next kind works.
        let fallback = "Endpoints are used, which contain at most 1,000 addresses and no terminating pods";
        let note = what.map_message(|message| format!("{message}: {fallback}"));

        self.no_watch = None;
        // Keep the first refusal, since the preferred kind is the one that the operator should fix.
        self.fallback.get_or_insert(note);
        self.refused.get_or_insert(health);
    }

    /// Follows one kind of object. Returns the error if this kind is refused or can't stand in for the
    /// preferred one, and `None` when it's time to start over with the preferred kind and a watch.
    async fn follow<O: Object>(&mut self) -> Option<ApiError> {
        let mut polls = self.query.config.poll;
        // A fallback is temporary: at the deadline, we check whether the permission has been granted.
        let mut deadline = self.fallback.is_some().then(|| Instant::now() + PERMISSION_RETRY_INTERVAL);
        while deadline.is_none_or(|deadline| Instant::now() < deadline) {
            let mut events = watcher(self.api::<O>(), self.watcher_config::<O>()).boxed();
            let list = list(&mut events).await;
            while let Ok(answer) = self.outcomes.try_recv() {
                self.handle_outcome(answer);
            }

            match list {
                Err(error) if self.should_recheck_refusal::<O>(&error) => self.wait_before_retry().await,
                Err(error) if matches!(error.kind, ErrorKind::Forbidden | ErrorKind::NotFound) => {
                    return Some(error);
                }
                // The continue token has expired. That fixes itself, so don't report it the first time.
                Err(error) if error.kind == ErrorKind::Expired && !self.retry.is_failing() => {
                    self.wait_before_retry().await;
                }
                Err(error) => self.fail::<O>(&error).await,
                Ok(objects) if self.is_inconclusive(&objects) => {
                    return Some(ApiError::failed(Verb::List, "nothing matches"));
                }
                Ok(objects) if self.is_suddenly_empty(&objects) => self.wait_before_retry().await,
                // We have just recovered from a failure, so watching may work again too.
                Ok(objects) if polls && !self.query.config.poll && self.retry.is_failing() => {
                    self.handle_list(objects);
                    return None;
                }
                Ok(objects) if polls => {
                    self.handle_list(objects);
                    tokio::select! {
                        () = sleep(poll_delay(self.query.config.polling_interval.get())) => {}
                        () = until(deadline) => {}
                    }
                }
                Ok(objects) => {
                    self.handle_list(objects);
                    let WatchEnd::NoWatch(error) = self.watch(events, deadline).await else { return None };
                    polls = true;
                    let wait = self.give_up_watching::<O>(&error);
                    deadline.get_or_insert_with(|| Instant::now() + wait);
                }
            }
        }
        None
    }

    /// Reports the changes after a list, at most until the deadline.
    async fn watch<O: Object>(&mut self, mut events: Events<O>, deadline: Option<Instant>) -> WatchEnd {
        loop {
            let event = tokio::select! {
                Some(answer) = self.outcomes.recv() => {
                    self.handle_outcome_of_watch(answer);
                    if self.retry.are_watches_interrupted() {
                        return WatchEnd::NoWatch(ApiError::failed(Verb::Watch, "each watch ends immediately"));
                    }
                    continue;
                }
                () = until(self.retry.healthy_at) => {
                    self.report_healthy();
                    continue;
                }
                () = until(deadline) => return WatchEnd::Relist,
                event = next(&mut events) => event,
            };

            match event {
                // This change would rename the nodes. List again, so that `is_inconclusive` can report why.
                Some(Ok(Event::Apply(object))) if self.missing_family(slice::from_ref(&object)).is_some() => {
                    return WatchEnd::Relist;
                }
                Some(Ok(Event::Apply(object))) => {
                    self.reporter.borrow_mut().handle_object(object);
                    self.handle_event();
                }
                Some(Ok(Event::Delete(object))) => {
                    self.reporter.borrow_mut().handle_deletion(&object.key());
                    self.handle_event();
                }
                Some(Err(err)) => {
                    if let Some(end) = self.handle_error::<O>(ApiError::of_watcher(&err)).await {
                        return end;
                    }
                }
                // kube has started a new list by itself. Start over, so that it goes through our checks.
                Some(Ok(Event::Init | Event::InitApply(_) | Event::InitDone)) | None => {
                    return WatchEnd::Relist;
                }
            }
        }
    }

    /// Records why we are polling, and returns how long to wait before trying to watch again.
    fn give_up_watching<O: Object>(&mut self, error: &ApiError) -> Duration {
        tracing::debug!(namespace = self.namespace, err = error.message, "cannot watch; polling instead");

        // A fallback already has a note, and the Role that it suggests permits watches too, so don't add a
        // second one.
        if self.fallback.is_none() {
            let why = reason::polling(error, O::KIND, self.namespace.as_deref());
            let interval = self.query.config.polling_interval.get();
            self.no_watch = Some(why.map_message(|why| format!("polling every {interval:?}, because {why}")));
        }
        self.retry.give_up_watching();
        if error.kind == ErrorKind::Forbidden {
            PERMISSION_RETRY_INTERVAL
        } else {
            INTERRUPTED_RETRY_INTERVAL
        }
    }

    fn api<O: Object>(&self) -> Api<O> {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }

    fn watcher_config<O: Object>(&self) -> watcher::Config {
        let is_cached = self.query.config.kubernetes_use_cached_resources;
        let semantic = if is_cached { ListSemantic::Any } else { ListSemantic::MostRecent };
        let (label_selector, field_selector) = self.query.selectors(O::KIND);
        watcher::Config {
            label_selector,
            field_selector,
            // The API server does not paginate lists from its cache.
            page_size: (!is_cached).then_some(O::PAGE),
            ..watcher::Config::default()
        }
        .timeout(WATCH_SECS)
        .list_semantic(semantic)
    }

    fn place(&self) -> String {
        match &self.namespace {
            Some(namespace) => format!("namespace {namespace}"),
            None => "all namespaces".to_owned(),
        }
    }

    fn handle_list<O: Object>(&mut self, objects: Vec<O>) {
        self.retry.handle_list(Instant::now());
        self.listed = Some(O::KIND);
        self.truncated = objects.iter().filter(|object| object.is_truncated()).count();
        self.reporter.borrow_mut().handle_list(self.id, objects);
        self.report_healthy();
    }

    fn handle_event(&mut self) {
        self.retry.handle_event();
        // An event proves that the watch has recovered.
        if self.retry.is_failing() {
            self.report_healthy();
        }
    }

    fn handle_outcome_of_watch(&mut self, answer: RequestOutcome) {
        if answer.is_watching && self.no_watch.is_some() {
            tracing::debug!(namespace = self.namespace, "watching again");
            self.no_watch = None;
            self.report_healthy();
        }
        self.handle_outcome(answer);
    }

    fn handle_outcome(&mut self, answer: RequestOutcome) {
        let reporter = self.reporter.borrow();
        reporter.sink.count("requests");
        reporter.sink.count(if answer.is_watch { "watches" } else { "lists" });
        self.retry.handle_outcome(answer, Instant::now());
    }

    /// Whether a list of Endpoints can't stand in for the refused slices. If so, adds the cause to the
    /// refusal's reason.
    ///
    /// While slices are forbidden, an empty list does not prove that there are no pods: the selector may
    /// match only slices. Addresses of the other IP family would rename all nodes.
    fn is_inconclusive<O: Object>(&mut self, objects: &[O]) -> bool {
        let cause = match self.missing_family(objects) {
            Some(IpFamily::Ipv4) => "the endpoints have no IPv4 addresses",
            Some(IpFamily::Ipv6) => "the endpoints have no IPv6 addresses",
            None if objects.is_empty() && matches!(self.refused, Some(Health::Denied(_))) => {
                "no endpoints match"
            }
            None => return false,
        };

        let (subject, reason) = match &mut self.refused {
            Some(Health::Denied(reason)) => ("cluster-host ", reason),
            Some(Health::Degraded(reason)) => ("", reason),
            _ => return false,
        };
        *reason = reason.clone().map_message(|message| format!("{cause}, and {subject}{message}"));
        true
    }

    /// Returns the IP family that node names use, if these objects are Endpoints that lack it. Unlike slices,
    /// Endpoints only have addresses of their Service's primary family.
    fn missing_family<O: Object>(&self, objects: &[O]) -> Option<IpFamily> {
        if O::KIND != Endpoints::KIND {
            return None;
        }
        self.reporter.borrow().table.missing_family(Scope::of(self.namespace.as_deref()), objects)
    }

    /// Whether to double-check a refusal, because the same request was allowed before.
    fn should_recheck_refusal<O: Object>(&mut self, error: &ApiError) -> bool {
        let was_permitted =
            self.listed == Some(O::KIND) && (error.verb == Verb::List || self.retry.has_watched());
        error.kind == ErrorKind::Forbidden && was_permitted && self.retry.should_recheck()
    }

    /// Whether the list is suddenly empty and needs double-checking. If so, marks the topology as degraded.
    fn is_suddenly_empty<O: Object>(&mut self, objects: &[O]) -> bool {
        let is_empty = objects.is_empty()
            && self.reporter.borrow().table.has_objects_in(Scope::of(self.namespace.as_deref()));
        let should_recheck = is_empty && self.retry.should_recheck();
        if should_recheck {
            let place = self.place();
            let text = format!(
                "the list of {place} is suddenly empty; it is requested again before nodes are removed"
            );
            self.report_health(Health::Degraded(text.into()));
        }
        should_recheck
    }

    /// Handles an error of the watch. Returns how the watch ends, if it does.
    async fn handle_error<O: Object>(&mut self, error: ApiError) -> Option<WatchEnd> {
        self.retry.healthy_at = None;
        if self.should_recheck_refusal::<O>(&error) {
            self.wait_before_retry().await;
            return None;
        }

        match error.kind {
            ErrorKind::Expired => {
                // Expiry is routine, but right after a list it would turn into a tight loop.
                if !self.retry.may_relist(Instant::now()) {
                    self.fail::<O>(&error).await;
                }
                Some(WatchEnd::Relist)
            }
            ErrorKind::InvalidEvent => {
                self.fail::<O>(&error).await;
                Some(WatchEnd::Relist)
            }
            ErrorKind::Forbidden => Some(WatchEnd::NoWatch(error)),
            ErrorKind::Unauthenticated | ErrorKind::NotFound | ErrorKind::Unreachable | ErrorKind::Failed => {
                // Polling the stream again makes kube resume the watch where it stopped.
                self.fail::<O>(&error).await;
                None
            }
        }
    }

    /// Reports an error, and waits before the next attempt.
    async fn fail<O: Object>(&mut self, error: &ApiError) {
        let what = self.failed_request::<O>(error);
        let health = match error.kind {
            ErrorKind::Unauthenticated => Health::Denied(what),
            _ => Health::Degraded(what),
        };
        self.report_health(health);
        self.wait_before_retry().await;
    }

    fn report_healthy(&mut self) {
        self.retry.recover();
        let count = self.truncated;
        let truncated =
            (count > 0).then(|| format!("{count} Endpoints are truncated, so missing pods stay").into());
        let notes = [self.fallback.clone(), self.no_watch.clone(), truncated];
        self.report_health(Health::Healthy(Reason::join(notes.into_iter().flatten())));
    }

    fn report_health(&self, health: Health) {
        self.reporter.borrow_mut().handle_health(self.id, health);
    }

    async fn wait_before_retry(&mut self) {
        sleep(self.retry.wait(fastrand::f64())).await;
    }

    fn failed_request<O: Object>(&self, error: &ApiError) -> Reason {
        reason::failed_request(error, O::KIND.plural, &self.place(), &self.query.server)
    }
}

/// Returns the objects of all pages of the list.
async fn list<O>(events: &mut Events<O>) -> Result<Vec<O>, ApiError> {
    let mut objects = Vec::new();
    while objects.len() <= OBJECTS_MAX {
        let Ok(Some(event)) = timeout(LIST_TIMEOUT, next(events)).await else {
            return Err(ApiError::failed(Verb::List, format!("no complete list within {LIST_TIMEOUT:?}")));
        };
        match event.map_err(|err| ApiError::of_watcher(&err))? {
            Event::InitApply(object) => objects.push(object),
            Event::InitDone => return Ok(objects),
            Event::Init | Event::Apply(_) | Event::Delete(_) => {}
        }
    }
    Err(ApiError::failed(Verb::List, format!("more than {OBJECTS_MAX} objects match")))
}

/// Returns the next event, with kube's logging muted because it repeats the same warning for every failure.
async fn next<O>(events: &mut Events<O>) -> Option<watcher::Result<Event<O>>> {
    events.next().with_subscriber(NoSubscriber::default()).await
}

/// Sleeps until the instant, or forever if there is none.
async fn until(instant: Option<Instant>) {
    match instant {
        Some(instant) => sleep_until(instant).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
