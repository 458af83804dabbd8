//! The HTTP API of a running daemon, and the commands that use it.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    process::{Command, Stdio},
};

use test_support::{
    free_port,
    http::{Client, Request},
};

use crate::harness::{
    clients::Following,
    host::{Host, Launch, cluster_host, outcome},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";

#[test]
fn only_the_owner_can_use_the_socket_and_the_daemon_removes_it() {
    let lan = Lan::new();
    let alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    let socket = fs::metadata(alice.socket()).unwrap();
    assert!(socket.file_type().is_socket());
    assert_eq!(socket.permissions().mode() & 0o777, 0o600);
    assert!(alice.terminate().success());
    assert!(!alice.socket().exists());
}

/// A second daemon does not take over the socket of a running daemon.
#[test]
fn replaces_the_socket_of_a_killed_daemon() {
    let lan = Lan::new();
    let mut alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    alice.kill();
    assert!(alice.socket().exists());
    alice.restart();
    alice.wait_up(&[ALICE]);
    let (api, config) = (alice.api(), alice.config_file());
    let plugins = lan.plugins.path().to_str().unwrap();
    let second =
        cluster_host(&["run", "--config", config.to_str().unwrap(), "--plugins", plugins, "--listen", &api]);
    let (code, _, errors) = outcome(&second);
    assert_eq!(code, Some(1), "{errors}");
    assert!(errors.contains("another process listens there"), "{errors}");
    assert_eq!(alice.members()["self"], ALICE);
}

/// Over TCP, the API is read-only. It refuses requests for other host names (DNS rebinding) and from other
/// sites.
#[test]
fn refuses_writes_and_foreign_sites_over_tcp() {
    let lan = Lan::new();
    let port = free_port();
    let (config, plugins) = (lan.config(ALICE, ""), lan.plugins.path().to_owned());
    let listen = Some(format!("127.0.0.1:{port}"));
    let alice = Host::start(Launch { config, plugins, listen, ..Launch::default() });
    let client = Client::port(port);
    let response = alice.wait_for("a response over TCP", || client.get("/v1/members").ok());
    assert_eq!(response.status(), 200, "{response:?}");
    assert!(response.body().contains("\"epoch\""), "{response:?}");
    let own = &*format!("127.0.0.1:{port}");
    for (method, host, origin, expected) in [
        ("GET", &*format!("localhost:{port}"), None, 200),
        ("GET", own, Some(format!("http://127.0.0.1:{port}")), 200),
        ("GET", "evil.example", None, 403),
        ("GET", &*format!("evil.example:{port}"), None, 403),
        ("GET", own, Some("http://evil.example".to_owned()), 403),
        ("GET", own, Some("null".to_owned()), 403),
        ("POST", own, None, 405),
        ("DELETE", own, None, 405),
    ] {
        let mut request = Request::builder().method(method).uri("/v1/members").header("host", host);
        if let Some(origin) = &origin {
            request = request.header("origin", origin);
        }
        let response = client.send(request.body(String::new()).unwrap()).unwrap();
        assert_eq!(response.status(), expected, "{method} {host} {origin:?}: {response:?}");
    }
    let url = format!("http://127.0.0.1:{port}");
    let (code, members, errors) = outcome(&cluster_host(&["members", "--json", "--api", &url]));
    assert_eq!(code, Some(0), "{errors}");
    assert!(members.contains(ALICE), "{members}");
}

/// `events --follow` prints each change when it happens. With the cursor of the last event, it continues
/// after that event.
#[test]
fn events_can_be_followed_and_resumed() {
    let lan = Lan::new();
    let alice = lan.start(ALICE, "heartbeat_timeout = \"1h\"");
    alice.wait_up(&[ALICE]);
    let mut following = Following::start(&alice, None);
    let first = following.next();
    assert_eq!(first["type"], "resync");
    let bob = lan.start(BOB, "");
    let mut seen = vec![first];
    seen.extend(following.until("node_up", Some(BOB)));
    let cursor = seen.last().unwrap()["cursor"].as_str().unwrap().to_owned();
    drop(following);
    assert!(bob.terminate().success());
    alice.wait_up(&[ALICE]);
    let missed = Following::start(&alice, Some(&cursor)).until("node_left", Some(BOB));
    let seen = seen.iter().chain(&missed).map(|event| event["revision"].as_u64().unwrap());
    let seen: Vec<u64> = seen.collect();
    assert!(seen.windows(2).all(|pair| pair[1] == pair[0] + 1), "{seen:?}");
}

/// `events --follow` ends although there is nothing to print.
#[test]
fn follow_ends_when_its_output_is_closed() {
    let lan = Lan::new();
    let alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    let mut following = Command::new(env!("CARGO_BIN_EXE_cluster-host-bare"));
    following.args(["events", "--follow", "--api", &alice.api()]).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut following = following.spawn().unwrap();
    let mut line = String::new();
    BufReader::new(following.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(!line.is_empty());
    let status = alice.wait_for("the end of the command", || following.try_wait().unwrap());
    assert_eq!(status.code(), Some(0));
}

/// `events --follow` prints each event once although the daemon is restarted: by default, it saves
/// its state.
#[test]
fn follow_continues_after_a_restart() {
    let lan = Lan::new();
    let mut alice = lan.start(ALICE, "");
    alice.wait_up(&[ALICE]);
    let mut following = Following::start(&alice, None);
    // The first event lists the members, so Bob must not be one of them yet.
    let mut seen = vec![following.next()];
    let bob = lan.start(BOB, "");
    seen.extend(following.until("node_up", Some(BOB)));
    assert!(alice.terminate().success());
    alice.restart_with_state();
    alice.wait_up(&[ALICE, BOB]);
    assert!(bob.terminate().success());
    seen.extend(following.until("node_left", Some(BOB)));
    let resyncs = seen.iter().filter(|event| event["type"] == "resync").count();
    assert_eq!(resyncs, 1, "{seen:#?}");
    for pair in seen.windows(2) {
        assert_eq!(pair[0]["epoch"], pair[1]["epoch"], "{pair:#?}");
        assert_eq!(pair[0]["revision"].as_u64().unwrap() + 1, pair[1]["revision"], "{pair:#?}");
    }
}

/// `explain` prints why a node is a member. For an unknown node, it prints the state of each topology, and
/// its exit code is 1.
#[test]
fn explain_prints_why_a_node_is_a_member() {
    let lan = Lan::new();
    let (alice, _bob) = (lan.start(ALICE, ""), lan.start(BOB, ""));
    alice.wait_up(&[ALICE, BOB]);
    let (code, text, errors) = outcome(&alice.cli(&format!("explain {BOB}")));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    assert!(text.contains(BOB) && text.contains("lan"), "{text}");
    let (code, _, errors) = outcome(&alice.cli("explain unknown@127.0.0.1"));
    assert_eq!(code, Some(1), "{errors}");
    for part in ["  lan  gossip, running; last report ", "members on the same host: ", BOB] {
        assert!(errors.contains(part), "{part:?} in {errors}");
    }
    assert!(errors.contains("unknown@127.0.0.1"), "{errors}");
}

#[test]
fn events_have_the_reason_of_the_change() {
    let lan = Lan::new();
    let (alice, bob) = (lan.start(ALICE, ""), lan.start(BOB, ""));
    alice.wait_up(&[ALICE, BOB]);
    bob.terminate();
    alice.wait_up(&[ALICE]);
    assert_eq!(alice.view().events_of("node_left", BOB).next().unwrap()["reason"], "the node left");
}
