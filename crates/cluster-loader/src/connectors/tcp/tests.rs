use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream as StdStream},
};

use cluster_sdk::{
    Operation,
    host::OperationOutcome,
    testing::{TestHost, WAIT_MAX},
};
use serde_json::json;
use test_support::free_port;

use super::*;

/// A service that accepts connections and keeps them open.
struct Service(TcpListener);

impl Service {
    fn start() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    fn port(&self) -> u16 {
        self.0.local_addr().unwrap().port()
    }

    fn accept(&self) -> StdStream {
        let (stream, _) = self.0.accept().unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream
    }
}

fn host(port: u16) -> TestHost {
    TestHost::connector::<Tcp>(json!({ "port": port, "hold": true })).unwrap()
}

fn node(name: &str) -> Node {
    Node::try_new(name).unwrap()
}

fn connect(host: &TestHost, node: &Node) -> OperationOutcome {
    host.perform(&Operation::Connect(node.clone())).unwrap()
}

/// Checks the names that the connector lists.
#[track_caller]
fn expect_list(host: &TestHost, expected: &[&str]) {
    assert_eq!(host.perform(&Operation::List).unwrap(), OperationOutcome::Done);
    host.wait_for_connections(|up| up.iter().map(NodeName::as_str).eq(expected.iter().copied())).unwrap();
}

#[test]
fn reports_a_connection_that_the_service_closed() {
    let service = Service::start();
    let host = host(service.port());
    let app = node("app@127.0.0.1");
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    let mut stream = service.accept();
    expect_list(&host, &["app@127.0.0.1"]);
    // This is more than the buffers of both sides can hold, so the connector must read it.
    stream.write_all(&vec![1; 32 * 1024 * 1024]).unwrap();
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    drop(stream);
    let change = host.next_connection_change().unwrap();
    let reason = format!("127.0.0.1:{}: closed by the other side", service.port());
    assert_eq!((change.up, change.node, change.reason), (false, app.name().clone(), Some(reason.into())));
    expect_list(&host, &[]);
}

#[test]
fn connects_again_after_a_reset() {
    let service = Service::start();
    let host = host(service.port());
    let app = node("app@localhost");
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    let stream = service.accept();
    SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
    drop(stream);
    let change = host.next_connection_change().unwrap();
    assert!(change.reason.unwrap().message().contains("Connection reset by peer"));
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    let _open = service.accept();
    expect_list(&host, &["app@localhost"]);
}

#[test]
fn a_refused_connection_is_reported_with_its_address() {
    let port = free_port();
    let outcome = connect(&host(port), &node("app@127.0.0.1"));
    let expected = format!("127.0.0.1:{port}: Connection refused (os error 111)");
    assert_eq!(outcome, OperationOutcome::Unreachable(expected.into()));
}

#[test]
fn tries_each_address_and_prefers_its_port() {
    let (service, closed) = (Service::start(), free_port());
    let host = host(closed);
    let address = format!("127.0.0.1:{}", service.port());
    let app = node("app@127.0.0.2").address("127.0.0.1").address(&address);
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    let _open = service.accept();
}

#[test]
#[cfg(target_os = "linux")]
fn a_silent_address_leaves_time_for_the_next_one() {
    // Linux drops connection requests while the backlog is full.
    let silent = Service::start();
    SockRef::from(&silent.0).listen(0).unwrap();
    let _queued = StdStream::connect(("127.0.0.1", silent.port())).unwrap();

    let service = Service::start();
    let host = host(silent.port());
    let app = node("app@h").address("127.0.0.1").address(&format!("127.0.0.1:{}", service.port()));
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    let _open = service.accept();
}

#[test]
fn connects_to_the_new_address_of_a_node() {
    let (old, new) = (Service::start(), Service::start());
    let host = host(1);
    let app = |service: &Service| node("app@h").address(&format!("127.0.0.1:{}", service.port()));
    assert_eq!(connect(&host, &app(&old)), OperationOutcome::Done);
    let mut first = old.accept();
    assert_eq!(connect(&host, &app(&new)), OperationOutcome::Done);
    let _second = new.accept();
    assert_eq!(first.read(&mut [0]).unwrap(), 0);
    expect_list(&host, &["app@h"]);
}

