//! Three nodes built for Windows run under Wine, in one cluster with a Linux daemon.
//!
//! `make lab SUITE=platforms` builds `tests/portable` for Windows, and prepares Wine's prefix.
//!
//! Under Wine, a frozen node can rarely go unreported, for an unknown reason. So every node logs at debug level, and a
//! failure keeps those logs.

use std::{env, fs, process::Command};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::{Process, tied};

use crate::harness::{
    host::{Host, Launch},
    lab::{self, Lab},
    recipe::SECRET,
};

/// Wine's server owns the sockets of all its programs, so they share one machine.
const WINDOWS: usize = 1;
const LINUX: usize = 2;

#[test]
#[ignore = "make lab SUITE=platforms"]
fn windows_nodes_find_a_linux_daemon_by_gossip() {
    lab::run(2, |lab| {
        let daemon = start_daemon(lab, "[topologies.default]\nstrategy = 'authenticated_gossip'");
        pause_kill_and_leave(lab, &daemon, &json!({ "strategy": "authenticated_gossip" }));
    });
}

/// The nodes aren't told a name server, so they have to ask Windows. Wine takes its answer from `resolv.conf`.
#[test]
#[ignore = "make lab SUITE=platforms"]
fn windows_nodes_find_a_linux_daemon_by_dns() {
    lab::run(2, |lab| {
        let server = lab.address(LINUX);
        fs::write("/run/resolv.conf", format!("nameserver {server}\n")).unwrap();
        lab::tool("mount", &["--bind", "/run/resolv.conf", "/etc/resolv.conf"], "");

        let daemon = start_daemon(lab, &format!("seeds = ['{server}']\ndns.listen = '{server}:53'"));
        let config = json!({ "query": "web.service.cluster.internal", "node_basename": "any" });
        pause_kill_and_leave(lab, &daemon, &json!({ "strategy": "dns", "config": config }));
    });
}

fn pause_kill_and_leave(lab: &Lab, daemon: &Host, topology: &Value) {
    let _wine = Wine::start(lab);
    let [a, b, c] = ["a", "b", "c"].map(|name| WindowsNode::start(lab, name, topology));
    let web = format!("web@{}", lab.address(LINUX));

    let everyone = [&a.name, &b.name, &c.name, &web];
    daemon.wait_up(&everyone);
    for node in [&a, &b, &c] {
        for member in everyone {
            node.wait_state(member, "up");
        }
    }
    // Only a member that has answered can be found dead.
    for member in [&a.name, &b.name, &c.name] {
        daemon.wait_for("an answer", || {
            let member = daemon.try_get(&format!("/v1/members/{member}")).ok()?;
            (member["failure_detector"] == "alive").then_some(())
        });
    }

    b.process.signal(Signal::STOP);
    wait_down(daemon, &b.name, "frozen");
    a.wait_state(&b.name, "down frozen");
    c.wait_state(&b.name, "down frozen");
    b.process.signal(Signal::CONT);
    daemon.wait_up(&everyone);
    a.wait_state(&b.name, "up");
    c.wait_state(&b.name, "up");

    c.process.kill();
    wait_down(daemon, &c.name, "stopped");
    a.wait_state(&c.name, "down stopped");
    b.wait_state(&c.name, "down stopped");

    drop(b.process.stdin());
    daemon.wait("the leave", |view| view.events_of("node_left", &b.name).count() == 1);
    a.wait_state(&b.name, "removed");
    assert!(b.process.wait().success());

    // All this time, neither of the two healthy nodes has lost the other.
    assert_eq!(daemon.view().events_of("node_down", &a.name).count(), 0);
    assert!(!a.process.log().contains(&format!("{web} down")), "{}", a.process.log());

    daemon.kill();
    a.wait_state(&web, "down stopped");
}

fn start_daemon(lab: &Lab, discovery: &str) -> Host {
    let config = format!(
        "cluster = 'portable'\nsecret = '{SECRET}'\nnode = {{ service = 'web', port = 80 }}\n{discovery}"
    );
    Host::start(Launch {
        config,
        plugins: lab.plugins().into(),
        starter: lab.starter(LINUX),
        env: vec![("CLUSTER_HOST_LOG".to_owned(), "debug".to_owned())],
        ..Launch::default()
    })
}

#[track_caller]
fn wait_down(daemon: &Host, node: &str, reason: &str) {
    daemon
        .wait(reason, |view| view.state(node) == Some("down") && view.members[node]["reason_code"] == reason);
}

fn on_windows_machine(lab: &Lab) -> Command {
    let mut command = tied("env");
    command.args(lab.starter(WINDOWS));
    command
}

/// Wine's server and services. They have to end with the test, because the next one has another network.
struct Wine;

impl Wine {
    fn start(lab: &Lab) -> Self {
        assert!(on_windows_machine(lab).args(["wineserver", "--persistent"]).status().unwrap().success());
        Self
    }
}

impl Drop for Wine {
    fn drop(&mut self) {
        for option in ["--kill", "--wait"] {
            drop(Command::new("wineserver").arg(option).status());
        }
    }
}

struct WindowsNode {
    name: String,
    process: Process,
}

impl WindowsNode {
    fn start(lab: &Lab, name: &str, topology: &Value) -> Self {
        let program =
            env::var("WINDOWS_NODE").expect("WINDOWS_NODE isn't set; run `make lab SUITE=platforms`");
        let mut command = on_windows_machine(lab);
        command.args(["wine", &program, name, &topology.to_string()]).env("CLUSTER_SECRET", SECRET);

        let process = Process::start(&mut command);
        process.wait_line("listening on");
        Self { name: format!("{name}@{}", lab.address(WINDOWS)), process }
    }

    /// Waits until the node's last word about a member is this state, with its reason.
    #[track_caller]
    fn wait_state(&self, member: &str, expected: &str) {
        self.process.wait_for(&format!("{} to see {member} {expected}", self.name), || {
            let log = self.process.log();
            let last = log.lines().rev().find_map(|line| line.strip_prefix(member))?;
            (last.trim() == expected).then_some(())
        });
    }
}
