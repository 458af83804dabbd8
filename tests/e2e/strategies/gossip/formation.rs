//! The strategy `gossip`: daemons on one machine find each other, and detect which nodes leave and return.

use std::{collections::BTreeSet, net::TcpListener, thread, time::Duration};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::{
    host::{Host, outcome},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";
const CAROL: &str = "carol@127.0.0.1";
const ALL: [&str; 3] = [ALICE, BOB, CAROL];
/// A short time-out, for tests that wait for it. It tolerates some lost heartbeats on a busy machine.
const SHORT_TIMEOUT: &str = "heartbeat_interval = \"500ms\"\nheartbeat_timeout = \"5s\"";
/// A time-out that is longer than any test.
const LONG_TIMEOUT: &str = "heartbeat_timeout = \"1h\"";

/// Starts three daemons, and waits until all nodes are up.
fn start_all(lan: &Lan, options: &str) -> [Host; 3] {
    let hosts = ALL.map(|node| lan.start(node, options));
    for host in &hosts {
        host.wait_up(&ALL);
    }
    hosts
}

/// All daemons have the same members, with the attributes and addresses of each node.
#[test]
fn finds_nodes_by_multicast() {
    let lan = Lan::new();
    let node_options = "attributes = { zone = \"eu-1\", role = \"api\" }\naddresses = [\"127.0.0.1:7000\"]\n[topologies.lan]";
    let alice =
        lan.start_with(lan.config(ALICE, "").replace("[topologies.lan]\n", &format!("{node_options}\n")));
    let others = [lan.start(BOB, ""), lan.start(CAROL, "")];
    alice.wait_up(&ALL);
    for host in &others {
        host.wait_up(&ALL);
        host.wait("the attributes of alice", |view| {
            let alice = &view.members[ALICE];
            alice["attributes"] == json!({ "zone": "eu-1", "role": "api" })
                && alice["addresses"] == json!(["127.0.0.1:7000"])
                && alice["self"] == false
                && alice["incarnation"].is_u64()
        });
        host.check_members_match_events();
    }
    alice.check_members_match_events();
    let view = alice.view();
    assert_eq!(view.members[ALICE]["self"], true);
    assert_eq!(alice.members()["self"], ALICE);
    let topology = &view.members[BOB]["topologies"][0];
    assert_eq!((&topology["name"], &topology["connection"]), (&json!("lan"), &json!("none")));
}

#[test]
fn a_daemon_that_was_frozen_does_not_blame_the_network() {
    let lan = Lan::new();
    let alice = lan.start(ALICE, SHORT_TIMEOUT);
    alice.wait_up(&[ALICE]);
    alice.wait_for("the first interval", || (alice.topology("lan")["health"] == "running").then_some(()));

    // Three intervals without a heartbeat would count as blocked multicast.
    alice.signal(Signal::STOP);
    thread::park_timeout(Duration::from_secs(2));
    alice.signal(Signal::CONT);

    let _bob = lan.start(BOB, SHORT_TIMEOUT);
    alice.wait_up(&[ALICE, BOB]);
    assert_eq!(alice.topology("lan")["errors"]["degraded"], 0, "{}", alice.log());
}

/// Scripts rely on the keys in the JSON output of `members` and `events`.
#[test]
fn json_output_has_the_documented_keys() {
    let lan = Lan::new();
    let [alice, _bob, _carol] = start_all(&lan, LONG_TIMEOUT);
    let keys = |value: &serde_json::Value| {
        let object = value.as_object().unwrap_or_else(|| panic!("not an object: {value}"));
        object.keys().cloned().collect::<Vec<_>>().join(" ")
    };

    let (code, members, errors) = outcome(&alice.cli("members --json"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let members: serde_json::Value = serde_json::from_str(&members).unwrap();
    assert_eq!(keys(&members), "complete epoch isolated members revision self");
    let member = "addresses answers attributes incarnation name reason self since state topologies";
    assert_eq!(keys(&members["members"][0]), member);
    assert_eq!(keys(&members["members"][1]["topologies"][0]), "connection name reason removed_at since");

    let (code, events, errors) = outcome(&alice.cli("events --json"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let events: Vec<serde_json::Value> =
        events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(keys(&events[0]), "at complete cursor epoch isolated members reason revision type");
    assert_eq!((events.len(), &events[0]["type"]), (1, &json!("resync")));

    let (code, events, errors) = outcome(&alice.cli("events --json --since 0"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let events: Vec<serde_json::Value> =
        events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let up = events
        .iter()
        .find(|event| event["type"] == "node_up" && event["node"] == BOB)
        .expect("bob's node_up");
    assert_eq!(keys(up), "at cursor epoch member node reason revision topology type");
    assert_eq!(keys(&up["member"]), member);
    let cursor = format!("{}:{}", up["epoch"].as_str().unwrap(), up["revision"]);
    assert_eq!(up["cursor"], cursor);
}

/// A node whose daemon was killed is down after the heartbeat time-out. It returns with a higher incarnation.
#[test]
fn a_killed_node_is_down_until_it_returns() {
    let lan = Lan::new();
    let [alice, bob, mut carol] = start_all(&lan, SHORT_TIMEOUT);
    let first = alice.view().incarnation(CAROL).expect("carol's incarnation");
    carol.kill();
    for host in [&alice, &bob] {
        host.wait("carol down", |view| view.state(CAROL) == Some("down"));
        assert_eq!(host.view().up(), BTreeSet::from([ALICE, BOB]));
    }
    carol.restart();
    for host in [&alice, &bob, &carol] {
        host.wait_up(&ALL);
        host.wait("a later incarnation", |view| view.incarnation(CAROL) > Some(first));
        assert_eq!(host.view().events_of("node_left", CAROL).count(), 0);
        host.check_members_match_events();
    }
}

/// The heartbeat time-out is longer than the test.
#[test]
fn a_node_that_stops_is_removed_immediately() {
    let lan = Lan::new();
    let [alice, bob, mut carol] = start_all(&lan, LONG_TIMEOUT);
    let status = carol.terminate();
    assert!(status.success(), "{status}");
    for host in [&alice, &bob] {
        host.wait_up(&[ALICE, BOB]);
        assert_eq!(host.view().events_of("node_left", CAROL).count(), 1);
    }
    carol.restart();
    for host in [&alice, &bob, &carol] {
        host.wait_up(&ALL);
    }
}

/// Nodes with different secrets ignore each other. A secret may be in the configuration or in a file.
#[test]
fn only_nodes_with_the_same_secret_find_each_other() {
    let lan = Lan::new();
    let file = lan.plugins.path().join("secret");
    std::fs::write(&file, "pässwörd\n").unwrap();
    let alice = lan.start(ALICE, "secret = \"pässwörd\"");
    let bob = lan.start(BOB, &format!("secret = {{ file = \"{}\" }}", file.display()));
    let wrong = lan.start(CAROL, "secret = \"guessed\"");
    let none = lan.start("dave@127.0.0.1", "");
    for host in [&alice, &bob] {
        host.wait_up(&[ALICE, BOB]);
    }
    for host in [&alice, &wrong, &none] {
        host.wait_for("a datagram that the daemon cannot decrypt", || {
            (host.counter("lan", "datagrams_unreadable") > 0).then_some(())
        });
    }
    wrong.wait_up(&[CAROL]);
    none.wait_up(&["dave@127.0.0.1"]);
    alice.wait_up(&[ALICE, BOB]);
}

/// Broadcast works in place of multicast.
#[test]
fn finds_nodes_by_broadcast() {
    let lan = Lan::new();
    let options = "broadcast_only = true\nmulticast_addr = \"127.255.255.255\"";
    let hosts = [lan.start(ALICE, options), lan.start(BOB, options)];
    for host in &hosts {
        host.wait_up(&[ALICE, BOB]);
    }
}

/// With `allow`, only nodes with addresses in these networks become members.
#[test]
fn ignores_nodes_outside_of_the_allowed_networks() {
    let lan = Lan::new();
    let config = lan.config(ALICE, "").replace("connect = ", "allow = [\"127.0.0.0/8\"]\nconnect = ");
    let alice = lan.start_with(config);
    let eve = lan.start("eve@203.0.113.1", "");
    alice.wait_for("a heartbeat from another network", || {
        (alice.counter("lan", "datagrams_accepted") > 0).then_some(())
    });

    // Reports keep their order, so once Bob is up, Alice has also dealt with Eve's.
    let bob = lan.start(BOB, "");
    alice.wait_up(&[ALICE, BOB]);
    let all = [ALICE, BOB, "eve@203.0.113.1"];
    bob.wait_up(&all);
    eve.wait_up(&all);
}

/// Regular heartbeats are an hour apart, so only an answer to the failure detector can allow the second
/// connection.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_lost_connection_is_made_again_without_a_regular_heartbeat() {
    // The failure detector needs its ports for itself.
    crate::harness::lab::run(1, |_| {
        let (lan, service) = (Lan::new(), TcpListener::bind("127.0.0.1:0").unwrap());
        let options = "heartbeat_interval = \"1h\"\nheartbeat_timeout = \"6h\"";
        let connect =
            format!("{{ tcp = {{ port = {}, hold = true }} }}", service.local_addr().unwrap().port());
        let options = format!("{options}\n[failure_detector]\nsecret = \"s\"");
        let alice = lan.start_with(lan.config(ALICE, &options).replace("\"none\"", &connect));
        let _bob = lan.start(BOB, &options);
        alice.wait_up(&[ALICE, BOB]);
        drop(service.accept().unwrap());
        alice.wait("a new connection", |view| view.events_of("node_up", BOB).count() == 2);
    });
}
