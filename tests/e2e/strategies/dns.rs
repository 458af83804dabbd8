//! The strategy `dns` with a real name server: Knot DNS on loopback.

use std::{
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

mod doctor;

use test_support::free_port;

use crate::harness::{
    host::{DNS, Host, Launch, Plugins},
    knot::Knot,
};

const A: &str = "app@127.0.0.1";
const B: &str = "app@127.0.0.2";
const C: &str = "app@127.0.0.3";
const ALL: [&str; 3] = [A, B, C];
const RECORDS: &str = "app 60 A 127.0.0.1\napp 60 A 127.0.0.2\napp 60 A 127.0.0.3";

/// Starts a daemon with a topology `t`, whose nodes are the addresses of `app.example`.
fn start(knot: &Knot, plugins: &Plugins, node: &str, connect: &str) -> Host {
    let server = knot.address();
    let config = format!(
        r#"[node]
name = "{node}"
[topologies.t]
strategy = "dns"
connect = {connect}
opts = {{ retry = {{ first = "100ms", cap = "1s" }} }}
[topologies.t.config]
query = "app.example"
node_basename = "app"
nameservers = ["{server}"]
polling_interval = "200ms"
max_ttl = 0
timeout = "500ms"
attempts = 2
"#
    );
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Accepts all connections to an address, and keeps them open.
fn serve(address: &str, port: u16) -> Arc<Mutex<Vec<TcpStream>>> {
    let listener = TcpListener::bind((address, port)).unwrap();
    let connections = Arc::new(Mutex::new(Vec::new()));
    let accepted = Arc::clone(&connections);
    thread::spawn(move || {
        for connection in listener.incoming() {
            accepted.lock().unwrap().push(connection.unwrap());
        }
    });
    connections
}

#[test]
#[ignore = "needs knotd"]
fn long_a_restart_with_several_names_makes_no_member_leave() {
    let knot = Knot::start(&[("example.", "eu 60 A 127.0.0.2\nus 60 A 127.0.0.3")]);
    let plugins = Plugins::with(&[DNS]);
    let config = format!(
        "node.name = \"app@127.0.0.1\"\n[topologies.t]\nstrategy = \"dns\"\nconnect = \"none\"\nprune.leaving = true\n\
         config = {{ query = [\"us.example\", \"eu.example\"], nameservers = [\"{}\"] }}",
        knot.address()
    );
    let mut host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });

    // With `prune.leaving`, the local node isn't up, because neither name lists it.
    host.wait("both listed nodes", |view| view.up() == ["app@127.0.0.2", "app@127.0.0.3"].into());
    for causes in [serde_json::json!([]), serde_json::json!(["no_nodes"])] {
        if causes[0].is_string() {
            knot.change("example.", &["us 60 A"], &[]);
        }
        host.terminate();
        host.restart_with_state();
        host.wait_topology("t", "the answers of both names", |topology| {
            let missing = topology["missing"].as_array().unwrap().iter().map(|node| node["cause"].clone());
            missing.collect::<serde_json::Value>() == causes
        });
        let events = crate::harness::host::outcome(&host.cli("events --since 0")).1;
        assert!(!events.contains("leaving"), "{events}");
    }
}

/// A node leaves when its DNS record is removed, and returns with the record.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_finds_nodes_by_a_dns_name() {
    let (knot, plugins) = (Knot::start(&[("example.", RECORDS)]), Plugins::with(&[DNS]));
    let hosts = ALL.map(|node| start(&knot, &plugins, node, "\"none\""));
    for host in &hosts {
        host.wait_up(&ALL);
    }
    knot.change("example.", &["app 60 A 127.0.0.3"], &[]);
    for host in &hosts[..2] {
        host.wait("c to leave", |view| view.events_of("node_left", C).count() == 1);
        host.wait_up(&[A, B]);
    }
    knot.change("example.", &[], &["app 60 A 127.0.0.3"]);
    for host in &hosts {
        host.wait_up(&ALL);
        host.check_members_match_events();
        host.wait_health("t", "running", &[]);
    }
}

/// While the name server does not respond, the topology is `degraded` and all nodes stay connected. After its
/// restart, changed records take effect.
#[test]
#[ignore = "needs knotd"]
fn long_nodes_stay_connected_without_the_dns_server() {
    let (mut knot, plugins) = (Knot::start(&[("example.", RECORDS)]), Plugins::with(&[DNS]));
    let port = free_port();
    let _connections = ["127.0.0.2", "127.0.0.3"].map(|address| serve(address, port));
    let host = start(&knot, &plugins, A, &format!("{{ tcp = {{ port = {port}, hold = true }} }}"));
    host.wait_up(&ALL);
    assert_eq!(host.view().members[B]["topologies"][0]["connection"], "up");
    let rounds = host.counter("t", "failed_rounds");
    knot.kill();
    host.wait_health("t", "degraded", &["app.example. (A, AAAA) at 127.0.0.1:", "no answer"]);
    // Two empty results would remove the nodes by now.
    host.wait_for("more failures", || (host.counter("t", "failed_rounds") >= rounds + 4).then_some(()));
    host.wait_up(&ALL);
    for node in [B, C] {
        assert_eq!(host.view().events_of("node_down", node).count(), 0, "{node}");
        assert_eq!(host.view().events_of("node_left", node).count(), 0, "{node}");
    }
    knot.write_zone("example.", "app 60 A 127.0.0.1\napp 60 A 127.0.0.2");
    knot.restart();
    host.wait_health("t", "running", &[]);
    host.wait("c to leave", |view| view.events_of("node_left", C).count() == 1);
    host.wait_up(&[A, B]);
    host.check_members_match_events();
}
