//! The state directory, which preserves members and events across restarts of the daemon.

use std::{fs, io::BufRead as _, net::TcpListener, path::Path, thread};

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{
    clients::Following,
    host::{BASIC, FAULTY, Host, Launch, Plugins, cluster_host, outcome},
    lan::Lan,
};

const SELF: &str = "self@127.0.0.1";

/// Returns a configuration with these nodes, and this state directory.
fn config(state: &Path, nodes: &[&str], connect: &str) -> String {
    let state = format!("[state]\ndirectory = {state:?}\n");
    format!(
        "reload = {{ watch = false }}\n[node]\nname = \"{SELF}\"\n{state}[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = {nodes:?} }}\nconnect = {connect}\n"
    )
}

fn start(plugins: &Plugins, config: String) -> Host {
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Returns the events after a cursor.
fn since(host: &Host, cursor: &str) -> Vec<Value> {
    let path = format!("/v1/events?follow=false&since={cursor}");
    let stream = host.wait_for("the events", || host.client().stream(&path).ok());
    let lines = stream.lines().map(Result::unwrap);
    lines.filter_map(|line| Some(serde_json::from_str(line.strip_prefix("data: ")?).unwrap())).collect()
}

/// The names of the members in a `resync`.
fn names(resync: &Value) -> Vec<&str> {
    resync["members"].as_array().unwrap().iter().map(|member| member["name"].as_str().unwrap()).collect()
}

fn cursor(event: &Value) -> &str {
    event["cursor"].as_str().unwrap()
}

/// Waits until the topology is `running`, and its nodes are up.
fn wait_running(host: &Host, nodes: &[&str]) {
    host.wait_up(&[&[SELF], nodes].concat());
    host.wait_for("the topology to run", || (host.topology("t")["health"] == "running").then_some(()));
}

/// With a state directory, a client that reconnects receives each event once after a clean stop, and a resync after
/// a crash.
///
/// A restart without other changes causes events only for the topology and the local node, which has a new
/// incarnation.
#[test]
fn clients_continue_after_a_restart() {
    let plugins = Plugins::with(&[FAULTY]);
    let state = plugins.path().join("state/of/self");
    let nodes = ["a@127.0.0.1", "b@127.0.0.1"];
    let mut host = start(&plugins, config(&state, &nodes, "\"none\""));
    wait_running(&host, &nodes);
    let mut seen = since(&host, "0");
    let epoch = seen[0]["epoch"].clone();
    for _restart in 0..2 {
        let before = seen.len();
        assert!(host.terminate().success(), "{}", host.log());
        host.restart();
        wait_running(&host, &nodes);
        let last = cursor(seen.last().unwrap()).to_owned();
        seen.extend(since(&host, &last));
        for event in &seen[before..] {
            let is_expected = event["type"] == "topology_changed"
                || (event["type"] == "node_updated" && event["node"] == SELF);
            assert!(is_expected, "{event}\n{}", host.log());
        }
        assert!(seen.len() > before);
    }
    for (event, revision) in seen.iter().zip(1..) {
        assert_eq!((&event["revision"], &event["epoch"]), (&Value::from(revision), &epoch));
    }
    host.check_members_match_events();

    host.kill();
    host.restart();
    wait_running(&host, &nodes);
    let events = since(&host, cursor(seen.last().unwrap()));
    assert_eq!((events.len(), &events[0]["type"]), (1, &Value::from("resync")));
    assert_ne!(events[0]["epoch"], epoch);
    assert_eq!(names(&events[0]), [nodes[0], nodes[1], SELF]);
}

/// A client that follows the events sees no member leave when the daemon restarts without saved state,
/// although the source needs a second to answer.
#[test]
fn no_member_leaves_when_the_daemon_restarts() {
    let plugins = Plugins::with(&[BASIC]);
    let nodes = ["a@127.0.0.1", "b@127.0.0.1"];
    let command = ["sh", "-c", &format!("sleep 1; printf '%s\\n' {}", nodes.join(" "))];
    let text = format!(
        "[node]\nname = \"{SELF}\"\n[topologies.t]\nstrategy = \"exec\"\nconfig = {{ command = {command:?} }}\nconnect = \"none\"\n"
    );
    let mut host = start(&plugins, text);
    wait_running(&host, &nodes);
    let mut client = Following::start(&host, None);
    let before = client.until("resync", None).pop().unwrap();
    for _restart in 0..2 {
        host.kill();
        host.restart();
        let events = client.until("resync", None);
        assert_eq!(events.iter().filter(|event| event["type"] == "node_left").count(), 0, "{events:#?}");
        let after = events.last().unwrap();
        assert_ne!(after["epoch"], before["epoch"]);
        assert_eq!(after["complete"], true);
        assert_eq!(names(after), names(&before));
    }
}

/// The old journal stands in for a disk that hadn't caught up, and the source needs a second to answer.
#[test]
fn a_member_that_joined_just_before_a_crash_does_not_appear_to_leave() {
    let plugins = Plugins::with(&[BASIC]);
    let [state, source, document] = ["state", "nodes", "document"].map(|name| plugins.path().join(name));
    let text = format!(
        "reload.watch = false\nnode.name = {SELF:?}\nstate.directory = {state:?}\n\
         [topologies.t]\nstrategy = 'exec'\nconnect = 'none'\n\
         config = {{ command = ['sh', '-c', 'sleep 1; cat $0', {source:?}], interval = '1s' }}\n\
         [[on_event]]\nname = 'resyncs'\nevents = ['node_left']\ncommand = ['tee', {document:?}]"
    );
    fs::write(&source, "a@h").unwrap();
    let mut host = start(&plugins, text);
    wait_running(&host, &["a@h"]);
    host.wait_saved();
    let old_journal = fs::read(state.join("journal")).unwrap();

    test_support::write_file(&source, "a@h\nb@h");
    wait_running(&host, &["a@h", "b@h"]);
    let last = host.view().events.pop().unwrap();
    host.kill();
    fs::write(state.join("journal"), old_journal).unwrap();
    host.restart();

    assert_eq!(names(&since(&host, cursor(&last))[0]), ["a@h", "b@h", SELF]);
    let resync: Value = host.wait_for("the hook", || serde_json::from_slice(&fs::read(&document).ok()?).ok());
    assert_eq!(names(&resync["data"]), ["a@h", "b@h", SELF]);
}

/// The other node is frozen while the daemon starts, so it cannot answer the first heartbeat.
#[test]
fn the_first_resync_waits_for_the_heartbeats_of_other_nodes() {
    let (lan, node) = (Lan::new(), "a@127.0.0.1");
    let other = lan.start(node, "");
    other.wait_up(&[node]);
    other.signal(Signal::STOP);
    let host = lan.start(SELF, "heartbeat_interval = \"10s\"");
    host.wait_for("the first heartbeat", || (host.counter("lan", "datagrams_own") > 0).then_some(()));
    assert_eq!(host.members()["complete"], false);
    let mut client = Following::start(&host, None);
    other.signal(Signal::CONT);
    assert_eq!(names(&client.until("resync", None)[0]), [node, SELF]);
    host.wait_topology("lan", "the end of the wait", |topology| topology["answered"] == true);
}

/// After a restart, the daemon connects the restored members although discovery fails. The API and `explain`
/// show that no strategy has reported them yet.
#[test]
fn connects_restored_members_before_discovery() {
    let plugins = Plugins::with(&[BASIC]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || listener.incoming().collect::<Vec<_>>());
    let (source, node) = (plugins.path().join("nodes"), "a@127.0.0.1");
    fs::write(&source, node).unwrap();
    let text = format!(
        "{}connect = {{ tcp = {{ port = {port}, hold = true }} }}\n",
        config(&plugins.path().join("state"), &[], "").split("strategy").next().unwrap()
    ) + &format!("strategy = \"file\"\nconfig = {{ path = {source:?} }}\n");
    let mut host = start(&plugins, text);
    wait_running(&host, &[node]);
    host.kill_once_saved();
    fs::remove_file(&source).unwrap();
    host.restart();
    host.wait_up(&[SELF, node]);
    host.wait_for("the discovery to fail", || (host.topology("t")["health"] == "degraded").then_some(()));
    let topology = host.topology("t");
    let missing = &topology["missing"][0];
    assert_eq!((&topology["last_report"], &missing["name"]), (&Value::Null, &Value::from(node)));
    assert_eq!(missing["cause"], "no_answer");
    let (_, text, _) = outcome(&host.cli(&format!("explain {node}")));
    assert!(text.contains("not reported it since the daemon restarted; it stays until"), "{text}");
    fs::write(&source, node).unwrap();
    wait_running(&host, &[node]);
    assert_eq!(host.topology("t")["missing"], Value::Array(Vec::new()));
    host.check_members_match_events();
    let lost = host.view().events_of("node_left", node).count();
    assert_eq!(lost, 0);
}

#[test]
fn two_daemons_cannot_share_a_state_directory() {
    let plugins = Plugins::with(&[FAULTY]);
    let state = plugins.path().join("state");
    let host = start(&plugins, config(&state, &[], "\"none\""));
    host.wait_up(&[SELF]);
    let file = host.config_file();
    let second = format!("unix:{}", plugins.path().join("second.sock").display());
    let arguments = [
        "run",
        "--config",
        file.to_str().unwrap(),
        "--plugins",
        plugins.path().to_str().unwrap(),
        "--listen",
        &second,
    ];
    let (code, _, errors) = outcome(&cluster_host(&arguments));
    let expected = format!(
        "another cluster-host uses the state directory {}; give each its own directory",
        state.display()
    );
    assert_eq!(code, Some(1), "{errors}");
    assert_eq!(errors.lines().filter(|line| line.contains(&expected)).count(), 1, "{errors}");
    host.signal(Signal::TERM);
    assert!(host.wait_end().success());
}
