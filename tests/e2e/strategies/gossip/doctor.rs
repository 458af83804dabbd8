//! `doctor` finds the problems of `gossip`.

use std::{
    fs,
    net::{Ipv4Addr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, SystemTime},
};

use cluster_sdk::{LocalNode, Now};
use expect_test::expect;
use socket2::SockRef;
use strategy_gossip::protocol::{Protection, Protocol};
use test_support::pause;

use crate::harness::{doctor::Setup, host::Host, lan::Lan};

const A: &str = "a@127.0.0.1";
const B: &str = "b@127.0.0.1";
const SECRET: &str = "the secret of the tests";
const FAST: &str = "heartbeat_interval = \"500ms\"";

/// Returns a setup for the node `a`, whose daemon does not run.
fn setup(lan: &Lan, options: &str) -> Setup {
    Setup::new(&lan.config(A, &format!("{FAST}\n{options}")), lan.plugins.path())
}

/// Starts a daemon, and waits until it sends heartbeats.
fn start(lan: &Lan, config: String) -> Host {
    let host = lan.start_with(config);
    host.wait_for("its heartbeats", || (host.counter("lan", "datagrams_own") > 0).then_some(()));
    host
}

/// Starts the daemon of the node `b`.
fn start_b(lan: &Lan, options: &str) -> Host {
    start(lan, lan.config(B, &format!("{FAST}\n{options}")))
}

#[test]
fn passes_in_a_working_cluster() {
    let lan = Lan::new();
    let secret = "secret = \"same, long enough\"";
    let _b = start_b(&lan, secret);
    setup(&lan, secret).diagnose().check_passed();
}

