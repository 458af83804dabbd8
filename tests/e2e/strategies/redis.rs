//! `examples/strategy-redis` with a real Redis: the same outages as PostgreSQL.

use std::{fs, path::PathBuf};

use rustix::process::Signal;
use tempfile::TempDir;
use test_support::{Process, free_port, tied};

use super::registry::{
    Cluster, OUTAGE, Store, long_outages, outage, start, start_observer, two_processes_with_one_name,
    wait_for_silence,
};
use crate::harness::host::{Host, Launch, Plugins, REDIS};

struct Redis {
    directory: TempDir,
    port: u16,
    process: Option<Process>,
}

impl Redis {
    fn start() -> Self {
        let mut server = Self { directory: tempfile::tempdir().unwrap(), port: free_port(), process: None };
        server.resume();
        server
    }

    fn run(&self, command: &[&str]) {
        let output =
            tied("redis-cli").args(["-e", "-p", &self.port.to_string()]).args(command).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn socket(&self) -> PathBuf {
        self.directory.path().join("redis.sock")
    }
}

impl Store for Redis {
    fn config(&self) -> String {
        format!("strategy = \"redis\"\nconfig = {{ server = \"127.0.0.1:{}\" }}", self.port)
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
        fs::remove_file(self.socket()).unwrap_or_default();
        let process = Process::start(
            tied("redis-server")
                .args(["--bind", "127.0.0.1", "--port", &self.port.to_string(), "--save", ""])
                .arg("--unixsocket")
                .arg(self.socket())
                .current_dir(self.directory.path()),
        );
        process.wait_for("Redis to listen", || self.socket().exists().then_some(()));
        self.process = Some(process);
    }
}

#[test]
#[ignore = "make test-long"]
fn long_follows_the_rules_for_registries() {
    let redis = Redis::start();
    let config = serde_json::json!({ "server": format!("127.0.0.1:{}", redis.port) });
    cluster_sdk::testing::check_registry::<plugin_redis::Redis>(config).unwrap();
}

/// The entries are lost each time.
#[test]
#[ignore = "make test-long"]
fn long_outages_change_no_member() {
    let mut redis = Redis::start();
    let cluster = Cluster::start(&Plugins::with(&[REDIS]), &redis.config(), 3);
    outage(&mut redis, &cluster, Store::kill, OUTAGE, "Connection refused");
}

#[test]
#[ignore = "make test-long"]
fn long_lasting_outages_change_no_member() {
    long_outages(Redis::start, REDIS);
}

#[test]
#[ignore = "make test-long"]
fn long_the_later_of_two_processes_with_one_name_is_the_member() {
    let redis = Redis::start();
    two_processes_with_one_name(&redis.config(), REDIS);
}

#[test]
#[ignore = "make test-long"]
fn long_invalid_keys_and_other_clusters_do_not_change_the_list() {
    let (redis, plugins) = (Redis::start(), Plugins::with(&[REDIS]));
    redis.run(&["SET", "nodes:default:text@h", "two\r\nlines"]);
    redis.run(&["SET", "nodes:default:n1@127.0.0.1", "{}"]);
    redis.run(&["HSET", "nodes:default:hash@h", "a", "b"]);
    let config = format!(
        "cluster = 'default:eu'\nnode.name = 'eu@h'\n[topologies.t]\nconnect = 'none'\n{}",
        redis.config()
    );
    let other = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    other.wait_for("a renewal", || (other.counter("t", "heartbeats") > 0).then_some(()));
    let cluster = Cluster::start(&plugins, &redis.config(), 2);
    cluster.hosts[0].wait_health("t", "running", &["2 of 4 entries skipped: key \"nodes:default:hash@h\""]);
}

/// Redis 7 refuses all writes with this setting, as it does when its disk or its memory is full.
#[test]
#[ignore = "make test-long"]
fn long_a_server_that_refuses_writes_costs_a_daemon_without_a_node_no_member() {
    let (redis, plugins) = (Redis::start(), Plugins::with(&[REDIS]));
    let (_node, observer) =
        (start(&plugins, &redis.config(), "n1@h"), start_observer(&plugins, &redis.config()));
    observer.wait_up(&["n1@h"]);
    redis.run(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    observer.wait_health("t", "degraded", &["NOREPLICAS"]);
    wait_for_silence(&observer, 12);
    assert_eq!(observer.view().count("node_down"), 0);
}
