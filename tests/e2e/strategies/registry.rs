//! Cases for each registry: a server in which the nodes announce themselves. The server is stopped, frozen and killed.

use std::{net::TcpListener, thread, time::Duration};

use test_support::{now, wait_until};

use crate::harness::host::{Host, Launch, Plugins};

/// Seconds of an outage, after which a node without renewals would be down.
pub(super) const OUTAGE: u64 = 10;

/// Server in which nodes meet.
pub(super) trait Store {
    /// Strategy of the topology, and its config.
    fn config(&self) -> String;
    fn stop(&mut self);
    fn kill(&mut self);
    fn freeze(&mut self);
    fn resume(&mut self);
}

pub(super) struct Cluster {
    pub(super) hosts: Vec<Host>,
    pub(super) names: Vec<String>,
    /// Port to which the connectors connect.
    _service: TcpListener,
}

impl Cluster {
    /// Starts the daemons. From the fourth on, they have the connector `tcp`, so a closed connection causes
    /// `node_down`.
    pub(super) fn start(plugins: &Plugins, config: &str, nodes: usize) -> Self {
        let names: Vec<_> = (1..=nodes).map(|number| format!("n{number}@127.0.0.1")).collect();
        let service = TcpListener::bind("127.0.0.1:0").unwrap();
        let tcp = format!("{{ tcp = {{ port = {}, hold = true }} }}", service.local_addr().unwrap().port());
        let mut hosts: Vec<_> = names.iter().take(3).map(|name| start(plugins, config, name)).collect();
        hosts.extend(names.iter().skip(3).map(|name| start_with_connector(plugins, config, name, &tcp)));
        for host in &hosts {
            host.wait_up(&names);
        }
        Self { hosts, names, _service: service }
    }

    /// Waits until a counter of each host has grown.
    pub(super) fn wait_for_counter(&self, counter: &str, add: u64) {
        let before: Vec<_> = self.hosts.iter().map(|host| host.counter("t", counter)).collect();
        for (host, before) in self.hosts.iter().zip(before) {
            host.wait_for(counter, || (host.counter("t", counter) >= before + add).then_some(()));
        }
    }

    /// No node was down or has left.
    pub(super) fn assert_no_loss(&self) {
        for host in &self.hosts {
            host.wait_up(&self.names);
            let view = host.view();
            assert_eq!((view.count("node_down"), view.count("node_left")), (0, 0), "{view}");
        }
    }
}

pub(super) fn start(plugins: &Plugins, config: &str, node: &str) -> Host {
    start_with_connector(plugins, config, node, "\"none\"")
}

pub(super) fn start_with_connector(plugins: &Plugins, config: &str, node: &str, connect: &str) -> Host {
    let config = format!("[node]\nname = \"{node}\"\n[topologies.t]\nconnect = {connect}\n{config}\n");
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Each host reports the outage and its end. No member changes, then or when others had time to be missed.
pub(super) fn outage<S: Store>(
    store: &mut S,
    cluster: &Cluster,
    fail: fn(&mut S),
    seconds: u64,
    reason: &str,
) {
    let begin = now();
    fail(store);
    for host in &cluster.hosts {
        host.wait_health("t", "degraded", &[reason]);
    }
    wait_until("the end of the outage", || begin.elapsed() >= Duration::from_secs(seconds));
    store.resume();
    let begin = now();
    for host in &cluster.hosts {
        host.wait_health("t", "running", &[]);
    }
    println!("{reason}: all hosts use the store again after {:?}", begin.elapsed());
    wait_until("silent nodes to be noticed", || begin.elapsed() >= Duration::from_secs(OUTAGE));
    cluster.assert_no_loss();
}

/// Runs each kind of outage for a minute, at the same time, each with its own server.
pub(super) fn long_outages<S: Store>(start_server: fn() -> S, plugin: &str) {
    let run = |fail: fn(&mut S), reason| {
        let (mut server, plugins) = (start_server(), Plugins::with(&[plugin]));
        let cluster = Cluster::start(&plugins, &server.config(), 5);
        outage(&mut server, &cluster, fail, 60, reason);
    };
    thread::scope(|scope| {
        scope.spawn(|| run(S::stop, "Connection refused"));
        scope.spawn(|| run(S::freeze, "did not answer within 5 s"));
        scope.spawn(|| run(S::kill, "Connection refused"));
    });
}

/// Starts a daemon without `[node]`.
pub(super) fn start_observer(plugins: &Plugins, config: &str) -> Host {
    let config = format!("[topologies.t]\nconnect = \"none\"\n{config}\n");
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Waits until a host has had the time to detect a silent node.
pub(super) fn wait_for_silence(host: &Host, seconds: u64) {
    let begin = now();
    host.wait_for("silent nodes to be noticed", || (begin.elapsed().as_secs() >= seconds).then_some(()));
}

/// As with `gossip`: the later process is the member, and the earlier one shows the conflict.
pub(super) fn two_processes_with_one_name(config: &str, plugin: &str) {
    let (plugins, name) = (Plugins::with(&[plugin]), "twin@127.0.0.1");
    let (observer, earlier) = (start_observer(&plugins, config), start(&plugins, config, name));
    observer.wait_up(&[name]);
    let first = observer.view().incarnation(name);
    let _later = start(&plugins, config, name);
    observer.wait("the later incarnation", |view| view.incarnation(name) > first && view.up().contains(name));
    let downs = observer.view().count("node_down");
    let lists = observer.counter("t", "lists");
    observer.wait_for("more lists", || (observer.counter("t", "lists") > lists + 3).then_some(()));
    assert_eq!(observer.view().count("node_down"), downs);
    earlier.wait_health("t", "degraded", &["another process uses the name twin@127.0.0.1"]);
    earlier.terminate();
    let lists = observer.counter("t", "lists");
    observer.wait_for("another list", || (observer.counter("t", "lists") > lists + 1).then_some(()));
    let view = observer.view();
    assert_eq!((view.state(name), view.count("node_down")), (Some("up"), downs), "{view}");
}
