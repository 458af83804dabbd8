//! Measures the strategy `kubernetes`: delays, requests to the API server, and memory.
//!
//! The comparison is a watch and a list with the library `kube`, on the same server and in the same run.
//! `make bench` first builds `cluster-host` and the plugin in release mode.
//!
//! ```text
//!                         ┌── TLS ──► cluster-host ─────── SSE ────────► this program
//! a change ──► ApiServer ─┤
//!                         └── TLS ──► watcher of kube, on a thread ────► this program
//! ```
//!
//! The API server is the one of the tests. It runs on a thread of this process, and delays both sides
//! equally.

use std::{
    error::Error,
    fs,
    os::unix::{fs::PermissionsExt, net::UnixStream},
    path::PathBuf,
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::Duration,
};

use benches::{Lines, Process, ROUNDS, WAIT_MAX, median, ns_each, pause, percentile, plugin, table, wall};
use cluster_sdk::{
    Configured, ExportKind, Report, testing::TestOptions, tracing::level_filters::LevelFilter,
};
use futures_util::StreamExt as _;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{
    Api, Client, ResourceExt as _,
    api::ListParams,
    runtime::watcher::{self, Event, watcher},
};
use libcluster::{Cluster, Secret};
use serde_json::{Value, json};
use test_apiserver::{
    ApiServer, SeenRequest, Served, ServiceAccount,
    objects::{SLICE_ENDPOINTS_MAX, nth_endpoint, slice, slices_of},
};

/// Numbers of pods of a small and of a large Service.
const FEW: usize = 10;
const MANY: usize = 5_000;
/// Number of changes in the measurement of delays.
const CHANGES: usize = 200;
/// Period in which idle requests are counted. It contains one renewal of the watch.
const WATCH: Duration = Duration::from_secs(65);
/// Time between two attempts to connect to a starting daemon.
const CONNECT_INTERVAL: Duration = Duration::from_millis(5);

// Goals.
const BEHIND_WATCH_NS_MAX: f64 = 2e6;
const LIST_NS_MAX: f64 = 60e6;

const NAMESPACE: &str = "demo";
const SERVICE: &str = "app";
const PLUGIN: &str = "libstrategy_k8s.so";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    table::header(&table::COMPARISONS);
    for pods in [FEW, MANY] {
        changes(pods)?;
    }
    first_list()?;
    table::header(&table::FIGURES);
    table::row(&["Size of the plugin", &table::size(fs::metadata(plugin(PLUGIN))?.len() / 1_024)]);
    idle()
}

/// Measures the time from a change at the server until a subscriber of `cluster-host` has the event. The
/// comparison is the time until a plain watch has the changed object.
fn changes(pods: usize) -> Result<()> {
    let lab = Lab::new(pods)?;
    let _host = lab.host(Topology::Kubernetes)?;
    let events = lab.events()?;
    events.wait("the events of all pods", count_down(pods, is_event("node_up")))?;
    let watch = lab.plain_watch()?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for change in 0..CHANGES {
        let zone = format!("zone-of-change-{change}");
        let first = nth_endpoint(SERVICE, 0).zone(&zone);
        let rest = (1..pods.min(SLICE_ENDPOINTS_MAX)).map(|index| nth_endpoint(SERVICE, index));
        let changed = slice(NAMESPACE, &format!("{SERVICE}-00000")).service(SERVICE);
        let changed = Value::from(changed.endpoints(std::iter::once(first).chain(rest)));
        let begin = wall();
        let version = lab.server.apply(changed).to_string();
        let updated = is_event("node_updated");
        let reported =
            events.wait("the event of the change", |line| line.contains(&zone) && updated(line).is_some())?;
        let watched = watch.wait("the changed object in the plain watch", |line| line == version)?;
        ours.push(nanoseconds_between(begin, reported));
        theirs.push(nanoseconds_between(begin, watched));
    }
    let [slowest, their_slowest] = [&ours, &theirs].map(|times| percentile(times.clone(), 100));
    let (ours, theirs, comparison) = (median(ours), median(theirs), "a plain watch");
    let case = format!("From a change at the API to the event, {pods} pods");
    let goal = format!("≤ {} more", table::time(BEHIND_WATCH_NS_MAX));
    table::compare(
        &case,
        ours,
        (comparison, theirs),
        &table::goal(&goal, ours <= theirs + BEHIND_WATCH_NS_MAX),
    );
    table::compare(
        &format!("The slowest of these {CHANGES} times"),
        slowest,
        (comparison, their_slowest),
        "",
    );
    Ok(())
}

