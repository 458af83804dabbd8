//! From the endpoints of a Service to connections between nodes.

use std::{
    cell::RefCell,
    io::{ErrorKind, Read as _},
    net::{TcpListener, TcpStream},
};

use serde_json::json;
use test_support::free_port;

use super::{
    A, B, C, D, Site, address, check_no_node_lost, config, pod, run, service, terminating, wait_health,
};

/// The service of a node. It accepts the connections of the connector `tcp`, and keeps them open.
struct Listener {
    socket: TcpListener,
    connections: RefCell<Vec<TcpStream>>,
}

impl Listener {
    /// Starts a service for each node. All use the returned port.
    fn all<const N: usize>(nodes: [&str; N]) -> ([Self; N], u16) {
        loop {
            let port = free_port();
            let sockets = nodes.map(|node| TcpListener::bind((address(node), port)).ok());
            if sockets.iter().all(Option::is_some) {
                let listen = |socket: Option<TcpListener>| {
                    let socket = socket.unwrap();
                    socket.set_nonblocking(true).unwrap();
                    Self { socket, connections: RefCell::default() }
                };
                return (sockets.map(listen), port);
            }
        }
    }

    /// Returns the number of all connections so far.
    fn connections(&self) -> usize {
        let mut connections = self.connections.borrow_mut();
        connections
            .extend(std::iter::from_fn(|| self.socket.accept().ok()).map(|(connection, _)| connection));
        connections.len()
    }

    /// Returns the number of open connections.
    fn open_connections(&self) -> usize {
        self.connections();
        let is_open = |mut connection: &TcpStream| {
            connection.set_nonblocking(true).unwrap();
            connection.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        self.connections.borrow().iter().filter(|connection| is_open(connection)).count()
    }

    /// Closes all connections, like a process that ends.
    fn close_all(&self) {
        self.connections();
        for connection in self.connections.borrow().iter() {
            connection.shutdown(std::net::Shutdown::Both).unwrap();
        }
    }
}

/// Three pods of a Service find and connect each other. A pod that terminates stays connected, but is not
/// connected again. A removed pod leaves. A new pod has another address, so it is another member.
#[test]
fn connects_the_pods_of_a_service() {
    let site = Site::new();
    let (listeners, port) = Listener::all([A, B, C, D]);
    let start = |node| {
        let topology = format!(
            "connect = {{ tcp = {{ port = {port}, hold = true }} }}\nopts = {{ retry = {{ first = \"50ms\", cap = \"200ms\" }} }}"
        );
        site.launch(config(node, &topology, &site.access_options()), &[])
    };
    let hosts = [A, B, C].map(start);
    site.publish([A, B, C]);
    for host in &hosts {
        host.wait_up(&[A, B, C]);
        assert_eq!(host.topology("t")["connector"], "tcp");
    }
    let [a, b, c] = &hosts;
    a.wait("connections to b and c", |view| {
        [B, C].iter().all(|node| view.members[*node]["topologies"][0]["connection"] == "up")
    });
    let counts = || [0, 1, 2, 3].map(|index: usize| listeners[index].connections());
    a.wait_for("two connections to each node", || (counts() == [2, 2, 2, 0]).then_some(()));

    site.api.apply(service().endpoints([pod(A), pod(B), terminating(C)]));
    for host in [a, b] {
        host.wait("c leaving", |view| view.state(C) == Some("leaving"));
        assert_eq!(host.view().members[C]["topologies"][0]["connection"], "up");
    }
    assert_eq!(listeners[2].open_connections(), 2);
    listeners[2].close_all();
    for host in [a, b] {
        host.wait("the end of the connection", |view| view.members[C]["topologies"][0]["connection"] != "up");
        let connection = host.get(&format!("/v1/members/{C}"))["connections"][0].clone();
        assert!(connection["next_attempt"].is_null(), "{connection}");
        assert_eq!(host.view().state(C), Some("leaving"));
    }

    site.api.apply(service().endpoints([pod(A), pod(B)]));
    for host in [a, b] {
        host.wait("c to leave", |view| view.state(C).is_none());
        assert_eq!(host.view().events_of("node_left", C).count(), 1);
    }
    assert_eq!(counts(), [2, 2, 2, 0], "no node was connected again");
    c.wait("the connections of c", |view| view.state(A) == Some("up") && view.state(B) == Some("up"));

    site.publish([A, B, D]);
    for host in [a, b] {
        host.wait_up(&[A, B, D]);
        host.check_members_match_events();
        let view = host.view();
        assert_eq!((view.events_of("node_left", A).count(), view.events_of("node_left", B).count()), (0, 0));
    }
    c.check_members_match_events();

    // The terminating pod still has to know which nodes are up, so it connects to the new one too.
    a.wait_for("connections from a, b and c to d", || (counts() == [2, 2, 2, 3]).then_some(()));
}

/// A pod recognizes itself by its node name. If the name differs from the one that other pods derive, the pod
/// does not connect to itself, and the topology shows a note.
#[test]
fn a_pod_does_not_connect_to_itself() {
    let site = Site::new();
    let (listeners, port) = Listener::all([A, B]);
    let topology = format!("connect = {{ tcp = {{ port = {port}, hold = true }} }}");
    site.publish([A, B]);

    let same = site.launch(config(A, &topology, &site.access_options()), &[("POD_IP", "127.0.0.1")]);
    same.wait_up(&[A, B]);
    assert_eq!(same.view().members[A]["self"], json!(true));
    wait_health(&same, "running", &[]);

    let other =
        site.launch(config("other@127.0.0.1", &topology, &site.access_options()), &[("POD_IP", "127.0.0.1")]);
    other.wait_up(&["other@127.0.0.1", B]);
    wait_health(&other, "running", &["other@127.0.0.1", A, "RELEASE_NODE"]);
    let topology_status = other.topology("t");
    let note = topology_status["reason"].as_str().unwrap();
    let table = run(&other, "topologies");
    assert!(
        table.lines().nth(1).is_some_and(|row| row.contains("running") && row.ends_with(note)),
        "{table}"
    );
    let is_warning = |line: &str| line.contains("WARN") && line.contains(note);
    other.wait_for("the warning in the log", || other.log().lines().any(is_warning).then_some(()));
    assert!(!other.log().contains("topology unhealthy"), "{}", other.log());
    assert_eq!((listeners[0].connections(), other.view().count("node_down")), (0, 0));
    other.wait_for("two connections to b", || (listeners[1].connections() == 2).then_some(()));

    // Without POD_IP, the strategy cannot recognize the pod.
    let without_pod_ip = site.launch(config("other@127.0.0.1", &topology, &site.access_options()), &[]);
    without_pod_ip.wait_up(&["other@127.0.0.1", A, B]);
    wait_health(&without_pod_ip, "running", &[]);
    check_no_node_lost(&without_pod_ip);
}

/// Pods with `hostNetwork` have the address of their machine.
#[test]
fn two_ready_pods_with_one_name_are_shown_as_a_conflict() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "");
    site.await_watch();
    let second = json!({ "kind": "Pod", "name": "second", "uid": "2" });
    site.api.apply(service().endpoints([pod(A), pod(B), pod(B).field("targetRef", second.clone())]));
    wait_health(&host, "degraded", &[&format!("2 nodes use the name {B}")]);
    site.api.apply(service().endpoints([pod(A), pod(B), terminating(B).field("targetRef", second)]));
    wait_health(&host, "running", &[]);
    check_no_node_lost(&host);
}
