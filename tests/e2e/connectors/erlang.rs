//! Erlang nodes, each with a daemon: the connector `erlang`, and the strategies that query epmd. The nodes
//! run unchanged OTP, and report their own view of the cluster.
//!
//! Each test has its own epmd, so nodes of different tests can have the same name.

mod doctor;
mod examples;
mod faults;
mod leaving;
mod pauses;
mod refusals;
mod rolling;
mod sidecar;
mod tls;

use std::{fs, os::unix::fs::PermissionsExt as _, path::PathBuf};

use tempfile::TempDir;
use test_support::free_port;

use crate::harness::{
    beam::Beam,
    epmd::Epmd,
    host::{EPMD, GOSSIP, Host, Launch, Plugins, private_directory},
    tools::need,
};

const A: &str = "a@127.0.0.1";
const B: &str = "b@127.0.0.1";
const C: &str = "c@127.0.0.1";
const ALL: [&str; 3] = [A, B, C];
/// The cookie of all nodes and daemons that should connect.
const COOKIE: &str = "chocolate";
/// Arguments of a node that stays connected to the other nodes when one connection is lost. By default, OTP
/// disconnects them too.
const LENIENT: &[&str] = &["-kernel", "prevent_overlapping_partitions", "false"];

/// Shared resources of a test: epmd, plugins, a gossip port, and a directory for cookie files.
struct Site {
    epmd: Epmd,
    plugins: Plugins,
    gossip_port: u16,
    secrets: TempDir,
}

/// A node and its daemon.
struct Pair {
    beam: Beam,
    host: Host,
}

impl Site {
    fn new() -> Self {
        let secrets = private_directory();
        let site = Self {
            epmd: Epmd::start(),
            plugins: Plugins::with(&[EPMD, GOSSIP]),
            gossip_port: free_port(),
            secrets,
        };
        site.write_cookie("cookie", COOKIE);
        site
    }

    /// Writes a cookie to a file that only its owner can read.
    fn write_cookie(&self, name: &str, cookie: &str) -> PathBuf {
        let file = self.secrets.path().join(name);
        fs::write(&file, format!("{cookie}\n")).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        file
    }

    /// Returns the option of the connector with the path of the cookie file.
    fn cookie_option(&self) -> String {
        format!("cookie_file = \"{}\"", self.secrets.path().join("cookie").display())
    }

    /// Starts a node with these additional arguments.
    fn beam(&self, node: &str, arguments: &[&str]) -> Beam {
        let all = [&["-name", node, "-setcookie", COOKIE], arguments].concat();
        Beam::start(&all, self.epmd.port())
    }

    /// Starts the daemon of a node. `strategy` are lines of its topology `t`, and `erlang` are options of the
    /// connector in addition to the cookie.
    fn host(&self, node: &str, strategy: &str, erlang: &str) -> Host {
        let cookie = self.cookie_option();
        let erlang = if erlang.is_empty() { cookie } else { format!("{cookie}, {erlang}") };
        self.host_with(node, strategy, &erlang)
    }

    /// Like [`Site::host`], but `erlang` are all options of the connector.
    fn host_with(&self, node: &str, strategy: &str, erlang: &str) -> Host {
        let config = format!(
            "[node]\nname = \"{node}\"\n[topologies.t]\n{strategy}\nconnect = {{ erlang = {{ {erlang} }} }}\n\
             opts = {{ retry = {{ first = \"100ms\", cap = \"1s\" }} }}\n"
        );
        self.launch(config)
    }

    fn launch(&self, config: String) -> Host {
        self.launch_with(config, &[])
    }

    /// Starts a daemon with this configuration, and with these variables in addition to the port of epmd.
    fn launch_with(&self, config: String, variables: &[(&str, &str)]) -> Host {
        let port = self.epmd.port().to_string();
        let all = [&[("ERL_EPMD_PORT", port.as_str())], variables].concat();
        Host::start(Launch {
            config,
            plugins: self.plugins.path().to_owned(),
            env: all.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            ..Launch::default()
        })
    }

