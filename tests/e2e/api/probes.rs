//! Health and readiness probes, and the commands `ready` and `wait`.

use std::{
    process::{Command, Stdio},
    time::Duration,
};

use rustix::process::Signal;
use test_support::{
    DEADLINE,
    server::{Reply, Server},
};

use crate::harness::{
    clients::{probe, probes},
    host::{BASIC, EPMD, GOSSIP, Host, Launch, Plugins, cluster_host, outcome},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";

#[track_caller]
fn wait_response(host: &Host, port: u16, path: &str, status: u16, part: &str) {
    let what = format!("{path} to respond with {status} {part}");
    host.wait_for(&what, || {
        let (actual, body) = probe(port, path, DEADLINE)?;
        // The daemon's own nodes are the only ones that its metrics name.
        let rest = body.replace(&format!("node=\"{ALICE}\""), "");
        assert!(!rest.contains('@') && !rest.contains("127.0.0.1"), "{body}");
        (actual == status && body.contains(part)).then_some(())
    });
}

fn cli(host: &Host, command: &str) -> (Option<i32>, String) {
    let (code, out, errors) = outcome(&host.cli(command));
    (code, out + &errors)
}

/// By default, a daemon stays ready when a member is lost. With `once = false`, it does not.
#[test]
fn is_ready_when_enough_members_are_up() {
    let lan = Lan::new();
    let (port, line) = probes();
    let (strict_port, strict_line) = probes();
    let quick = "heartbeat_interval = \"200ms\"\nheartbeat_timeout = \"5s\"\n";
    let alice = lan.start_with(format!("{line}ready.min_members = 3\n{}", lan.config(ALICE, quick)));
    let ready = "ready = { min_members = 3, once = false }\n";
    let bob = lan.start_with(format!("{strict_line}{ready}{}", lan.config(BOB, quick)));
    wait_response(&alice, port, "/healthz", 200, "ok");
    alice.wait_topology("lan", "the first heartbeats", |topology| topology["answered"] == true);
    wait_response(&alice, port, "/ready", 503, "not ready: 2 of at least 3 members are up");
    let (code, line) = cli(&alice, "ready");
    assert_eq!((code, line.as_str()), (Some(1), "not ready: 2 of at least 3 members are up\n"));
    let carol = lan.start("carol@127.0.0.1", quick);
    wait_response(&alice, port, "/ready", 200, "ready: 3 members are up");
    wait_response(&bob, strict_port, "/ready", 200, "ready: 3 members are up");
    let (code, line) = cli(&alice, "ready");
    assert_eq!((code, line.as_str()), (Some(0), "ready: 3 members are up\n"));
    carol.kill();
    wait_response(&bob, strict_port, "/ready", 503, "2 of at least 3");
    wait_response(&alice, port, "/ready", 200, "ready: 2 members are up");
    wait_response(&alice, port, "/v1/members", 404, "/healthz");
    assert!(alice.terminate().success());
    assert_eq!(probe(port, "/ready", DEADLINE), None);
}

/// Without its Erlang node, the daemon is healthy, but not ready.
#[test]
fn is_not_ready_without_the_local_erlang_node() {
    let (port, line) = probes();
    let config = format!(
        "{line}[node]\nname = \"{ALICE}\"\n[topologies.none]\nstrategy = \"epmd\"\nconfig = {{ hosts = [\"{BOB}\"] }}\n\
         connect = {{ erlang = {{ cookie_env = \"COOKIE\" }} }}\n"
    );
    let env = vec![("COOKIE".to_owned(), "secret".to_owned())];
    let plugins = Plugins::with(&[EPMD]);
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), env, ..Launch::default() });
    wait_response(&host, port, "/healthz", 200, "ok");
    wait_response(&host, port, "/ready", 503, "the local node is not up yet");
    wait_response(&host, port, "/metrics", 200, "\ncluster_local_node_up{node=\"alice@127.0.0.1\"} 0\n");
}

