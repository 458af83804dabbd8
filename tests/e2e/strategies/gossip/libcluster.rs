//! `gossip` together with Erlang nodes that send and read heartbeats like libcluster's Gossip strategy.

use std::{path::Path, process::Command};

use test_support::{Process, tied};

use crate::harness::{host::Host, lan::Lan};

const RUSTY: &str = "rusty@127.0.0.1";
const BEAM: &str = "beam@127.0.0.1";
const GROUP: &str = "230.1.1.251";

/// An Erlang program that sends and receives heartbeats like libcluster. It ends when this value is dropped.
struct Peer(Process);

impl Peer {
    fn start(lan: &Lan, node: &str, version: u8, secret: Option<&str>) -> Self {
        let script = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../tests/e2e/strategies/gossip/libcluster_peer.escript");
        let found = Command::new("sh").args(["-c", "command -v escript >/dev/null"]).status();
        assert!(
            found.is_ok_and(|found| found.success()),
            "escript is missing (packages erlang-base and erlang-crypto); install them with `make setup-tests`"
        );
        // Erlang decodes its arguments as UTF-8 only in a UTF-8 locale.
        let mut command = tied("escript");
        command
            .arg(script)
            .args([&lan.port.to_string(), GROUP, node, &version.to_string()])
            .args(secret)
            .env("LC_ALL", "C.UTF-8");
        Self(Process::start(&mut command))
    }

    /// Waits until old and new versions of libcluster would have connected to the node.
    #[track_caller]
    fn wait_received(&self, node: &str) {
        self.0.wait_line(&format!("3.5 {node}"));
        self.0.wait_line(&format!("newest {node}"));
    }
}

/// Starts a daemon whose node has attributes and addresses.
fn host(lan: &Lan, secret: Option<&str>) -> Host {
    let option = secret.map(|secret| format!("secret = \"{secret}\"")).unwrap_or_default();
    let node_options =
        "attributes = { zone = \"eu-1\" }\naddresses = [\"127.0.0.1:7000\"]\n[topologies.lan]\n";
    lan.start_with(lan.config(RUSTY, &option).replace("[topologies.lan]\n", node_options))
}

/// Heartbeats are readable with and without a secret, in the encoding of OTP 25 and in that of OTP 26.
#[test]
#[ignore = "needs erlang"]
fn long_daemons_and_libcluster_read_each_others_heartbeats() {
    for version in [1, 2] {
        for secret in [None, Some("somepassword"), Some("pässwörd")] {
            let lan = Lan::new();
            let host = host(&lan, secret);
            let peer = Peer::start(&lan, BEAM, version, secret);
            host.wait_up(&[RUSTY, BEAM]);
            assert!(host.view().members[BEAM]["incarnation"].is_null(), "libcluster sends no incarnation");
            peer.wait_received(RUSTY);
        }
    }
}

#[test]
#[ignore = "needs erlang"]
fn long_daemons_and_libcluster_agree_on_names_that_are_not_ascii() {
    for version in [1, 2] {
        let lan = Lan::new();
        let node = "n1@höst.local";
        let daemon = lan.start("ü@höst.local", "");
        let peer = Peer::start(&lan, node, version, None);
        daemon.wait_up(&["ü@höst.local", node]);
        peer.wait_received("ü@höst.local");
    }
}

/// Heartbeats that the daemon cannot decrypt only increment a counter.
#[test]
#[ignore = "needs erlang"]
fn long_ignores_nodes_with_another_secret_or_none() {
    let lan = Lan::new();
    let host = host(&lan, Some("somepassword"));
    let _other_secret = Peer::start(&lan, "guessing@127.0.0.1", 2, Some("other"));
    let _no_secret = Peer::start(&lan, "plain@127.0.0.1", 2, None);
    let same_secret = Peer::start(&lan, BEAM, 2, Some("somepassword"));
    host.wait_up(&[RUSTY, BEAM]);
    same_secret.wait_received(RUSTY);
    host.wait_for("the heartbeats of both other nodes", || {
        (host.counter("lan", "datagrams_unreadable") > 1).then_some(())
    });
    host.wait_up(&[RUSTY, BEAM]);
}

#[test]
#[ignore = "needs erlang"]
fn long_no_version_of_libcluster_connects_to_a_leaving_node() {
    let lan = Lan::new();
    let leaving = host(&lan, None);
    let peer = Peer::start(&lan, BEAM, 2, None);
    peer.wait_received(RUSTY);
    leaving.terminate();
    let _other = lan.start("other@127.0.0.1", "");
    peer.wait_received("other@127.0.0.1");
    let log = peer.0.log();
    let (_, after) = log.split_once("leave\n").expect("a leave message");
    assert!(
        !after.contains(&format!("3.5 {RUSTY}")) && !after.contains(&format!("newest {RUSTY}")),
        "{after}"
    );
}

/// Two daemons and two nodes with libcluster find each other.
#[test]
#[ignore = "needs erlang"]
fn smoke_erlang_forms_one_cluster_with_a_libcluster_stand_in() {
    let lan = Lan::new();
    let beams = ["beam1@127.0.0.1", "beam2@127.0.0.1"];
    let hosts = [RUSTY, "crusty@127.0.0.1"];
    let running = hosts.map(|node| lan.start(node, ""));
    let peers = [Peer::start(&lan, beams[0], 1, None), Peer::start(&lan, beams[1], 2, None)];
    let all = [beams, hosts].concat();
    for host in &running {
        host.wait_up(&all);
        host.check_members_match_events();
    }
    for peer in &peers {
        for node in hosts {
            peer.wait_received(node);
        }
    }
}