#[test]
fn reports_nodes_of_another_cluster() {
    let lan = Lan::new();
    let _b = start(&lan, lan.config(B, FAST).replace("\"test\"", "\"shop\""));
    setup(&lan, "").diagnose().hide(&lan.port, "PORT").check(&expect![[r#"
        fail cluster [lan] 127.0.0.1 belongs to cluster "shop", and this node to cluster "test"
          fix: if both belong together, set cluster = "shop" here, or "test" there
        check failed: cluster (lan): 127.0.0.1 belongs to cluster "shop", and this node to cluster "test"; to fix it: if both belong together, set cluster = "shop" here, or "test" there.
    "#]]);
}

/// The other node has another secret, or only one of the nodes has a secret.
#[test]
fn reports_another_secret() {
    let lan = Lan::new();
    let b = start_b(&lan, "secret = \"vanilla, long enough\"");
    setup(&lan, "secret = \"chocolate, long enough\"").diagnose().check(&expect![[r#"
        fail secret [lan] heartbeats of 127.0.0.1 are protected with another secret
          fix: if it belongs to another cluster, such as staging, keep the secrets apart and give each cluster its own `port`; otherwise give it the same secret, and compare the line breaks in the files
        check failed: secret (lan): heartbeats of 127.0.0.1 are protected with another secret; to fix it: if it belongs to another cluster, such as staging, keep the secrets apart and give each cluster its own `port`; otherwise give it the same secret, and compare the line breaks in the files.
    "#]]);
    setup(&lan, "").diagnose().check(&expect![[r#"
        fail secret [lan] heartbeats of 127.0.0.1 are encrypted, but this topology has no secret
          fix: if it belongs to this cluster, set the same secret here; otherwise give each cluster its own `port`
        check failed: secret (lan): heartbeats of 127.0.0.1 are encrypted, but this topology has no secret; to fix it: if it belongs to this cluster, set the same secret here; otherwise give each cluster its own `port`.
    "#]]);
    drop(b);
    let _b = start_b(&lan, "");
    setup(&lan, "secret = \"chocolate, long enough\"").diagnose().check(&expect![[r#"
        fail secret [lan] heartbeats of 127.0.0.1 are not encrypted, but this topology has a secret
          fix: if it belongs to this cluster, set the same secret there; otherwise give each cluster its own `port`
        check failed: secret (lan): heartbeats of 127.0.0.1 are not encrypted, but this topology has a secret; to fix it: if it belongs to this cluster, set the same secret there; otherwise give each cluster its own `port`.
    "#]]);
}

#[test]
fn reports_a_missing_secret_file() {
    let lan = Lan::new();
    setup(&lan, "secret = { file = \"/nowhere/secret\" }").diagnose().check(&expect![[r#"
        fail secret [lan] the secret's file cannot be read: No such file or directory (os error 2)
          fix: write the file or set the variable of the option secret
        check failed: secret (lan): the secret's file cannot be read: No such file or directory (os error 2); to fix it: write the file or set the variable of the option secret.
    "#]]);
}

/// Another program has bound the port without sharing it.
#[test]
fn reports_a_port_in_use() {
    let mut lan = Lan::new();
    let other = UdpSocket::bind("0.0.0.0:0").unwrap();
    lan.port = other.local_addr().unwrap().port();
    setup(&lan, "").diagnose().hide(&lan.port, "PORT").check(&expect![[r#"
        fail socket [lan] cannot bind 0.0.0.0:PORT: Address already in use (os error 98)
          fix: another program uses the port and does not share it: stop that program, or set another port
        check failed: socket (lan): cannot bind 0.0.0.0:PORT: Address already in use (os error 98); to fix it: another program uses the port and does not share it: stop that program, or set another port.
    "#]]);
}

/// `multicast_if` or `if_addr` is not an address of this machine, or `if_addr` is an address that receives no
/// multicast.
#[test]
fn reports_a_wrong_interface_address() {
    let lan = Lan::new();
    let with = |from: &str, to: &str| {
        let config = lan.config(A, FAST).replace(from, to);
        Setup::new(&config, lan.plugins.path()).diagnose().hide(&lan.port, "PORT")
    };
    let interface = "multicast_if = \"127.0.0.1\"";
    with(interface, "multicast_if = \"192.0.2.9\"").check(&expect![[r#"
        fail multicast [lan] cannot use multicast on 192.0.2.9: Cannot assign requested address (os error 99)
          fix: set multicast_if to the address of an interface that carries multicast, or use seeds instead of gossip
        check failed: multicast (lan): cannot use multicast on 192.0.2.9: Cannot assign requested address (os error 99); to fix it: set multicast_if to the address of an interface that carries multicast, or use seeds instead of gossip.
    "#]]);
    with(interface, "if_addr = \"192.0.2.9\"").check(&expect![[r#"
        fail socket [lan] cannot bind 192.0.2.9:PORT: Cannot assign requested address (os error 99)
          fix: no interface of this machine has this address: set if_addr
        check failed: socket (lan): cannot bind 192.0.2.9:PORT: Cannot assign requested address (os error 99); to fix it: no interface of this machine has this address: set if_addr.
    "#]]);
    with(interface, "if_addr = \"127.0.0.1\"\nmulticast_if = \"127.0.0.1\"").check(&expect![[r#"
        fail multicast [lan] a socket bound to if_addr 127.0.0.1 receives no multicast on Linux
          fix: set multicast_if = "127.0.0.1" instead of if_addr
        check failed: multicast (lan): a socket bound to if_addr 127.0.0.1 receives no multicast on Linux; to fix it: set multicast_if = "127.0.0.1" instead of if_addr.
    "#]]);
}

/// The other node uses another multicast group. By default, a node uses both groups of libcluster.
#[test]
fn reports_another_multicast_group() {
    let lan = Lan::new();
    let _b = start_b(&lan, "multicast_addr = \"233.252.1.32\"");
    setup(&lan, "").diagnose().check_passed();
    setup(&lan, "multicast_addr = \"230.1.1.251\"").diagnose().check(&expect![[r#"
        fail group [lan] 127.0.0.1 sends heartbeats to 233.252.1.32, but this topology uses 230.1.1.251
          fix: remove multicast_addr, or add "233.252.1.32" to it
        check failed: group (lan): 127.0.0.1 sends heartbeats to 233.252.1.32, but this topology uses 230.1.1.251; to fix it: remove multicast_addr, or add "233.252.1.32" to it.
    "#]]);
}

#[test]
fn reports_two_nodes_with_the_same_name() {
    let lan = Lan::new();
    let _hosts = [start_b(&lan, ""), start_b(&lan, "")];
    let config = lan.config(B, FAST);
    Setup::new(&config, lan.plugins.path()).diagnose().check(&expect![[r#"
        fail same name [lan] two nodes use the name b@127.0.0.1, one of them at 127.0.0.1
          fix: give each node its own `name`
        check failed: same name (lan): two nodes use the name b@127.0.0.1, one of them at 127.0.0.1; to fix it: give each node its own `name`.
    "#]]);
}

/// Sends authenticated heartbeats of a node `c` whose clock is an hour ahead, until this value is dropped.
struct FutureNode(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl FutureNode {
    fn start(lan: &Lan) -> Self {
        #[expect(clippy::disallowed_methods, reason = "this test needs the real time")]
        let now = Now { instant: test_support::now(), wall: SystemTime::now() + Duration::from_hours(1) };
        let mut local = LocalNode::default();
        (local.cluster, local.name) = ("test".to_owned(), Some("c@127.0.0.1".parse().unwrap()));
        (local.incarnation, local.present) = (1, true);
        let mut protocol = Protocol::new("lan", &serde_json::from_str("{}").unwrap(), 0, now);
        protocol.set_local(local, now.instant);
        protocol.set_protection(Protection::authenticated_gossip(&[SECRET]), now.instant);
        let datagram = protocol.poll_transmit(Now { instant: protocol.poll_timeout(), ..now }).remove(0);

        let ended = Arc::new(AtomicBool::new(false));
        let (flag, port) = (Arc::clone(&ended), lan.port);
        let thread = thread::spawn(move || {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            SockRef::from(&socket).set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
            while !flag.load(Ordering::SeqCst) {
                socket.send_to(&datagram, (Ipv4Addr::new(230, 1, 1, 251), port)).unwrap();
                pause();
            }
        });
        Self(ended, Some(thread))
    }
}

impl Drop for FutureNode {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
        self.1.take().unwrap().join().unwrap();
    }
}

#[test]
fn reports_a_node_whose_clock_is_ahead() {
    let lan = Lan::new();
    let config = |node| {
        let options = format!("{FAST}\nsecret = {SECRET:?}");
        lan.config(node, &options).replace("\"gossip\"", "\"authenticated_gossip\"")
    };
    let b = start(&lan, config(B));
    let _c = FutureNode::start(&lan);
    b.wait_health("lan", "degraded", &["its clock differs", "run the failure detector"]);

    // The check `discovery` fails too, unless it ends before a heartbeat with the wrong time arrives.
    let report = Setup::new(&config(A), lan.plugins.path()).diagnose().text();
    let warning = "warn clocks [lan] the clock of c@127.0.0.1 differs by N s, so its heartbeats are ignored\n  \
                   fix: synchronize both clocks with NTP";
    assert!(report.contains(warning), "{report}");
}

/// The host in the node name belongs to another machine, or it is a loopback address although other nodes are
/// on other machines.
#[test]
fn reports_a_node_name_that_other_machines_cannot_reach() {
    let lan = Lan::new();
    let _b = start_b(&lan, "");
    let config = lan.config("a@192.0.2.9", FAST);
    let report = Setup::new(&config, lan.plugins.path()).diagnose();
    let summary = report.json["summary"].as_str().unwrap();
    assert_eq!(report.code, Some(1));
    assert!(
        summary
            .starts_with("check failed: name: a@192.0.2.9 is not this machine: the address of 192.0.2.9 is "),
        "{summary}"
    );
    assert!(
        summary.contains("; to fix it: set name = \"a@") && summary.contains(" in line 3 of "),
        "{summary}"
    );

    let nodes = lan.plugins.path().join("nodes");
    fs::write(&nodes, "b@192.0.2.7\n").unwrap();
    let plugins = crate::harness::host::Plugins::with(&[crate::harness::host::BASIC]);
    let config = format!(
        "[node]\nname = \"{A}\"\n[topologies.t]\nstrategy = \"file\"\nconnect = \"none\"\nconfig = {{ path = {nodes:?} }}\n"
    );
    let report = Setup::new(&config, plugins.path()).diagnose();
    let summary = report.json["summary"].as_str().unwrap();
    let expected = "check failed: name: only this machine can reach a@127.0.0.1 at 127.0.0.1, but other nodes are at 192.0.2.7";
    assert!(summary.starts_with(expected), "{summary}");
}