/// Measures the time from the request for the list of pods until the strategy reports them. The comparison is
/// the time in which `kube` connects and reads the same list.
fn first_list() -> Result<()> {
    let lab = Lab::new(MANY)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut ups, mut ours, mut theirs) = (Vec::new(), Vec::new(), Vec::new());
    for _round in 0..ROUNDS {
        ups.push(runtime.block_on(lab.first_up())?);
        ours.push(lab.first_view()?);
        theirs.push(runtime.block_on(lab.first_list())?);
    }
    let (ours, theirs) = (median(ours), ("a plain list", median(theirs)));
    let goal = table::goal(&format!("≤ {}", table::time(LIST_NS_MAX)), ours <= LIST_NS_MAX);
    table::compare(
        &format!("First list of {MANY} pods, until the strategy reports them"),
        ours,
        theirs,
        &goal,
    );
    table::compare("From the start until all of them are `up` at a subscriber", median(ups), theirs, "");
    Ok(())
}

/// Measures the memory and the number of requests to the server, while no pod changes.
fn idle() -> Result<()> {
    let (few, many) = (Lab::new(FEW)?, Lab::new(MANY)?);
    // This daemon needs its own configuration file, because daemons reload a changed file.
    let empty = Lab::new(FEW)?;
    let without_topology = empty.host_at("no-topology", Topology::None)?;
    let hosts = [(&few, few.host(Topology::Kubernetes)?), (&many, many.host(Topology::Kubernetes)?)];
    for (lab, _host) in &hosts {
        test_support::wait_until("the watch", || lab.server.watches() == 1);
        lab.server.forget_requests();
    }
    pause(WATCH);
    for (lab, host) in &hosts {
        let pods = lab.pods;
        let requests = lab.server.requests();
        let renewals = requests.iter().filter(|request| request.is_watch()).count();
        let result = format!("{} (goal: only one renewal of the watch)", requests.len());
        table::row(&[
            &format!("Requests in {} s at rest, {pods} pods", WATCH.as_secs()),
            &table::goal(&result, requests.len() == 1 && renewals == 1),
        ]);
        let added = host.memory()?.rss.saturating_sub(without_topology.memory()?.rss);
        table::row(&[&format!("Resident memory that the strategy adds, {pods} pods"), &table::size(added)]);
        lab.events()?.wait("the events of all pods", count_down(pods, is_event("node_up")))?;
    }
    Ok(())
}

fn nanoseconds_between(begin: Duration, end: Duration) -> f64 {
    ns_each(end.saturating_sub(begin), 1)
}

/// An API server with a Service, and the files of a host that uses it.
struct Lab {
    pods: usize,
    server: ApiServer,
    served: Served,
    account: ServiceAccount,
    scratch: tempfile::TempDir,
    program: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Topology {
    Kubernetes,
    None,
}

impl Lab {
    fn new(pods: usize) -> Result<Self> {
        let server = ApiServer::new();
        for slice in slices_of(NAMESPACE, SERVICE, pods) {
            server.apply(slice);
        }
        let served = Served::tls(&server);
        let account = ServiceAccount::new(&served, NAMESPACE, "benchmark");
        let scratch = tempfile::tempdir()?;
        let plugins = scratch.path().join("plugins");
        fs::create_dir(&plugins)?;
        fs::copy(plugin(PLUGIN), plugins.join(PLUGIN)).map_err(|error| no_plugin(&error))?;
        for path in [&plugins, &plugins.join(PLUGIN)] {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
        }
        let program = std::env::current_exe()?.with_file_name("cluster-host-bare");
        Ok(Self { pods, server, served, account, scratch, program })
    }

