//! Test topology: the real watchers, reporter and client, with an API server in memory and in virtual time.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use cluster_sdk::{Changes, Completeness, Node, ReportError, View, config};
use http::{Request, Response};
use kube::{Client, client::Body};
use serde_json::Value;
use tokio::{
    runtime::Builder,
    sync::mpsc,
    task::{LocalSet, spawn_local},
    time::{Instant, sleep},
};
use tower::Service;

use crate::{
    client::{AuthService, TokenFile},
    config::{KubernetesConfig, Namespaces},
    environment::PodEnvironment,
    pod_table::PodTable,
    policy::{OwnPod, Policy},
    query::ObjectQuery,
    reporter::{Health, ReportSink, Reporter},
    watcher::{NamespaceClient, NamespaceWatcher},
};

/// Time limit for each condition, in virtual time.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(600);

/// Receiver that records all reports.
#[derive(Debug, Clone, Default)]
pub(crate) struct Recorder(Rc<RefCell<Log>>);

#[derive(Debug, Default)]
struct Log {
    begin: Option<Instant>,
    /// Nodes after all reports.
    nodes: BTreeMap<String, Node>,
    /// Part that reported each node.
    parts: BTreeMap<String, Option<Arc<str>>>,
    health: Health,
    history: String,
    reports: usize,
    /// Nodes that a report removed, in order.
    removed: Vec<String>,
    counts: BTreeMap<&'static str, usize>,
    /// Number of reports that contain each node.
    reported: BTreeMap<String, usize>,
    refuse: Option<ReportError>,
}

/// Runs a test in virtual time: a wait of hours takes no time, and its length is exact.
pub(crate) fn simulate(test: impl AsyncFnOnce()) {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    LocalSet::new().block_on(&runtime, test());
}

/// Creates a config with the options of libcluster, for the namespace "demo".
pub(crate) fn config(extra: Value) -> KubernetesConfig {
    let mut all = serde_json::json!({
        "kubernetes_node_basename": "myapp",
        "kubernetes_selector": "app=myapp",
        "kubernetes_namespace": "demo",
    });
    let Value::Object(extra) = extra else { panic!("expected a table") };
    all.as_object_mut().unwrap().extend(extra);
    config::parse(all).unwrap()
}

/// Starts a topology, and records its reports.
pub(crate) fn follow<S, B>(
    service: &S,
    config: &KubernetesConfig,
    token: Option<&std::path::Path>,
) -> Recorder
where
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<tower::BoxError>,
    S::Future: Send,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<tower::BoxError>,
{
    let recorder = Recorder::default();
    recorder.0.borrow_mut().begin = Some(Instant::now());
    follow_as(recorder.clone(), service, config, token);
    recorder
}

/// Starts a topology that reports to this receiver.
pub(crate) fn follow_as<H, S, B>(
    host: H,
    service: &S,
    config: &KubernetesConfig,
    token: Option<&std::path::Path>,
) where
    H: ReportSink + 'static,
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<tower::BoxError>,
    S::Future: Send,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<tower::BoxError>,
{
    let namespaces: Vec<Option<String>> = match &config.kubernetes_namespace {
        Some(Namespaces::Names(names)) => names.iter().cloned().map(Some).collect(),
        Some(Namespaces::All) => vec![None],
        None => panic!("expected a namespace"),
    };
    let table = PodTable::new(Policy::new(config, &PodEnvironment::default(), OwnPod::default()));
    let reporter = Rc::new(RefCell::new(Reporter::new(host, table, namespaces.iter().cloned())));
    let query = Rc::new(ObjectQuery { config: config.clone(), server: "https://api.test".to_owned() });
    for (id, namespace) in namespaces.into_iter().enumerate() {
        let (sender, outcomes) = mpsc::unbounded_channel();
        let token = token.map(|path| TokenFile::new(path.to_owned()));
        let client = Client::new(AuthService::new(service.clone(), token, sender), "demo");
        let client = NamespaceClient { namespace, client, outcomes };
        spawn_local(NamespaceWatcher::new(id, client, Rc::clone(&reporter), Rc::clone(&query)).run());
    }
}

impl Recorder {
    /// Waits for a condition, and returns how long this took.
    #[track_caller]
    pub(crate) fn until(
        &self,
        what: &str,
        is_true: impl Fn(&Self) -> bool,
    ) -> impl Future<Output = Duration> {
        let place = std::panic::Location::caller();
        async move {
            let begin = Instant::now();
            while !is_true(self) {
                assert!(
                    begin.elapsed() < CONDITION_TIMEOUT,
                    "{place}: {what} did not happen:\n{}",
                    self.history()
                );
                // The interval grows with the wait: it is exact for short waits, and cheap for long ones.
                sleep((begin.elapsed() / 50).max(Duration::from_millis(5))).await;
            }
            begin.elapsed()
        }
    }