#[test]
fn disconnect_closes_one_connection_and_stop_closes_all() {
    let service = Service::start();
    let host = host(service.port());
    let (a, b) = (node("a@127.0.0.1"), node("b@127.0.0.1"));
    assert_eq!(connect(&host, &a), OperationOutcome::Done);
    let mut stream_a = service.accept();
    assert_eq!(connect(&host, &b), OperationOutcome::Done);
    let mut stream_b = service.accept();
    assert_eq!(host.perform(&Operation::Disconnect(a.name().clone())).unwrap(), OperationOutcome::Done);
    assert_eq!(host.perform(&Operation::Disconnect(a.name().clone())).unwrap(), OperationOutcome::Done);
    assert_eq!(stream_a.read(&mut [0]).unwrap(), 0);
    expect_list(&host, &["b@127.0.0.1"]);
    host.stop().unwrap();
    assert_eq!(stream_b.read(&mut [0]).unwrap(), 0);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs root, net_admin"]
fn as_root_a_silent_node_is_disconnected_after_dead_after() {
    /// A socket filter with only this instruction drops all packets.
    const RETURN: u16 = 0x06;
    let service = Service::start();
    let config = json!({ "port": service.port(), "dead_after": "1s", "hold": true });
    let host = TestHost::connector::<Tcp>(config).unwrap();
    let app = node("app@127.0.0.1");
    assert_eq!(connect(&host, &app), OperationOutcome::Done);
    let stream = service.accept();
    SockRef::from(&stream).attach_filter(&[socket2::SockFilter::new(RETURN, 0, 0, 0)]).unwrap();
    let change = host.next_connection_change().unwrap();
    let reason = format!("127.0.0.1:{}: no answer to keepalives", service.port());
    assert_eq!((change.up, change.reason), (false, Some(reason.into())));
}

#[tokio::test]
async fn keepalives_fit_into_dead_after() {
    let service = Service::start();
    let stream = TcpStream::connect(service.0.local_addr().unwrap()).await.unwrap();
    for (dead_after, idle) in [(1, 1), (10, 3), (60, 20)] {
        set_keepalive(&stream, Duration::from_secs(dead_after)).unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(dead_after)));
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(idle));
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), Duration::from_secs(1));
    }
}

#[test]
fn short_connections_are_repeated_until_one_is_refused() {
    let service = Service::start();
    let host = TestHost::connector::<Tcp>(json!({ "port": service.port(), "interval": "20ms" })).unwrap();
    assert_eq!(connect(&host, &node("a@127.0.0.1")), OperationOutcome::Done);
    for _ in 0..3 {
        assert_eq!(service.accept().read(&mut [0]).unwrap(), 0, "the connector closes the connection");
    }
    expect_list(&host, &["a@127.0.0.1"]);
    drop(service);
    assert!(!host.next_connection_change().unwrap().up);
}

#[tokio::test]
async fn resolves_addresses_with_and_without_a_port() {
    let config = cluster_sdk::config::parse::<TcpConfig>(json!({ "port": 9000 })).unwrap();
    for (text, expected) in [
        ("10.0.0.7", "10.0.0.7:9000"),
        ("10.0.0.7:80", "10.0.0.7:80"),
        ("fd00::1", "[fd00::1]:9000"),
        ("[fd00::1]", "[fd00::1]:9000"),
        ("[fd00::1]:80", "[fd00::1]:80"),
    ] {
        let resolved = config.resolve(&node("app@h").address(text)).await.unwrap();
        assert_eq!(resolved, [expected.parse().unwrap()], "{text}");
    }
}

#[test]
fn rejects_values_out_of_range() {
    let errors = |config: serde_json::Value| {
        let config = cluster_sdk::config::parse::<TcpConfig>(config).unwrap();
        let errors = Tcp::validate(&config, &LocalNode::default());
        errors.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert!(errors(json!({ "port": 9000 })).is_empty());
    assert_eq!(
        errors(json!({ "port": 0, "dead_after": "500ms", "connect_timeout": 0 })),
        [
            "port: must not be 0",
            "dead_after: 500ms is not between 1s and 32767s",
            "connect_timeout: must not be 0",
        ]
    );
}
