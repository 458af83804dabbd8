//! Knot DNS on loopback, with its own port, zones and directory.

use std::{
    fs,
    process::{Command, Output},
};

use rustix::process::Signal;
use tempfile::TempDir;

use crate::{Process, free_port, need, tied, tool_path};

/// Server process. It ends when this value is dropped or the thread of the test ends.
#[derive(Debug)]
pub struct Knot {
    directory: TempDir,
    port: u16,
    process: Option<Process>,
}

impl Knot {
    /// Starts a server with these zones. Each has a name with a trailing dot, and additional records.
    pub fn start(zones: &[(&str, &str)]) -> Self {
        let mut knot = Self { directory: tempfile::tempdir().unwrap(), port: free_port(), process: None };
        for (zone, records) in zones {
            knot.write_zone(zone, records);
        }
        let names: Vec<_> = zones.iter().map(|(zone, _)| *zone).collect();
        knot.write_config(&names);
        knot.restart();
        knot
    }

    /// Returns the port for UDP and TCP.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the address for the option `nameservers`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Writes the file of a zone. It takes effect after [`Knot::reload`].
    pub fn write_zone(&self, zone: &str, records: &str) {
        let text = format!(
            "$ORIGIN {zone}\n@ 60 SOA ns admin 1 3600 600 86400 5\n@ 60 NS ns\nns 60 A 127.0.0.1\n{records}\n"
        );
        self.write_file(zone, &text);
    }

    /// Writes the file of a zone without checks.
    pub fn write_file(&self, zone: &str, text: &str) {
        fs::write(self.directory.path().join(format!("{zone}zone")), text).unwrap();
    }

    /// Writes the list of zones. It takes effect after [`Knot::reload`].
    pub fn write_config(&self, zones: &[&str]) {
        let (directory, port) = (self.directory.path().display(), self.port);
        let zones: String = zones.iter().map(|zone| format!("  - domain: {zone}\n")).collect();
        let config = format!(
            "server:\n    rundir: \"{directory}\"\n    listen: 127.0.0.1@{port}\n    udp-workers: 1\n    tcp-workers: 1\n\
             database:\n    storage: \"{directory}\"\nlog:\n  - target: stderr\n    any: info\n\
             mod-stats:\n  - id: all\n    query-type: on\n\
             template:\n  - id: default\n    global-module: mod-stats/all\n    storage: \"{directory}\"\n    \
             file: \"%s.zone\"\n    zonefile-sync: -1\n    zonefile-load: whole\n    journal-content: none\nzone:\n{zones}"
        );
        fs::write(self.config(), config).unwrap();
    }

    /// Changes records of a zone in one transaction. Each has a name below the zone, a TTL, a type and data.
    #[track_caller]
    pub fn change(&self, zone: &str, remove: &[&str], add: &[&str]) {
        self.control(&["zone-begin", zone]);
        for (verb, records) in [("zone-unset", remove), ("zone-set", add)] {
            for record in records {
                let words: Vec<_> = [verb, zone].into_iter().chain(record.splitn(4, ' ')).collect();
                self.control(&words);
            }
        }
        self.control(&["zone-commit", zone]);
    }

    /// Reloads the configuration and the zones.
    #[track_caller]
    pub fn reload(&self) {
        self.control(&["reload"]);
        self.control(&["zone-reload"]);
    }

    /// Returns the number of queries since the start.
    pub fn queries(&self) -> u64 {
        let output = self.control(&["stats", "mod-stats.server-operation"]);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let count = text.lines().find_map(|line| line.strip_prefix("mod-stats.server-operation[query] = "));
        count.map_or(0, |count| count.parse().unwrap())
    }

    /// Stops the process without closing its sockets, so that it does not answer.
    pub fn pause(&self) {
        self.process.as_ref().unwrap().signal(Signal::STOP);
    }

    /// Continues a paused server.
    pub fn resume(&self) {
        self.process.as_ref().unwrap().signal(Signal::CONT);
    }

    /// Kills the server. Its files stay.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Starts the server again with the same port and files.
    pub fn restart(&mut self) {
        need("knotd", "knot");
        need("knotc", "knot");
        self.kill();
        let process =
            Process::start(tied("knotd").env("PATH", tool_path()).args(["--config", &self.config()]));
        process.wait_for("knotd to answer", || self.try_control(&["status"]).status.success().then_some(()));
        self.process = Some(process);
    }

    #[track_caller]
    fn control(&self, words: &[&str]) -> Output {
        let output = self.try_control(words);
        assert!(output.status.success(), "knotc {words:?}: {output:?}");
        output
    }

    fn try_control(&self, words: &[&str]) -> Output {
        Command::new("knotc")
            .env("PATH", tool_path())
            .args(["--config", &self.config(), "--force", "--blocking"])
            .args(words)
            .output()
            .unwrap()
    }

    fn config(&self) -> String {
        self.directory.path().join("knot.conf").display().to_string()
    }
}