/// A daemon that was ready stays ready if a later discovery fails.
#[test]
fn is_ready_after_the_first_successful_discovery() {
    let server = Server::http(|_| Reply::new(403, ""));
    let scratch = crate::harness::host::private_directory();
    let file = scratch.path().join("nodes");
    let (port, line) = probes();
    let config = format!(
        "{line}ready.topologies = [\"late\"]\n[topologies.late]\nstrategy = \"file\"\nconnect = \"none\"\n\
         config = {{ path = \"{}\" }}\n[topologies.denied]\nstrategy = \"http\"\nconnect = \"none\"\n\
         config = {{ url = \"{}\" }}\n",
        file.display(),
        server.url("/nodes")
    );
    let plugins = Plugins::with(&[BASIC]);
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    wait_response(&host, port, "/healthz", 200, "ok");
    wait_response(&host, port, "/ready", 503, "topology late has not answered yet (degraded)");
    wait_response(
        &host,
        port,
        "/metrics",
        200,
        "cluster_topology_health{topology=\"denied\",health=\"denied\"} 1\n",
    );
    wait_response(
        &host,
        port,
        "/metrics",
        200,
        "cluster_discovery_errors_total{topology=\"denied\",kind=\"denied\"} 1\n",
    );
    std::fs::write(&file, format!("{ALICE}\n")).unwrap();
    wait_response(&host, port, "/ready", 200, "ready: 1 member is up");
    std::fs::remove_file(&file).unwrap();
    wait_response(
        &host,
        port,
        "/metrics",
        200,
        "cluster_topology_health{topology=\"late\",health=\"degraded\"} 1\n",
    );
    wait_response(&host, port, "/ready", 200, "ready: 1 member is up");
}

/// A frozen daemon does not respond to probes. `wait` then fails with another exit code than for missing
/// members.
#[test]
fn probes_detect_a_frozen_daemon() {
    let lan = Lan::new();
    let (port, line) = probes();
    let alice = lan.start_with(line + &lan.config(ALICE, ""));
    wait_response(&alice, port, "/healthz", 200, "ok");
    alice.signal(Signal::STOP);
    assert_eq!(probe(port, "/healthz", Duration::from_millis(300)), None);
    let (code, line) = cli(&alice, "wait --members 1 --timeout 300ms");
    assert_eq!(code, Some(3), "{line}");
    assert!(line.contains("no response"), "{line}");
    alice.signal(Signal::CONT);
    wait_response(&alice, port, "/healthz", 200, "ok");
    assert_eq!(cli(&alice, "wait --members 1"), (Some(0), "1 member is up\n".to_owned()));
}

/// `wait` can start before the daemon, and continues after a restart of the daemon. It ends when enough
/// members are up.
#[test]
fn wait_continues_until_enough_members_are_up() {
    let lan = Lan::new();
    let mut alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    alice.kill();
    let mut waiting = Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"))
        .args(["wait", "--members", "2", "--topology", "lan", "--json", "--api", &alice.api()])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    alice.restart();
    alice.wait_up(&[ALICE]);
    assert!(waiting.try_wait().unwrap().is_none());
    let bob = lan.start(BOB, "");
    let output = waiting.wait_with_output().unwrap();
    let (code, out, _) = outcome(&output);
    let reached = "{\"reached\":true,\"wanted\":2,\"up\":2,\"missing\":[],\"topologies\":[]}\n";
    assert_eq!((code, out.as_str()), (Some(0), reached));
    drop(bob);
    let line = alice.wait_for("the missing members", || {
        let (code, line) = cli(&alice, "wait --members 5 --timeout 1s");
        (code == Some(1)).then_some(line)
    });
    assert!(line.contains("of 5 members") && line.contains("not discovered"), "{line}");
}

/// `run` fails if the address for probes is in use or invalid. `--probe-listen` replaces the configured
/// address.
#[test]
fn run_fails_without_a_usable_address_for_probes() {
    let plugins = Plugins::with(&[GOSSIP]);
    let scratch = crate::harness::host::private_directory();
    let config = scratch.path().join("host.toml");
    std::fs::write(&config, "api.probe_listen = \"127.0.0.1:1\"\n").unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (config, plugins) = (config.to_str().unwrap(), plugins.path().to_str().unwrap());
    let api = format!("unix:{}", scratch.path().join("api.sock").display());
    let run = |address: &str, expected| {
        let run =
            ["run", "--config", config, "--plugins", plugins, "--listen", &api, "--probe-listen", address];
        let (code, _, errors) = outcome(&cluster_host(&run));
        assert_eq!(code, Some(expected), "{errors}");
        errors
    };
    let address = listener.local_addr().unwrap().to_string();
    assert!(run(&address, 1).contains("another process listens there"));
    assert!(run("4445", 2).contains("is not a valid address"));
}
