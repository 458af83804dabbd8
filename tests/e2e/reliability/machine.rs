//! Faults on the machine of one daemon. Its nodes are in a file, and change during each fault.

use std::{
    fs::{self, File},
    io::{self, BufRead as _},
    path::Path,
    time::Duration,
};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, prlimit};
use serde_json::{Value, json};
use test_support::{now, write_file};

use super::{check_losses, kill, start, sustain, wait_health_event, within};
use crate::harness::{
    feed::View,
    host::{BASIC, Host, Plugins, children},
    lab::{run, tool},
};

const DISK: &str = "/run/disk";
const SOURCE: &str = "/run/nodes";
const NODES: usize = 200;
const FAILING: &str = "cluster_state_health{health=\"failing\"}";
const SAVED: &str = "cluster_state_health{health=\"saved\"}";
/// Time between two attempts to write to a failing disk.
const DISK_RETRY_S: u64 = 5;
const RETAINED_EVENTS_MAX: u64 = 1_024;

/// A daemon with its state on its own disk.
struct Machine {
    host: Host,
    /// Attribute of all nodes in the file. It grows with each change.
    version: u32,
    _plugins: Plugins,
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn state_is_saved_again_after_a_full_disk() {
    run(0, |_| {
        let machine = Machine::start("");
        let filler = Path::new(DISK).join("filler");
        let error = io::copy(&mut io::repeat(1), &mut File::create(&filler).unwrap()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        check_disk(machine, || fs::remove_file(filler).unwrap());
    });
}

/// Linux does not remount a disk whose files are open for writing. So a read-only mount covers the disk, and
/// the first error occurs when the daemon replaces its journal.
#[test]
#[ignore = "make lab SUITE=faults"]
fn state_is_saved_again_after_a_read_only_disk() {
    run(0, |_| {
        let machine = Machine::start("");
        tool("mount", &["--bind", "-o", "ro", DISK, DISK], "");
        let repair = || drop(tool("umount", &["--lazy", DISK], ""));
        check_disk(machine, repair);
    });
}

/// Checks that changes reach clients while the disk fails, and that they survive a crash after its repair.
fn check_disk(mut machine: Machine, repair: impl FnOnce()) {
    machine.change_until(FAILING, 1);
    sustain(now(), 2 * DISK_RETRY_S + 1);
    machine.change();
    machine.wait_current();
    assert_eq!(machine.metric(FAILING), 1);
    repair();
    within(DISK_RETRY_S, || {
        machine.host.wait_for("the state to be saved", || (machine.metric(SAVED) == 1).then_some(()));
    });
    check_losses(&machine.host, 0);
    machine.change();
    machine.wait_current();
    // This command waits for the disk.
    assert!(machine.host.cli("attributes disk=repaired").status.success());
    let before = kill(&machine.host);
    assert_eq!(before.count("resync"), 0);
    fs::remove_file(SOURCE).unwrap();
    machine.host.restart_with_state();
    machine.wait_current();
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn exhausted_descriptors_remove_no_member() {
    run(0, |_| {
        let mut machine = Machine::start("");
        let daemon = Some(pid(machine.host.pid()));
        let exhausted = Rlimit { current: Some(3), ..getrlimit(Resource::Nofile) };
        let normal = prlimit(daemon, Resource::Nofile, exhausted).unwrap();
        let began = now();
        machine.change();
        within(1, || wait_health_event(&machine.host, "degraded", "Too many open files"));
        machine.host.client().timeout(Duration::from_secs(1)).get("/healthz").unwrap_err();
        sustain(began, 15);
        prlimit(daemon, Resource::Nofile, normal).unwrap();
        // The default of `interval`.
        within(30, || machine.wait_recovery());
        check_losses(&machine.host, 0);
        assert_eq!(machine.host.log().matches("cannot accept connections").count(), 1);
    });
}

/// With the default options, a strategy is restarted indefinitely. So there are more kills than
/// `max_restarts`.
#[test]
#[ignore = "make lab SUITE=faults"]
fn a_killed_plugin_process_is_always_restarted() {
    run(0, |_| {
        let mut machine = Machine::start("opts = { isolation = \"process\" }");
        for restart_delay_s in [2, 4, 8, 16] {
            let processes = children(&machine.host);
            assert_eq!(processes.len(), 1, "{processes:?}");
            kill_process(pid(processes[0]), Signal::KILL).unwrap();
            within(0, || wait_health_event(&machine.host, "degraded", "SIGKILL"));
            machine.change();
            within(restart_delay_s, || machine.wait_recovery());
        }
        check_losses(&machine.host, 0);
    });
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_client_whose_cursor_is_overrun_receives_one_resync() {
    run(0, |_| {
        let mut machine = Machine::start("");
        let mut lines = machine.host.client().stream("/v1/events?since=0").unwrap().lines();
        let lag = "cluster_subscriber_lag_events";
        machine.change_until(lag, 1_000);
        machine.change_until(lag, RETAINED_EVENTS_MAX + 1_000);
        let fast = machine.host.view();
        let mut slow = View::default();
        within(5, || {
            while slow.revision < fast.revision {
                if let Some(data) = lines.next().unwrap().unwrap().strip_prefix("data: ") {
                    slow.try_apply(data).unwrap();
                }
            }
        });
        assert_eq!((slow.count("resync"), fast.count("resync")), (1, 0));
        assert_eq!(slow.members, fast.members);
        check_losses(&machine.host, 0);
    });
}

impl Machine {
    /// Starts the daemon. `line` is an additional line of its topology.
    fn start(line: &str) -> Self {
        fs::create_dir(DISK).unwrap();
        tool("mount", &["-t", "tmpfs", "-o", "size=32m,mode=700", "tmpfs", DISK], "");
        write_nodes(0);
        let plugins = Plugins::with(&[BASIC]);
        let lines = format!(
            "strategy = \"file\"\nconfig = {{ path = {SOURCE:?} }}\n{line}\n[state]\ndirectory = {DISK:?}"
        );
        let machine = Self { host: start(&plugins, &lines), version: 0, _plugins: plugins };
        machine.wait_recovery();
        machine
    }

    /// Changes all nodes repeatedly, until a metric reaches a value. Returns the time that this took.
    fn change_until(&mut self, metric: &str, value: u64) {
        while self.metric(metric) < value {
            assert!(self.version < 200, "{metric} does not reach {value}");
            self.change();
            self.wait_current();
        }
    }

    fn change(&mut self) {
        self.version += 1;
        write_nodes(self.version);
    }

    fn wait_recovery(&self) {
        self.wait_current();
        self.host.wait_health("t", "running", &[]);
    }

    /// Waits until the client has received the last change of all nodes.
    #[track_caller]
    fn wait_current(&self) {
        let version = self.version.to_string();
        self.host.wait(&format!("version {version} of all nodes"), |view| {
            let mut others = view.members.values().rev().filter(|member| member["self"] == false);
            view.members.len() == NODES + 1
                && others.all(|member| member["state"] == "up" && member["attributes"]["version"] == *version)
        });
    }

    fn metric(&self, name: &str) -> u64 {
        let metrics = self.host.client().get("/metrics").unwrap().into_body();
        metrics.lines().find_map(|line| line.strip_prefix(name)).expect(name).trim().parse().unwrap()
    }
}

fn write_nodes(version: u32) {
    let attributes = json!({ "version": version.to_string() });
    let node = |number| json!({ "name": format!("app@10.77.1.{number}"), "attributes": attributes });
    write_file(Path::new(SOURCE), &(1..=NODES).map(node).collect::<Value>().to_string());
}

fn pid(id: u32) -> Pid {
    Pid::from_raw(id.try_into().unwrap()).unwrap()
}
