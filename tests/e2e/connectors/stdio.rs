//! `run --stdio`: a process that starts the daemon connects the nodes itself.

use std::{collections::HashMap, fs, io::Write as _, path::Path, process::ChildStdin};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::{Process, tied, wait_until};

use crate::harness::host::{BASIC, FAULTY, Plugins, private_directory};

const SELF: &str = "self@127.0.0.1";
const APP: &str = "app@127.0.0.1";

/// The parent process of a daemon, which talks to it through the standard streams.
struct Parent {
    daemon: Process,
    stdin: ChildStdin,
    /// Number of messages that were read, by their type.
    read: HashMap<String, usize>,
}

impl Parent {
    fn start(plugins: &Plugins, first: &Value) -> Self {
        let mut command = tied(env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.args(["run", "--stdio", "--plugins"]).arg(plugins.path());
        let daemon = Process::start(&mut command);
        let stdin = daemon.stdin();
        let mut parent = Self { daemon, stdin, read: HashMap::new() };
        parent.send(first);
        parent
    }

    fn send(&mut self, message: &Value) {
        writeln!(self.stdin, "{message}").unwrap();
    }

    /// Returns the next message of a type.
    #[track_caller]
    fn next(&mut self, kind: &str) -> Value {
        let read = self.read.entry(kind.to_owned()).or_default();
        let message = self.daemon.wait_for(kind, || {
            let log = self.daemon.log();
            // The last line may be incomplete.
            let complete = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
            let messages = complete.map(|line| serde_json::from_str::<Value>(line).unwrap());
            messages.filter(|message| message["type"] == kind).nth(*read)
        });
        *read += 1;
        message
    }

    /// Answers the next request for a list of the connections.
    #[track_caller]
    fn list(&mut self, nodes: &[&str]) {
        let id = self.next("list")["id"].clone();
        self.send(&json!({ "type": "result", "id": id, "nodes": nodes }));
    }
}

fn start_message(members: &Value) -> Value {
    json!({
        "config": {
            "node": { "name": SELF },
            "topologies": { "t": {
                "strategy": "fixed",
                "config": { "nodes": [APP, SELF] },
                "connect": "stdio",
                "opts": { "retry": { "first": "50ms", "cap": "200ms" } },
            } },
        },
        "incarnation": 17,
        "members": members,
    })
}

#[test]
fn the_parent_process_connects_the_nodes() {
    let plugins = Plugins::with(&[FAULTY]);
    let mut parent = Parent::start(&plugins, &start_message(&json!([])));
    assert_eq!(parent.next("resync")["reason"], Value::Null);
    parent.list(&[]);

    let request = parent.next("connect");
    assert_eq!(request, json!({ "type": "connect", "id": request["id"], "node": APP }));
    parent.send(&json!({ "type": "result", "id": request["id"], "error": "wrong cookie" }));
    assert_eq!(parent.next("connect_failed")["reason"], "wrong cookie");
    parent.next("started");
    let log = parent.daemon.log();
    assert!(log.find(r#""connect_failed""#) < log.find(r#""started""#), "the first attempt comes first");
    parent.send(&json!({ "type": "explain", "node": APP }));
    let explanation = parent.next("explanation");
    assert_eq!(explanation["node"], APP);
    assert!(explanation["text"].as_str().unwrap().contains("never connected: wrong cookie"), "{explanation}");

    let request = parent.next("connect");
    parent.send(&json!({ "type": "result", "id": request["id"] }));
    assert_eq!(parent.next("node_up")["node"], APP);
    parent.send(&json!({ "type": "connection_down", "node": APP, "reason": "connection_closed" }));
    assert_eq!(parent.next("node_down")["reason"], "connection_closed");
}

/// The parent process computes a result and sends changes at the same time, so a change can overtake a
/// result.
#[test]
fn a_result_does_not_override_a_later_loss_of_the_connection() {
    let plugins = Plugins::with(&[FAULTY]);
    let mut parent = Parent::start(&plugins, &start_message(&json!([])));
    let (list, connect) = (parent.next("list"), parent.next("connect"));
    parent.send(&json!({ "type": "connection_down", "node": APP, "reason": "connection_closed" }));
    parent.send(&json!({ "type": "result", "id": list["id"], "nodes": [APP] }));
    parent.send(&json!({ "type": "result", "id": connect["id"] }));
    assert_eq!(parent.next("connect_failed")["member"]["state"], "discovered");
}

#[test]
fn the_daemon_answers_pings_and_cancels_requests_after_their_deadline() {
    let plugins = Plugins::with(&[FAULTY]);
    let mut start = start_message(&json!([]));
    start["config"]["topologies"]["t"]["opts"]["deadline"] = json!("100ms");
    let mut parent = Parent::start(&plugins, &start);
    parent.send(&json!({ "type": "ping" }));
    parent.next("pong");
    let id = parent.next("connect")["id"].clone();
    while parent.next("cancel")["id"] != id {}
}

#[test]
fn the_daemon_continues_after_a_crash_and_ends_with_its_parent_process() {
    let plugins = Plugins::with(&[FAULTY]);
    let mut parent = Parent::start(&plugins, &start_message(&json!([])));
    parent.list(&[]);
    // The other node was faster.
    parent.next("connect");
    parent.send(&json!({ "type": "connection_up", "node": APP }));
    assert_eq!(parent.next("node_up")["node"], APP);

    parent.daemon.kill();
    let members = json!([member(&parent, SELF), member(&parent, APP)]);
    let mut parent = Parent::start(&plugins, &start_message(&members));
    let states = |resync: &Value| {
        let members = resync["members"].as_array().unwrap();
        members.iter().map(|member| (member["name"].clone(), member["state"].clone())).collect::<Vec<_>>()
    };
    assert_eq!(states(&parent.next("resync")), [(json!(APP), json!("up")), (json!(SELF), json!("up"))]);
    parent.list(&[APP]);
    parent.send(&json!({ "type": "explain", "node": "b" }));
    parent.next("explanation");
    assert!(!parent.daemon.log().contains("node_"), "the restart causes no event");

    let Parent { daemon, stdin, .. } = parent;
    drop(stdin);
    assert!(daemon.wait().success());
}

#[test]
fn sigterm_ends_the_daemon_unless_the_parent_process_opts_out() {
    let (plugins, mut first) = (Plugins::with(&[FAULTY]), start_message(&json!([])));
    let terminate = |first: &Value| {
        let mut parent = Parent::start(&plugins, first);
        parent.next("resync");
        parent.daemon.signal(Signal::TERM);
        parent
    };
    assert!(terminate(&first).daemon.wait().success());

    first["ignore_sigterm"] = json!(true);
    let mut parent = terminate(&first);
    parent.send(&json!({ "type": "ping" }));
    parent.next("pong");
    parent.send(&json!({ "type": "leave" }));
    assert!(parent.daemon.wait().success());
    let log = parent.daemon.log();
    assert!(log.contains("the local node leaves") && !log.contains("SIGTERM"), "{log}");
}

#[test]
fn other_nodes_report_the_end_of_a_parent_process() {
    let (plugins, port) = (Plugins::with(&[crate::harness::host::GOSSIP]), test_support::free_port());
    let topology = json!({ "strategy": "gossip", "config": { "port": port, "multicast_if": "127.0.0.1" }, "connect": "none" });
    let [mut observer, ending] = [SELF, APP].map(|name| {
        Parent::start(&plugins, &json!({ "config": { "node": { "name": name }, "topologies": { "t": topology } }, "incarnation": 1 }))
    });
    observer.daemon.wait_line(&format!("node up topology=t node={APP}"));
    drop(ending.stdin);
    assert_eq!(observer.next("node_left")["node"], APP);
}

#[test]
fn no_command_is_left_when_the_parent_process_ends() {
    let plugins = Plugins::with(&[BASIC]);
    let scratch = private_directory();
    let file = scratch.path().join("pid");
    let command = format!("echo $$ > {0}.new; mv {0}.new {0}; exec sleep 600", file.display());
    let topology = json!({
        "strategy": "exec",
        "config": { "command": ["sh", "-c", command], "timeout": "10m" },
        "connect": "none",
    });
    let config = json!({ "node": { "name": SELF }, "topologies": { "t": topology } });
    let Parent { daemon, stdin, .. } =
        Parent::start(&plugins, &json!({ "config": config, "incarnation": 17 }));
    let process = daemon.wait_for("the command", || fs::read_to_string(&file).ok());
    drop(stdin);
    assert!(daemon.wait().success());
    wait_until("the end of the command", || !Path::new("/proc").join(process.trim()).exists());
}

/// Starts a daemon whose own node is the only instance of `shop`.
fn start_shop(plugins: &Plugins) -> Parent {
    let config = json!({ "node": { "name": SELF, "service": "shop", "attributes": { "version": "0" } } });
    Parent::start(plugins, &json!({ "config": config, "incarnation": 17 }))
}

impl Parent {
    fn set_version(&mut self, version: &str) {
        self.send(&json!({ "type": "update", "update": { "attributes": { "version": version } } }));
        assert_eq!(self.next("updated")["error"], Value::Null);
    }

    /// Returns the version in the next list of endpoints.
    #[track_caller]
    fn next_version(&mut self) -> Value {
        self.next("endpoints")["list"]["endpoints"][0]["attributes"]["version"].take()
    }
}

#[test]
fn a_repeated_watch_is_answered_again_and_replaces_the_first() {
    let plugins = Plugins::with(&[]);
    let mut parent = start_shop(&plugins);
    parent.next("started");
    for _ in 0..3 {
        parent.send(&json!({ "type": "watch", "service": "shop" }));
        assert_eq!(parent.next_version(), "0");
    }
    for version in ["1", "2", "3"] {
        parent.set_version(version);
        assert_eq!(parent.next_version(), version);
    }
}

#[test]
fn a_paced_watch_skips_to_the_newest_list() {
    let plugins = Plugins::with(&[]);
    let mut parent = start_shop(&plugins);
    parent.next("started");
    parent.send(&json!({ "type": "watch", "service": "shop", "paced": true }));
    assert_eq!(parent.next_version(), "0");

    // An unpaced query shows when the daemon has each new list.
    parent.send(&json!({ "type": "watch", "service": "shop", "parameters": [["prefer", "zone"]] }));
    assert_eq!(parent.next_version(), "0");
    for version in ["1", "2", "3"] {
        parent.set_version(version);
        assert_eq!(parent.next_version(), version);
    }

    parent.send(&json!({ "type": "next", "service": "shop" }));
    assert_eq!(parent.next_version(), "3");
}

/// Returns the last state of a member.
fn member(parent: &Parent, name: &str) -> Value {
    let log = parent.daemon.log();
    let messages = log.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut members = messages.filter_map(|mut message| {
        let members = message["members"].as_array().cloned().unwrap_or_default();
        let member = message["member"].take();
        members.into_iter().chain([member]).find(|member| member["name"] == name)
    });
    members.next().unwrap()
}

#[test]
fn errors_of_the_configuration_are_sent_to_the_parent_process() {
    let config = json!({ "topologies": { "t": { "strategy": "fixed", "conect": "stdio" } } });
    let mut parent =
        Parent::start(&Plugins::with(&[FAULTY]), &json!({ "config": config, "incarnation": 17 }));
    let log = parent.next("log");
    assert_eq!(log["level"], "error");
    let text = log["text"].as_str().unwrap();
    assert!(text.contains(": topologies.t.conect: unknown key; did you mean `connect`?"), "{text}");
    assert_eq!(parent.daemon.wait().code(), Some(2));
}

#[test]
fn a_check_leaves_out_optional_options_that_cause_errors() {
    let plugins = Plugins::with(&[FAULTY]);
    let check = |optional: Value| {
        let topology =
            json!({ "strategy": "fixed", "config": { "nodes": [] }, "connect": "stdio", "debug": true });
        let config = json!({ "topologies": { "t": topology } });
        let first = json!({ "config": config, "optional": optional, "check": true, "incarnation": 17 });
        Parent::start(&plugins, &first)
    };
    let errors = check(json!([])).next("checked")["errors"].take();
    assert!(errors[0].as_str().unwrap().starts_with("topologies.t.debug: unknown key"), "{errors}");

    let mut parent = check(json!([["topologies", "t", "debug"], ["topologies", "t", "connect"]]));
    assert_eq!(parent.next("checked")["errors"], json!([]));
    assert!(parent.daemon.wait().success());
    let log = parent.daemon.log();
    assert!(log.contains("ignored option=topologies.t.debug") && !log.contains("t.connect"), "{log}");
}

#[test]
fn options_that_a_third_party_rejects_fail_a_check_but_not_a_start() {
    let plugins = Plugins::with(&[FAULTY]);
    let mut first = start_message(&json!([]));
    first["config"]["topologies"]["t"]["config"]["ndoes"] = json!([]);
    let mut restarted = Parent::start(&plugins, &first);
    restarted.send(&json!({ "type": "ping" }));
    restarted.next("pong");

    first["check"] = json!(true);
    let errors = Parent::start(&plugins, &first).next("checked")["errors"].take();
    assert!(errors[0].as_str().unwrap().starts_with("topologies.t.config.ndoes: unknown key"), "{errors}");

    first["optional"] = json!([["topologies", "t", "config", "ndoes"]]);
    assert_eq!(Parent::start(&plugins, &first).next("checked")["errors"], json!([]));
}

#[test]
fn a_secret_that_is_an_unexpanded_variable_is_refused() {
    let plugins = Plugins::with(&[FAULTY]);
    let config = json!({ "secret": "${CLUSTER_SECRET}" });
    let first = json!({ "config": config, "check": true, "incarnation": 17 });

    let errors = Parent::start(&plugins, &first).next("checked")["errors"].take();
    let expected = r#"secret: is an unexpanded variable; pass its value, or write { env = "NAME" }"#;
    assert_eq!(errors, json!([expected]));
}

/// In the recording, `>` begins a line of the parent process, and `<` has keys of a line of the daemon.
#[test]
fn a_parent_process_of_the_last_release_works() {
    let recording = test_support::read_released("stdio.txt");
    let mut lines = recording.lines().map(|line| {
        let (direction, message) = line.split_once(' ').unwrap();
        (direction, serde_json::from_str::<Value>(message).unwrap())
    });
    let plugins = Plugins::with(&[FAULTY]);
    let mut parent = Parent::start(&plugins, &lines.next().unwrap().1);
    let mut request = Value::Null;
    for (direction, mut message) in lines {
        if direction == "<" {
            request = parent.next(message["type"].as_str().unwrap());
            for (key, value) in message.as_object().unwrap() {
                assert_eq!(request.get(key), Some(value), "{key} in {request}");
            }
        } else {
            if let Some(id) = message.get_mut("id") {
                *id = request["id"].clone();
            }
            parent.send(&message);
        }
    }
    assert!(parent.daemon.wait().success());
    let log = parent.daemon.log();
    assert!(!log.contains("parent process"), "{log}");
}

#[test]
fn a_parent_process_of_a_later_release_needs_a_common_protocol() {
    let (plugins, mut first) = (Plugins::with(&[FAULTY]), start_message(&json!([])));
    (first["protocols"], first["later"]) = (json!([1, 2]), json!(true));
    let mut parent = Parent::start(&plugins, &first);
    assert_eq!(parent.next("hello")["protocol"], 1);
    for kind in ["later", "later", "ping"] {
        parent.send(&json!({ "type": kind }));
    }
    parent.next("pong");
    parent.send(&json!({ "type": "leave" }));
    assert!(parent.daemon.wait().success());
    assert_eq!(parent.daemon.log().matches("later").count(), 2, "one warning for the key, one for messages");

    let mut parent = Parent::start(&plugins, &json!({ "protocols": [2, 3] }));
    assert!(parent.next("log")["text"].as_str().unwrap().contains("supports the protocols [2, 3], but"));
    assert!(!parent.daemon.wait().success());
}