    /// Writes the configuration of a host.
    fn config(&self, topology: Topology) -> Result<PathBuf> {
        let path = self.scratch.path().join("host.toml");
        let node = "[node]\nname = \"app@127.0.0.1\"\n[state]\nenabled = false\n";
        let text = match topology {
            Topology::None => node.to_owned(),
            Topology::Kubernetes => format!(
                "{node}[topologies.bench]\nstrategy = \"kubernetes\"\nconnect = \"none\"\nconfig = {{ \
                 kubernetes_node_basename = {SERVICE:?}, kubernetes_service_name = {SERVICE:?}, kubernetes_master = \
                 {:?}, kubernetes_service_account_path = {:?} }}\n",
                self.served.url(),
                self.account.path()
            ),
        };
        fs::write(&path, text)?;
        Ok(path)
    }

    fn socket(&self, name: &str) -> PathBuf {
        self.scratch.path().join(format!("{name}.sock"))
    }

    fn host(&self, topology: Topology) -> Result<Process> {
        self.host_at("api", topology)
    }

    /// Starts a daemon, and waits until its API accepts connections.
    fn host_at(&self, name: &str, topology: Topology) -> Result<Process> {
        let socket = self.socket(name);
        let child = Command::new(&self.program)
            .args(["run", "--config"])
            .arg(self.config(topology)?)
            .arg("--plugins")
            .arg(self.scratch.path().join("plugins"))
            .args(["--listen", &format!("unix:{}", socket.display()), "--log-level", "error"])
            .stdin(Stdio::null())
            .spawn()?;
        let mut host = Process(child);
        let deadline = wall() + WAIT_MAX;
        while UnixStream::connect(&socket).is_err() {
            if let Some(status) = host.0.try_wait()? {
                return Err(format!("cluster-host ended: {status}").into());
            }
            if wall() > deadline {
                return Err("cluster-host does not respond".into());
            }
            pause(CONNECT_INTERVAL);
        }
        Ok(host)
    }

    /// Subscribes to all events of the daemon since its start.
    fn events(&self) -> Result<Lines> {
        Lines::events(&self.socket("api"))
    }

    /// Starts a watch with `kube`, and waits for its first list. Each line is the version of a changed
    /// object.
    fn plain_watch(&self) -> Result<Lines> {
        let (sender, lines) = mpsc::channel();
        let config = self.kube();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        thread::spawn(move || {
            runtime.block_on(async move {
                let Ok(client) = Client::try_from(config) else { return };
                let api: Api<EndpointSlice> = Api::namespaced(client, NAMESPACE);
                let mut events = std::pin::pin!(watcher(api, watcher::Config::default()));
                while let Some(Ok(event)) = events.next().await {
                    let line = match event {
                        Event::InitDone => "listed".to_owned(),
                        Event::Apply(slice) => slice.resource_version().unwrap_or_default(),
                        Event::Init | Event::InitApply(_) | Event::Delete(_) => continue,
                    };
                    if sender.send((wall(), line)).is_err() {
                        return;
                    }
                }
            });
        });
        let lines = Lines::timed(lines);
        lines.wait("the first list of the plain watch", |line| line == "listed")?;
        test_support::wait_until("both watches", || self.server.watches() == 2);
        Ok(lines)
    }

