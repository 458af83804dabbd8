//! The strategy of `cluster-host plugins new --registry` with a real Redis: the same outages as PostgreSQL.

use std::{fs, path::PathBuf};

use rustix::process::Signal;
use tempfile::TempDir;
use test_support::{Process, free_port, tied};

use super::{Cluster, OUTAGE, Store, long_outages, outage};
use crate::host::{Plugins, REDIS};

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

    fn socket(&self) -> PathBuf {
        self.directory.path().join("redis.sock")
    }
}

impl Store for Redis {
    fn config(&self) -> String {
        format!("strategy = \"newcomer\"\nconfig = {{ server = \"127.0.0.1:{}\" }}", self.port)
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

/// The entries are lost each time.
#[test]
#[ignore = "make test-all"]
fn outages_change_no_member() {
    let mut redis = Redis::start();
    let cluster = Cluster::start(&Plugins::with(&[REDIS]), &redis.config(), 3);
    outage(&mut redis, &cluster, Store::kill, OUTAGE, "Connection refused");
}

#[test]
#[ignore = "make test-all"]
fn long_outages_change_no_member() {
    long_outages(Redis::start, REDIS);
}
