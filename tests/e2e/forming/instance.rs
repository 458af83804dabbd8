//! A daemon, a data directory, and a small program that `form` starts.

use std::{fs, path::PathBuf};

use serde_json::Value;
use tempfile::TempDir;
use test_support::{Process, tied};

use crate::harness::{
    host::{Host, Launch, private_directory},
    lab::Lab,
};

/// Writes data, passes the health check, prints its environment, and keeps running.
pub(super) const PROGRAM: &str = "touch data/db healthy
echo started: $CLUSTER_START $CLUSTER_PEERS $CLUSTER_FIRST $CLUSTER_ADDRESS $CLUSTER_SELF $$
exec sleep 1000";

pub(super) struct Instance {
    /// The last `form` command, which may have become the program.
    process: Option<Process>,
    pub(super) daemon: Host,
    directory: TempDir,
}

/// What the program has received.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) kind: String,
    pub(super) peers: String,
    pub(super) first: String,
    pub(super) address: String,
    pub(super) own_entry: String,
    pub(super) pid: u32,
}

impl Instance {
    /// Starts a daemon. In its configuration, `CHECK` stands for the program's health check.
    pub(super) fn boot(mut launch: Launch) -> Self {
        let directory = private_directory();
        let file = directory.path().join("healthy");
        let check =
            format!("check = {{ exec = ['test', '-e', {file:?}], interval = '500ms', timeout = '30s' }}");
        launch.config = launch.config.replace("CHECK", &check);
        Self { process: None, daemon: Host::start(launch), directory }
    }

    /// Starts a machine of a lab with an empty disk. `tables` are added to its daemon's configuration.
    pub(super) fn boot_in(lab: &Lab, machine: usize, tables: &str) -> Self {
        let address = lab.address(machine).to_string();
        let seeds = Vec::from_iter(lab.all().map(|seed| lab.address(seed).to_string()));
        let config = format!(
            "cluster = 'test'\nsecret = 'the secret of the tests'\nseeds = {seeds:?}\n{tables}\n\
             [node]\nservice = 'db'\naddresses = ['{address}:7000']\nCHECK\n"
        );
        let plugins = lab.plugins().to_owned();
        Self::boot(Launch { config, plugins, starter: lab.starter(machine), ..Launch::default() })
    }

    /// Runs `form` with [`PROGRAM`]. `options` are split at spaces.
    pub(super) fn form(&mut self, options: &str) {
        self.form_with(options, PROGRAM);
    }

    pub(super) fn form_with(&mut self, options: &str, script: &str) {
        self.stop();
        self.process = Some(self.spawn(options, script));
    }

    /// Runs `form` next to any earlier one.
    pub(super) fn spawn(&self, options: &str, script: &str) -> Process {
        self.spawn_in("data", options, script)
    }

    pub(super) fn spawn_in(&self, data: &str, options: &str, script: &str) -> Process {
        let mut command = tied(env!("CARGO_BIN_EXE_cluster-host"));
        command.current_dir(self.directory.path());
        command.args(["form", "--data", data, "--api", &self.daemon.api()]).args(options.split(' '));
        Process::start(command.args(["--", "sh", "-c", script]))
    }

    /// Kills the program.
    pub(super) fn stop(&mut self) {
        self.process = None;
        drop(fs::remove_file(self.path("healthy")));
    }

    pub(super) fn process(&self) -> &Process {
        self.process.as_ref().unwrap()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Waits for the program to start.
    #[track_caller]
    pub(super) fn start(&self) -> Start {
        let line = self.process().wait_line("started: ");
        let mut words = line.split(' ').skip(1).map(str::to_owned);
        let mut next = || words.next().unwrap_or_else(|| panic!("a variable is empty in {line:?}"));
        Start {
            kind: next(),
            peers: next(),
            first: next(),
            address: next(),
            own_entry: next(),
            pid: next().parse().unwrap(),
        }
    }

    /// Returns the ballots that the daemon knows, including its own.
    pub(super) fn ballots(&self) -> Vec<Value> {
        let list = self.daemon.members();
        let texts =
            list["members"].as_array().unwrap().iter().filter_map(|it| it["attributes"]["form"].as_str());
        texts.map(|text| serde_json::from_str(text).unwrap()).collect()
    }

    #[track_caller]
    pub(super) fn wait_ballots(&self, count: usize) {
        self.daemon.wait_for(&format!("{count} ballots"), || (self.ballots().len() == count).then_some(()));
    }

    /// Runs `form` for much longer than it takes to vote, and checks that it doesn't start the program.
    #[track_caller]
    pub(super) fn assert_waits(&mut self, options: &str) -> String {
        self.daemon.members();
        self.form(&format!("{options} --timeout 8s"));
        let process = self.process();
        let status = process.wait_for("the timeout", || {
            assert!(!process.log().contains("started: "), "the program has started");
            process.ended()
        });
        assert_eq!(status.code(), Some(1));
        process.log()
    }
}

/// Waits until all instances have started. Checks that exactly three of them are founders, and that those were told
/// about each other, while the rest have joined.
#[track_caller]
pub(super) fn assert_one_cluster(instances: &[Instance]) {
    let starts = Vec::from_iter(instances.iter().map(Instance::start));
    let (founders, others): (Vec<_>, Vec<_>) = starts.iter().partition(|start| start.kind == "new");
    let mut addresses = Vec::from_iter(founders.iter().map(|start| start.address.as_str()));
    addresses.sort_unstable();

    assert_eq!(founders.len(), 3, "{starts:#?}");
    assert!(founders.iter().all(|start| start.peers == addresses.join(",")), "{starts:#?}");
    assert!(others.iter().all(|start| start.kind == "join"), "{starts:#?}");
}