    /// Starts a node and its daemon.
    fn pair(&self, node: &str, arguments: &[&str], strategy: &str, erlang: &str) -> Pair {
        Pair { beam: self.beam(node, arguments), host: self.host(node, strategy, erlang) }
    }

    /// Starts three nodes with their daemons, and waits until they are connected.
    fn trio(&self, arguments: &[&str], strategy: &str, erlang: &str) -> [Pair; 3] {
        let trio = ALL.map(|node| self.pair(node, arguments, strategy, erlang));
        wait_formed(&trio);
        trio
    }

    /// Returns the lines of a topology that uses `gossip`.
    fn by_gossip(&self) -> String {
        let port = self.gossip_port;
        format!(
            "strategy = \"gossip\"\nconfig = {{ port = {port}, multicast_if = \"127.0.0.1\", heartbeat_interval = \"500ms\" }}"
        )
    }
}

/// Returns the lines of a topology that uses `epmd` with a list of nodes.
fn by_epmd(nodes: &[&str]) -> String {
    format!("strategy = \"epmd\"\nconfig = {{ hosts = {nodes:?} }}")
}

/// Waits until the nodes are connected to each other, and each daemon reports exactly these nodes as up.
#[track_caller]
fn wait_formed<'a>(pairs: impl IntoIterator<Item = &'a Pair>) {
    let pairs: Vec<&Pair> = pairs.into_iter().collect();
    let nodes: Vec<&str> = pairs.iter().map(|pair| pair.beam.node()).collect();
    for pair in &pairs {
        pair.host.wait_up(&nodes);
    }
    wait_connected(pairs.iter().map(|pair| &pair.beam));
}

/// Waits until each node is connected to exactly the other nodes.
#[track_caller]
fn wait_connected<'a>(beams: impl IntoIterator<Item = &'a Beam>) {
    let beams: Vec<&Beam> = beams.into_iter().collect();
    for beam in &beams {
        let others = beams.iter().map(|other| other.node()).filter(|node| *node != beam.node());
        beam.wait_nodes(others);
    }
}

/// Checks that none of these nodes has lost a connection to a visible node.
#[track_caller]
fn check_no_nodedown<'a>(beams: impl IntoIterator<Item = &'a Beam>) {
    let beams: Vec<&Beam> = beams.into_iter().collect();
    if beams.iter().any(|beam| !beam.nodedowns().is_empty()) {
        let losses = beams
            .iter()
            .map(|beam| format!("{} has lost {:?}\n{}\n", beam.node(), beam.nodedowns(), beam.log()));
        panic!("{}", losses.collect::<String>());
    }
}

/// Returns the reasons of all events of a type about a node.
fn reasons(host: &Host, kind: &str, node: &str) -> Vec<String> {
    let view = host.view();
    view.events_of(kind, node).map(|event| event["reason"].as_str().unwrap_or_default().to_owned()).collect()
}

/// Waits until a connection to a node fails for a reason that contains all these parts.
#[track_caller]
fn wait_refused(host: &Host, node: &str, parts: &[&str]) {
    host.wait(&format!("a failed connection to {node} with {parts:?}"), |view| {
        view.events_of("connect_failed", node).any(|event| has_all(event, parts))
    });
}

/// Waits until the topology is degraded for a reason that contains all these parts.
#[track_caller]
fn wait_degraded(host: &Host, parts: &[&str]) {
    host.wait(&format!("a degraded topology with {parts:?}"), |view| {
        let mut changes = view.events.iter().filter(|event| event["type"] == "topology_changed");
        changes.any(|event| has_all(event, parts))
    });
    host.wait_for("the topology to be degraded", || {
        (host.topology("t")["health"] == "degraded").then_some(())
    });
}

/// Whether the reason and the help of an event contain all these parts.
fn has_all(event: &serde_json::Value, parts: &[&str]) -> bool {
    let text = ["reason", "help"].map(|key| event[key].as_str().unwrap_or_default()).join("; ");
    parts.iter().all(|part| text.contains(part))
}
