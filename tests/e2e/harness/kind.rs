//! The two kinds of local node. They follow the same rules, so a test of a local node runs for both.

use std::{process::Output, thread};

use serde_json::Value;
use test_support::free_port;

use crate::harness::host::Host;

/// Where a config describes the node under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// In `[node]`.
    Node,
    /// In `[services.NAME]`, with this name. The daemon adds a stand-in as its own node.
    Service(&'static str),
}

impl Kind {
    /// Runs a test for both kinds in parallel. A failure shows the kind in its thread's name.
    pub(crate) fn each(service: &'static str, test: impl Fn(Self) + Sync) {
        let current = thread::current();
        thread::scope(|scope| {
            for kind in [Self::Node, Self::Service(service)] {
                let name = format!("{} [{}]", current.name().unwrap_or_default(), kind.table());
                let test = &test;
                thread::Builder::new().name(name).spawn_scoped(scope, move || test(kind)).unwrap();
            }
        });
    }

    /// Returns the key of the node's table.
    pub(crate) fn table(self) -> String {
        match self {
            Self::Node => "node".to_owned(),
            Self::Service(name) => format!("services.{name}"),
        }
    }

    /// Adapts the config of a daemon on loopback, which has the header `[node]`, to this kind.
    pub(crate) fn config(self, config: &str) -> String {
        if self == Self::Node {
            return config.to_owned();
        }

        assert!(config.contains("[node]"), "{config}");
        self.peer_config(&config.replace("[node", &format!("[{}", self.table())))
    }

    /// Adapts the config of another daemon on loopback, which only learns of a service through the failure detector.
    pub(crate) fn peer_config(self, config: &str) -> String {
        if self == Self::Node {
            return config.to_owned();
        }

        // The timeout is long enough for a busy machine.
        let port = free_port();
        format!(
            "failure_detector = {{ secret = 'the secret of both kinds', timeout = '10s', bind = '127.0.0.1', \
             port = {port}, advertise = '127.0.0.1:{port}' }}\n{config}"
        )
    }

    /// Runs a command on the node under test.
    pub(crate) fn cli(self, host: &Host, command: &str) -> Output {
        match self {
            Self::Node => host.cli(command),
            Self::Service(name) => host.cli(&format!("{command} --instance {name}")),
        }
    }

    /// Makes a path of the API refer to the node under test.
    pub(crate) fn path(self, path: &str) -> String {
        match self {
            Self::Node => path.to_owned(),
            Self::Service(name) => format!("{path}?instance={name}"),
        }
    }

    /// Returns a member's attributes, without those that only a service gets by default.
    pub(crate) fn attributes(self, member: &Value) -> Value {
        let mut attributes = member["attributes"].clone();
        if let (Self::Service(_), Some(map)) = (self, attributes.as_object_mut()) {
            map.remove("daemon_node");
            map.remove("service");
        }
        attributes
    }

    /// Whether a member is a stand-in that's only there because of this kind.
    pub(crate) fn is_stand_in(self, node: &str) -> bool {
        self != Self::Node && node.starts_with("cluster-host@")
    }

    /// Like [`Host::wait_up`], but ignores stand-ins.
    #[track_caller]
    pub(crate) fn wait_up<T: AsRef<str>>(self, host: &Host, nodes: &[T]) {
        let nodes: Vec<&str> = nodes.iter().map(AsRef::as_ref).collect();
        host.wait(&format!("up: {nodes:?}"), |view| {
            let count = view.members.keys().filter(|node| !self.is_stand_in(node)).count();
            count == nodes.len() && nodes.iter().all(|node| view.state(node) == Some("up"))
        });
    }
}
