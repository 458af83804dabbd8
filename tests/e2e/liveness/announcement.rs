//! The daemon announces the local node only while a connector is attached to it.

use std::{fs, path::PathBuf};

use serde_json::json;
use tempfile::TempDir;

use crate::harness::{
    host::{FAULTY, GOSSIP, Host, Plugins, private_directory},
    lan::Lan,
};

const ALICE: &str = "alice@127.0.0.1";
const BOB: &str = "bob@127.0.0.1";
const CAROL: &str = "carol@127.0.0.1";

/// The file from which the connector `attaching` reads the state of the local node.
struct NodeState {
    file: PathBuf,
    _directory: TempDir,
}

impl NodeState {
    fn new(state: &str) -> Self {
        let directory = private_directory();
        let this = Self { file: directory.path().join("state"), _directory: directory };
        this.set(state);
        this
    }

    fn set(&self, state: &str) {
        fs::write(&self.file, state).unwrap();
    }

    fn connect(&self) -> String {
        format!(
            "connect = {{ attaching = {{ file = {:?}, degraded = \"cookie is readable by others\" }} }}",
            self.file
        )
    }
}

fn incarnation(host: &Host, node: &str) -> u64 {
    host.view().members[node]["incarnation"].as_u64().unwrap()
}

/// The node stays a member while the connector is not attached, and has another incarnation after its
/// restart. When the daemon stops, it does not announce that the node leaves, because the node is still
/// running.
#[test]
fn announces_the_local_node_only_while_the_connector_is_attached() {
    let lan = Lan::with(Plugins::with(&[GOSSIP, FAULTY]));
    let local_node = NodeState::new("no node answers");
    let alice = lan.start_with(lan.config(ALICE, "").replace("connect = \"none\"", &local_node.connect()));
    let bob = lan.start(BOB, "");
    alice.wait("bob", |view| view.state(BOB) == Some("up"));
    alice.wait("the reason", |view| {
        let reason = view.members.get(ALICE).map(|member| member["reason"].clone());
        view.state(ALICE) == Some("discovered") && reason == Some(json!("no node answers"))
    });
    let topology = alice.wait_for("the topology to be degraded", || {
        Some(alice.topology("lan")).filter(|topology| topology["health"] == "degraded")
    });
    assert_eq!(topology["reason"], "connector attaching: cookie is readable by others");
    bob.wait_up(&[BOB]);

    local_node.set(&format!("up {ALICE} 7"));
    alice.wait_up(&[ALICE, BOB]);
    bob.wait_up(&[ALICE, BOB]);
    let first = incarnation(&bob, ALICE);

    local_node.set("connection closed");
    alice.wait("the local node to be down", |view| view.state(ALICE) == Some("down"));
    local_node.set(&format!("up {ALICE} 8"));
    alice.wait_up(&[ALICE, BOB]);
    bob.wait("another incarnation", |view| {
        view.members.get(ALICE).is_some_and(|member| member["incarnation"].as_u64() > Some(first))
    });
    alice.check_members_match_events();

    assert!(alice.terminate().success());
    let carol = lan.start(CAROL, "");
    bob.wait_up(&[ALICE, BOB, CAROL]);
    assert!(carol.terminate().success());
    bob.wait("the leave message of carol", |view| view.events_of("node_left", CAROL).count() == 1);
    let view = bob.view();
    assert_eq!(view.events_of("node_left", ALICE).count(), 0, "{view}");
    assert_eq!(view.events_of("node_down", ALICE).count(), 1, "only at the restart of the node: {view}");
}

/// If the configuration has no node name, the daemon uses the one that the connector reports.
#[test]
fn gets_the_node_name_from_the_connector() {
    let lan = Lan::with(Plugins::with(&[GOSSIP, FAULTY]));
    let local_node = NodeState::new("no node answers");
    let config = lan.config(ALICE, "").replace("connect = \"none\"", &local_node.connect());
    let alice = lan.start_with(config.replace(&format!("[node]\nname = \"{ALICE}\"\n"), ""));
    let bob = lan.start(BOB, "");
    alice.wait_up(&[BOB]);
    assert_eq!(alice.members()["self"], json!(null));
    local_node.set(&format!("up {ALICE} 7"));
    alice.wait_up(&[ALICE, BOB]);
    bob.wait_up(&[ALICE, BOB]);
    assert_eq!(alice.members()["self"], ALICE);
    assert_eq!(alice.view().members[ALICE]["self"], true);
}

/// If the connector refuses to disconnect a node that left, the topology lists the connection as unmanaged,
/// and `explain` prints the reason.
#[test]
fn lists_connections_that_the_connector_retains() {
    let lan = Lan::with(Plugins::with(&[GOSSIP, FAULTY]));
    let local_node = NodeState::new(&format!("up {ALICE} 7"));
    let alice = lan.start_with(lan.config(ALICE, "").replace("connect = \"none\"", &local_node.connect()));
    let bob = lan.start(BOB, "");
    alice.wait_up(&[ALICE, BOB]);
    assert!(bob.terminate().success());
    alice.wait("bob to leave", |view| view.events_of("node_left", BOB).count() == 1);
    alice.wait_for("the unmanaged connection", || {
        Some(()).filter(|()| alice.topology("lan")["unmanaged"] == json!([BOB]))
    });
    let (_, text, _) = crate::harness::host::outcome(&alice.cli(&format!("explain {BOB}")));
    assert!(
        text.contains("the connector keeps the connection: other nodes would lose their connections"),
        "{text}"
    );
}
