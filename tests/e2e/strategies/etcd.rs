//! `examples/strategy-etcd` with a real etcd: its watch, and the same outages as PostgreSQL.

use std::{process::Output, time::Duration};

use rustix::process::Signal;
use tempfile::TempDir;
use test_support::{Process, free_port, now, tied};

use super::registry::{Cluster, OUTAGE, Store, outage, start, start_observer, two_processes_with_one_name};
use crate::harness::host::{ETCD, Host, Launch, Plugins};

struct Etcd {
    directory: TempDir,
    url: String,
    peer_url: String,
    process: Option<Process>,
}

impl Etcd {
    fn start() -> Self {
        let [url, peer_url] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let mut server = Self { directory: tempfile::tempdir().unwrap(), url, peer_url, process: None };
        server.resume();
        server
    }

    fn try_run(&self, command: &[&str]) -> Output {
        tied("etcdctl").args(["--endpoints", &self.url]).args(command).output().unwrap()
    }

    fn run(&self, command: &[&str]) -> String {
        let output = self.try_run(command);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Store for Etcd {
    fn config(&self) -> String {
        format!("strategy = \"etcd\"\nconfig = {{ url = \"{}\" }}", self.url)
    }

    fn stop(&mut self) {
        let process = self.process.take().unwrap();
        process.signal(Signal::TERM);
        process.wait();
    }

    fn kill(&mut self) {
        self.process = None;
    }

    fn freeze(&mut self) {
        self.process.as_ref().unwrap().signal(Signal::STOP);
    }

    fn resume(&mut self) {
        if let Some(process) = &self.process {
            return process.signal(Signal::CONT);
        }
        let process = Process::start(
            tied("etcd")
                .args(["--listen-client-urls", &self.url, "--advertise-client-urls", &self.url])
                .args(["--listen-peer-urls", &self.peer_url, "--quota-backend-bytes", "1000000"])
                .current_dir(self.directory.path()),
        );
        process.wait_for("etcd to respond", || self.try_run(&["get", "any"]).status.success().then_some(()));
        self.process = Some(process);
    }
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_follows_the_rules_for_registries() {
    let etcd = Etcd::start();
    cluster_sdk::testing::check_registry::<plugin_etcd::Etcd>(serde_json::json!({ "url": etcd.url }))
        .unwrap();
}

/// Without the watch, the observer would read the list about every 3 s, and need 15 s for five changes.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_the_watch_reports_changes_immediately() {
    let (etcd, plugins) = (Etcd::start(), Plugins::with(&[ETCD]));
    let observer = start_observer(&plugins, &etcd.config());
    let node = start(&plugins, &etcd.config(), "n0@h");
    observer.wait_up(&["n0@h"]);
    let entry = etcd.run(&["get", "/nodes/default/n0@h", "--print-value-only"]);
    let mut waited = Duration::ZERO;
    for name in ["n1@h", "n2@h", "n3@h", "n4@h", "n5@h"] {
        etcd.run(&["put", &format!("/nodes/default/{name}"), &entry.replace("n0@h", name)]);
        let begin = now();
        observer.wait(name, |view| view.up().contains(name));
        waited += begin.elapsed();
    }
    assert!(waited < Duration::from_secs(5), "{waited:?}");
    node.terminate();
    observer.wait("the node to leave", |view| view.state("n0@h").is_none());
}

/// A renewal changes no key. Invalid keys and other clusters do not change the list.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_key_stays_unchanged_until_its_node_is_killed() {
    let (etcd, plugins) = (Etcd::start(), Plugins::with(&[ETCD]));
    etcd.run(&["put", "/nodes/default/text@h", "no JSON"]);
    etcd.run(&["put", "/nodes/default-eu/other@h", "no JSON"]);
    let mut cluster = Cluster::start(&plugins, &etcd.config(), 2);
    cluster.hosts[0].wait_health("t", "running", &["1 of 3 entries skipped: key \"/nodes/default/text@h\""]);
    let entry = || etcd.run(&["get", "/nodes/default/n2@127.0.0.1", "--write-out", "json"]);
    let before = entry();
    cluster.wait_for_counter("heartbeats", 3);
    assert_eq!(entry(), before);
    cluster.hosts.pop().unwrap().signal(Signal::KILL);
    cluster.hosts[0].wait("the killed node", |view| view.state("n2@127.0.0.1") == Some("down"));
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_restart_of_etcd_changes_no_member() {
    let mut etcd = Etcd::start();
    let cluster = Cluster::start(&Plugins::with(&[ETCD]), &etcd.config(), 3);
    outage(&mut etcd, &cluster, Store::kill, OUTAGE, "Connection refused");
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_the_later_process_with_a_name_keeps_the_key() {
    let etcd = Etcd::start();
    two_processes_with_one_name(&etcd.config(), ETCD);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_full_etcd_is_an_outage_and_not_an_empty_cluster() {
    let (etcd, plugins) = (Etcd::start(), Plugins::with(&[ETCD]));
    let value = "x".repeat(100_000);
    test_support::wait_until("the quota", || !etcd.try_run(&["put", "filler", &value]).status.success());
    start_observer(&plugins, &etcd.config()).wait_health("t", "degraded", &["NOSPACE"]);
}

/// etcd serves the health protocol through grpc-go, which shares no code with our client.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_grpc_check_follows_the_server() {
    let (mut etcd, plugins) = (Etcd::start(), Plugins::with(&[]));
    let address = etcd.url.replace("http://", "");
    let config = format!("[node]\nname = 'etcd@127.0.0.1'\naddresses = ['{address}']\ncheck.grpc = true");
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    let wait_state = |state| host.wait(state, |view| view.state("etcd@127.0.0.1") == Some(state));

    wait_state("up");
    for fault in [Etcd::freeze, Etcd::kill] {
        fault(&mut etcd);
        wait_state("down");
        etcd.resume();
        wait_state("up");
    }
}
