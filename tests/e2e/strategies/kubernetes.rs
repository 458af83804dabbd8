//! The strategy `kubernetes` in a running daemon, with a simulated API server on loopback: access, discovery,
//! and error messages.

mod access;
mod cluster;
mod doctor;
pub(crate) mod rights;
mod rollouts;
mod secrets;
mod termination;
mod tls;

use serde_json::Value;
use test_apiserver::{
    ApiServer, Served, ServiceAccount,
    objects::{Endpoint, Slice, slice},
};
use test_support::wait_until;

use crate::harness::host::{Host, K8S, Launch, Plugins, outcome};

const A: &str = "app@127.0.0.1";
const B: &str = "app@127.0.0.2";
const C: &str = "app@127.0.0.3";
const D: &str = "app@127.0.0.4";
const TOKEN: &str = "t0ken-of-the-service-account";
const NAMESPACE: &str = "demo";
const SLICE: &str = "app-abc";

/// A Kubernetes cluster with a Service, and the files that Kubernetes mounts into its pods.
pub(crate) struct Site {
    pub(crate) api: ApiServer,
    served: Served,
    account: ServiceAccount,
    plugins: Plugins,
}

impl Site {
    /// Creates a cluster whose API server uses TLS, and accepts only [`TOKEN`].
    pub(crate) fn new() -> Self {
        let api = ApiServer::new();
        api.accept_tokens(&[TOKEN]);
        let served = Served::tls(&api);
        Self::with(api, served)
    }

    fn with(api: ApiServer, served: Served) -> Self {
        let account = ServiceAccount::new(&served, NAMESPACE, TOKEN);
        Self { api, served, account, plugins: Plugins::with(&[K8S]) }
    }

    /// Sets the ready pods of the Service.
    pub(crate) fn publish<'a>(&self, nodes: impl IntoIterator<Item = &'a str>) {
        self.api.apply(pods(nodes));
    }

    /// Returns the options of the strategy for access to the API server.
    pub(crate) fn access_options(&self) -> String {
        format!(
            "kubernetes_service_account_path = {:?}\nkubernetes_master = \"{}\"\n",
            self.account.path(),
            self.served.addr()
        )
    }

    /// Starts the daemon of the node `app@127.0.0.1`, with these additional options of the strategy. It makes
    /// no connections.
    fn start(&self, options: &str) -> Host {
        self.start_with_access(&self.access_options(), options)
    }

    /// Like [`Site::start`], with other options for access to the API server.
    fn start_with_access(&self, access_options: &str, options: &str) -> Host {
        self.launch(config(A, "connect = \"none\"", &format!("{access_options}{options}")), &[])
    }

    fn launch(&self, config: String, variables: &[(&str, &str)]) -> Host {
        Host::start(Launch {
            config,
            plugins: self.plugins.path().to_owned(),
            env: variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            ..Launch::default()
        })
    }

    /// Waits until a watch is open. From then on, the daemon receives each change.
    #[track_caller]
    pub(crate) fn await_watch(&self) {
        wait_until("a watch", || self.api.watches() == 1);
    }

    /// Starts a daemon, and waits until it has found these nodes.
    pub(crate) fn start_with(&self, nodes: &[&str], options: &str) -> Host {
        self.publish(nodes.iter().copied());
        let host = self.start(options);
        host.wait_up(nodes);
        host
    }
}

/// Returns the configuration of a daemon with a topology `t`. `topology` are lines of the topology, and
/// `options` are options of the strategy.
fn config(node: &str, topology: &str, options: &str) -> String {
    format!(
        "[node]\nname = \"{node}\"\n[topologies.t]\nstrategy = \"kubernetes\"\n{topology}\n\
         [topologies.t.config]\nkubernetes_node_basename = \"app\"\nkubernetes_selector = \"app=app\"\n{options}\n"
    )
}

/// Returns the EndpointSlice of the Service, without pods.
fn service() -> Slice {
    slice(NAMESPACE, SLICE).service("app").label("app", "app")
}

fn pods<'a>(nodes: impl IntoIterator<Item = &'a str>) -> Slice {
    service().endpoints(nodes.into_iter().map(pod))
}

/// Returns the endpoint of a pod that is ready.
fn pod(node: &str) -> Endpoint {
    named(Endpoint::ready(address(node)), node)
}

/// Returns the endpoint of a pod that terminates.
fn terminating(node: &str) -> Endpoint {
    named(Endpoint::terminating(address(node)), node)
}

fn named(endpoint: Endpoint, node: &str) -> Endpoint {
    endpoint.pod(&format!("app-{}", address(node).replace('.', "-")))
}

fn address(node: &str) -> &str {
    node.split_once('@').unwrap().1
}

/// Waits until the topology has this health, and its reason and help contain all these parts. Returns this
/// text.
#[track_caller]
fn wait_health(host: &Host, health: &str, parts: &[&str]) -> String {
    let matches = |reason: &str| {
        if parts.is_empty() { reason.is_empty() } else { parts.iter().all(|part| reason.contains(part)) }
    };
    host.wait_for(&format!("{health} with {parts:?}; it was {}", host.topology("t")), || {
        let topology = host.topology("t");
        let reason = text(&topology);
        (topology["health"] == health && matches(&reason)).then_some(reason)
    })
}

/// Checks that no node has ever been down or removed.
#[track_caller]
fn check_no_node_lost(host: &Host) {
    let view = host.view();
    assert_eq!((view.count("node_down"), view.count("node_left")), (0, 0), "{view}");
    host.check_members_match_events();
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
fn run(host: &Host, command: &str) -> String {
    let (code, out, errors) = outcome(&host.cli(command));
    assert_eq!(code, Some(0), "{command}: {out}{errors}");
    out
}

/// Returns the reasons of all changes of the topology so far.
fn reasons(host: &Host) -> Vec<String> {
    let view = host.view();
    let changes = view.events.iter().filter(|event| event["type"] == "topology_changed");
    changes.filter(|event| event["reason"].is_string()).map(text).collect()
}

/// Returns the reason of a topology or an event, with the suggested fix on the lines below it.
fn text(object: &Value) -> String {
    let texts = [&object["reason"], &object["help"]].into_iter().filter_map(Value::as_str);
    texts.collect::<Vec<_>>().join("\n")
}
