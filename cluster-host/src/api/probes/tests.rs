//! Tests of the probes over real sockets, with a fake host.

use cluster_core::MemberState;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::oneshot,
};

use super::*;
use crate::{
    api::tests::fake_host::{FakeHost, Server, bare_member},
    config::{Config, ReadyConfig},
    net::{ListenAddress, ListenError},
};

/// Longest time that a response may take on a slow machine. Only a failure takes so long.
const DEADLINE: Duration = Duration::from_secs(30);

fn fake() -> FakeHost {
    let mut this = bare_member("a@h", MemberState::Up);
    this.is_self = true;
    FakeHost::new(7, [this])
}

/// Sends a request, and returns the status and the body of the response.
async fn request(address: &ListenAddress, head: &str) -> (u16, String) {
    let ListenAddress::Tcp(address) = address else { panic!("{address}") };
    let mut socket = TcpStream::connect(("127.0.0.1", address.port())).await.unwrap();
    socket.write_all(format!("{head}\r\nConnection: close\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    tokio::time::timeout(DEADLINE, socket.read_to_string(&mut response)).await.unwrap().unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Serves the probes of a host on a port that other machines could reach, while `test` runs.
async fn with_probes(fake: FakeHost, test: impl AsyncFnOnce(&ListenAddress)) {
    let listener = Listener::bind_probes(&"0.0.0.0:0".parse().unwrap()).unwrap();
    let address = listener.address().clone();
    let (stop, stopped) = oneshot::channel::<()>();
    let shutdown = async {
        let _stopped = stopped.await;
    };
    let served = tokio::spawn(serve_probes(listener, Arc::new(fake), shutdown));
    test(&address).await;
    drop(stop);
    served.await.unwrap().unwrap();
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: pod-7.evil.example:4445")
}

/// Requests may have any `Host`.
#[tokio::test]
async fn only_the_three_probe_paths_are_served() {
    with_probes(fake(), async |address| {
        assert_eq!(request(address, &get("/healthz")).await, (200, "ok\n".to_owned()));
        assert_eq!(request(address, &get("/ready")).await, (200, "ready: 1 member is up\n".to_owned()));
        let (status, metrics) = request(address, &get("/metrics")).await;
        assert_eq!(status, 200);
        assert!(metrics.contains("\ncluster_members{state=\"up\"} 1\n"), "{metrics}");
        for path in ["/", "/v1/members", "/v1/members/a@h", "/v1/events", "/v1/topologies"] {
            let (status, body) = request(address, &get(path)).await;
            assert_eq!(status, 404, "{path}: {body}");
            assert!(body.contains("use /healthz, /ready or /metrics"), "{body}");
        }
        for method in ["POST", "DELETE", "PUT"] {
            for (path, expected) in
                [("/healthz", 405), ("/ready", 405), ("/metrics", 405), ("/v1/reload", 404)]
            {
                let head = format!("{method} {path} HTTP/1.1\r\nHost: h\r\nContent-Length: 0");
                assert_eq!(request(address, &head).await.0, expected, "{method} {path}");
            }
        }
        assert_eq!(request(address, "HEAD /ready HTTP/1.1\r\nHost: h").await, (200, String::new()));
    })
    .await;
}

/// The reasons contain no name and no address of a node.
#[tokio::test]
async fn ready_returns_503_with_the_conditions_that_do_not_hold() {
    let fake = FakeHost::new(7, [bare_member("a@h", MemberState::Discovered)]);
    let ready = ReadyConfig { min_members: 2, ..ReadyConfig::default() };
    fake.readiness.configure(&Config { ready, ..Config::default() }, true);
    with_probes(fake, async |address| {
        assert_eq!(request(address, &get("/healthz")).await.0, 200);
        let (status, body) = request(address, &get("/ready")).await;
        assert_eq!(status, 503);
        let detail = "not ready: the local node is not up yet; 0 of at least 2 members are up";
        assert!(body.contains(detail) && !body.contains('@'), "{body}");
        let (_, metrics) = request(address, &get("/metrics")).await;
        assert!(metrics.contains("\ncluster_ready{node=\"a@h\"} 0\n"), "{metrics}");
    })
    .await;
}

/// The metrics are still available.
#[tokio::test]
async fn healthz_and_ready_return_503_if_the_controller_does_not_respond() {
    let mut dead = fake();
    dead.alive = Some(false);
    with_probes(dead, async |address| {
        for path in ["/healthz", "/ready"] {
            let (status, body) = request(address, &get(path)).await;
            assert_eq!(status, 503, "{path}");
            assert!(body.contains("see the log"), "{body}");
        }
        assert_eq!(request(address, &get("/metrics")).await.0, 200);
    })
    .await;
    let mut hanging = fake();
    hanging.alive = None;
    let problem =
        Probes::new(Arc::new(hanging)).check_controller(Duration::from_millis(20)).await.unwrap_err();
    assert_eq!(problem.kind, ProblemKind::Unavailable);
    assert!(problem.detail.contains("does not respond"), "{}", problem.detail);
}

/// Clients that send no complete request, or that never read their responses, do not delay probes.
#[tokio::test]
async fn clients_that_keep_their_connections_lock_out_no_other() {
    with_probes(fake(), async |address| {
        let ListenAddress::Tcp(tcp) = address else { panic!("{address}") };
        let complete = get("/metrics") + "\r\n\r\n";
        for begin in ["", "GET /healthz HTTP/1.1\r\n", &complete.repeat(3)] {
            let mut sockets = Vec::new();
            for _ in 0..2 * CONNECTIONS_MAX {
                let mut socket = TcpStream::connect(("127.0.0.1", tcp.port())).await.unwrap();
                socket.write_all(begin.as_bytes()).await.unwrap();
                sockets.push(socket);
            }
            for path in ["/healthz", "/ready", "/metrics"] {
                assert_eq!(request(address, &get(path)).await.0, 200, "{path} after {begin:?}");
            }
            drop(sockets);
        }
    })
    .await;
}

#[tokio::test]
async fn the_api_serves_the_probes_under_its_access_rules() {
    let server = Server::start_tcp(fake(), Limits::default());
    for path in ["/healthz", "/ready", "/metrics"] {
        let own = format!("GET {path} HTTP/1.1\r\nHost: {}", server.address);
        assert_eq!(request(&server.address, &own).await.0, 200, "{path}");
        assert_eq!(request(&server.address, &get(path)).await.0, 403, "{path}");
    }
    server.stop().await;
}

#[test]
fn probes_accept_addresses_that_other_machines_can_reach() {
    for good in ["0.0.0.0:4445", "[::]:4445", "10.0.0.1:1", "127.0.0.1:4445", "unix:/run/p.sock"] {
        assert_eq!(good.parse::<ListenAddress>().unwrap().to_string(), good);
    }
    for bad in ["", "unix:", "4445", ":4445", "example.org:80"] {
        assert!(matches!(bad.parse::<ListenAddress>(), Err(ListenError::NotAddress(_))), "{bad}");
    }
}