    /// Starts a host in this process. Returns the time until all pods are up, in nanoseconds.
    async fn first_up(&self) -> Result<f64> {
        let strategy =
            Configured::linked(strategy_k8s::plugin(), ExportKind::Strategy, "kubernetes", self.options());
        let topology = libcluster::Topology::new().strategy(strategy).failure_detector(false);
        let begin = wall();
        let host = Cluster::builder("bench", Secret::inline("the benchmark's secret"))
            .bind(([127, 0, 0, 1], 0))
            .topology("bench", topology)
            .start()?;
        let mut changes = host.events();
        // The local node is a member too.
        while host.members().members.len() <= self.pods {
            let waited = tokio::time::timeout(WAIT_MAX, changes.next()).await;
            waited?.ok_or("the host has stopped")?;
        }
        let end = wall();
        host.leave().await;
        Ok(nanoseconds_between(begin, end))
    }

    /// Returns the strategy's options.
    fn options(&self) -> Value {
        json!({
            "kubernetes_node_basename": SERVICE,
            "kubernetes_service_name": SERVICE,
            "kubernetes_master": self.served.url(),
            "kubernetes_service_account_path": self.account.path(),
        })
    }

    /// Runs the strategy alone. Returns the time from the arrival of its request for the list until its first
    /// report, in nanoseconds.
    fn first_view(&self) -> Result<f64> {
        self.server.forget_requests();
        let setting = TestOptions::default().with_log_level(LevelFilter::ERROR);
        let host = setting.strategy::<strategy_k8s::Kubernetes>(self.options())?;
        let Report::Reset(view) = host.next_report()? else {
            return Err("the first report is not a complete list".into());
        };
        let end = test_support::now();
        let list = self.server.requests().into_iter().find(SeenRequest::is_list);
        let arrived = list.ok_or("the strategy did not request the list")?.received_at;
        if view.nodes.len() == self.pods {
            Ok(end.duration_since(arrived).as_secs_f64() * 1e9)
        } else {
            Err(format!("the report has {} of {} pods", view.nodes.len(), self.pods).into())
        }
    }

    /// Connects and reads the list with `kube`. Returns the time in nanoseconds.
    async fn first_list(&self) -> Result<f64> {
        let config = self.kube();
        let begin = wall();
        let api: Api<EndpointSlice> = Api::namespaced(Client::try_from(config)?, NAMESPACE);
        let list = api.list(&ListParams::default()).await?;
        let end = wall();
        let endpoints: usize = list.iter().map(|slice| slice.endpoints.len()).sum();
        if endpoints == self.pods {
            Ok(nanoseconds_between(begin, end))
        } else {
            Err(format!("kube lists {endpoints} of {} pods", self.pods).into())
        }
    }

    /// Returns the configuration of `kube` for the server.
    fn kube(&self) -> kube::Config {
        let url = self.served.url().parse().unwrap_or_default();
        let mut config = kube::Config::new(url);
        // The certificates in `root_cert_file` are used instead.
        config.root_cert = Some(Vec::new());
        config.root_cert_file = Some(self.account.path().join("ca.crt"));
        config
    }
}

fn no_plugin(error: &std::io::Error) -> String {
    format!("cannot read {PLUGIN}: {error}; run `make plugins`")
}

/// Parses a line of the event stream. Returns the kind of the event, and its node.
fn event(line: &str) -> Option<(String, Option<String>)> {
    let event: Value = serde_json::from_str(line.strip_prefix("data: ")?).ok()?;
    let text = |key: &str| Some(event.get(key)?.as_str()?.to_owned());
    Some((text("type")?, text("node")))
}

/// Returns a function that returns the node of a line with an event of this kind, and `None` for other lines.
fn is_event(kind: &str) -> impl Fn(&str) -> Option<String> {
    move |line| event(line).filter(|(found, _)| found == kind)?.1
}

/// Returns a function that is true for the last of `left` matching lines. Lines about the local node are not
/// counted.
fn count_down(mut left: usize, node_of: impl Fn(&str) -> Option<String>) -> impl FnMut(&str) -> bool {
    move |line| {
        left -= usize::from(node_of(line).is_some_and(|node| node != "app@127.0.0.1"));
        left == 0
    }
}