    pub(crate) async fn until_nodes(&self, names: &[&str]) -> Duration {
        let names: BTreeSet<_> = names.iter().map(|name| (*name).to_owned()).collect();
        self.until(&format!("{names:?}"), |recorder| recorder.names() == names).await
    }

    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.0.borrow().nodes.keys().cloned().collect()
    }

    pub(crate) fn node(&self, name: &str) -> Node {
        self.0.borrow().nodes[name].clone()
    }

    pub(crate) fn health(&self) -> Health {
        self.0.borrow().health.clone()
    }

    pub(crate) fn is_healthy(&self) -> bool {
        matches!(self.health(), Health::Healthy(_))
    }

    /// Returns the reason or the note of the health, with the suggested fix.
    pub(crate) fn reason(&self) -> String {
        match self.health() {
            Health::Starting | Health::Healthy(None) => String::new(),
            Health::Healthy(Some(reason)) | Health::Degraded(reason) | Health::Denied(reason) => {
                format!("{reason}\n{}", reason.help().unwrap_or_default())
            }
        }
    }

    pub(crate) fn history(&self) -> String {
        self.0.borrow().history.clone()
    }

    pub(crate) fn reports(&self) -> usize {
        self.0.borrow().reports
    }

    pub(crate) fn removed(&self) -> Vec<String> {
        self.0.borrow().removed.clone()
    }

    pub(crate) fn counted(&self, counter: &str) -> usize {
        self.0.borrow().counts.get(counter).copied().unwrap_or_default()
    }

    pub(crate) fn reported(&self, name: &str) -> usize {
        self.0.borrow().reported.get(name).copied().unwrap_or_default()
    }

    /// Refuses all further reports with this error.
    pub(crate) fn refuse(&self, refuse: Option<ReportError>) {
        self.0.borrow_mut().refuse = refuse;
    }
}

impl ReportSink for Recorder {
    fn report(&self, view: View) -> Result<(), ReportError> {
        let log = &mut *self.0.borrow_mut();
        log.reports += 1;
        let new: BTreeMap<_, _> = view
            .nodes
            .iter()
            .map(|node| node.to_node().unwrap())
            .map(|node| (node.name().to_string(), node))
            .collect();
        log.write(&format!("{:?} {:?}", view.completeness, new.keys()));
        log.name(new.keys());
        log.refuse.map_or(Ok(()), Err)?;
        if view.completeness == Completeness::Complete {
            let is_missing =
                |name: &&String| !new.contains_key(*name) && log.parts.get(*name) == Some(&view.part);
            let missing: Vec<_> = log.nodes.keys().filter(is_missing).cloned().collect();
            log.nodes.retain(|name, _| !missing.contains(name));
            log.removed.extend(missing);
        }
        log.parts.extend(new.keys().map(|name| (name.clone(), view.part.clone())));
        log.nodes.extend(new);
        Ok(())
    }

    fn apply(&self, changes: Changes) -> Result<(), ReportError> {
        let log = &mut *self.0.borrow_mut();
        log.reports += 1;
        let read = |nodes: &cluster_sdk::NodeList| -> Vec<Node> {
            nodes.iter().map(|node| node.to_node().unwrap()).collect()
        };
        let (upserts, removals) = (read(&changes.upserts), read(&changes.removals));
        let names = |nodes: &[Node]| nodes.iter().map(|node| node.name().to_string()).collect::<Vec<_>>();
        log.write(&format!("+{:?} -{:?}", names(&upserts), names(&removals)));
        log.name(names(&upserts).iter().chain(&names(&removals)));
        log.refuse.map_or(Ok(()), Err)?;
        for node in upserts {
            log.parts.insert(node.name().to_string(), changes.part.clone());
            log.nodes.insert(node.name().to_string(), node);
        }
        for name in names(&removals) {
            assert!(log.nodes.remove(&name).is_some(), "{name} is removed, but was not reported");
            log.removed.push(name);
        }
        Ok(())
    }

    fn health(&self, health: &Health) {
        let log = &mut *self.0.borrow_mut();
        log.write(&format!("{health:?}"));
        log.health = health.clone();
    }

    fn count(&self, counter: &'static str) {
        *self.0.borrow_mut().counts.entry(counter).or_default() += 1;
    }
}

impl Log {
    fn name<'a>(&mut self, names: impl Iterator<Item = &'a String>) {
        for name in names {
            *self.reported.entry(name.clone()).or_default() += 1;
        }
    }

    fn write(&mut self, line: &str) {
        let at = self.begin.map(|begin| begin.elapsed()).unwrap_or_default();
        writeln!(self.history, "{:.3} {line}", at.as_secs_f64()).unwrap();
    }
}
