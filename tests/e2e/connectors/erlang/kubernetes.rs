//! Erlang nodes that find each other through the Kubernetes API, each with a daemon, as in a pod.

use rustix::process::Signal;
use test_apiserver::{
    ApiServer, Served, ServiceAccount,
    objects::{Endpoint, slice},
};
use test_support::free_port;

use super::{LENIENT, Pair, Plugins, Site, check_no_nodedown, wait_connected, wait_formed};
use crate::harness::host::{EPMD, K8S};

const A: &str = "app@127.0.0.1";
const B: &str = "app@127.0.0.2";
const C: &str = "app@127.0.0.3";
const TOKEN: &str = "t0ken";

/// A simulated API server with a Service, and the lines of a topology that uses it.
struct Cluster {
    api: ApiServer,
    _served: Served,
    _account: ServiceAccount,
    strategy: String,
}

impl Cluster {
    fn new() -> Self {
        let api = ApiServer::new();
        api.accept_tokens(&[TOKEN]);
        let served = Served::tls(&api);
        let account = ServiceAccount::new(&served, "demo", TOKEN);
        let strategy = format!(
            "strategy = \"kubernetes\"\nconfig = {{ kubernetes_node_basename = \"app\", kubernetes_service_name = \"app\", \
             kubernetes_service_account_path = {:?}, kubernetes_master = \"{}\" }}",
            account.path(),
            served.addr()
        );
        Self { api, _served: served, _account: account, strategy }
    }

    /// Sets the ready and the terminating pods of the Service.
    fn publish(&self, ready: &[&str], terminating: &[&str]) {
        let address = |node: &&str| node.split_once('@').unwrap().1.to_owned();
        let ready = ready.iter().map(|node| Endpoint::ready(&address(node)).pod(&address(node)));
        let terminating =
            terminating.iter().map(|node| Endpoint::terminating(&address(node)).pod(&address(node)));
        self.api.apply(slice("demo", "app-abc").service("app").endpoints(ready.chain(terminating)));
    }
}

/// Three nodes with different addresses are connected when the Service has their pods. A pod that terminates
/// stays connected. A pod that the Service no longer has is disconnected, and the others stay connected.
#[test]
#[ignore = "needs erlang"]
fn smoke_erlang_connects_the_pods_of_a_service() {
    let mut site = Site::new();
    site.plugins = Plugins::with(&[EPMD, K8S]);
    let cluster = Cluster::new();
    // The three nodes have the same name before the @, so they cannot share an epmd.
    site.epmd.kill();
    let port = free_port().to_string();
    let pairs = [A, B, C].map(|node| {
        let interface = format!("{{{}}}", node.split_once('@').unwrap().1.replace('.', ","));
        let fixed = ["-erl_epmd_port", &port, "-kernel", "inet_dist_use_interface", &interface];
        site.pair(node, &[&fixed, LENIENT].concat(), &cluster.strategy, &format!("port = {port}"))
    });
    for pair in &pairs {
        pair.host.wait("itself up", |view| view.state(pair.beam.node()) == Some("up"));
    }
    cluster.publish(&[A, B, C], &[]);
    wait_formed(&pairs);
    check_no_nodedown(pairs.iter().map(|pair| &pair.beam));
    // OTP's `global` exchanges names after each connection. Until it has finished, its messages connect the
    // nodes again.
    for pair in &pairs {
        assert_eq!(pair.beam.eval("global:sync()."), "ok");
    }
    let [a, b, c] = &pairs;

    cluster.publish(&[A, B], &[C]);
    for Pair { host, .. } in [a, b] {
        host.wait("c leaving", |view| view.state(C) == Some("leaving"));
        assert_eq!(host.view().members[C]["topologies"][0]["connection"], "up");
    }
    check_no_nodedown(pairs.iter().map(|pair| &pair.beam));

    // Otherwise, the daemon of the removed pod would connect it to the others again.
    c.host.signal(Signal::STOP);
    cluster.publish(&[A, B], &[]);
    for Pair { host, .. } in [a, b] {
        host.wait("c to leave", |view| view.state(C).is_none());
        assert_eq!(host.view().events_of("node_left", C).count(), 1);
        host.check_members_match_events();
    }
    wait_connected([&a.beam, &b.beam]);
    for (pair, other) in [(a, B), (b, A)] {
        assert_eq!(pair.host.view().events_of("node_down", other).count(), 0);
        assert!(pair.beam.nodedowns().iter().all(|down| down.starts_with(C)), "{:?}", pair.beam.nodedowns());
    }

    c.host.signal(Signal::CONT);
    cluster.publish(&[A, B, C], &[]);
    wait_formed(&pairs);
}
