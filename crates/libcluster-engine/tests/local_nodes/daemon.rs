//! A controller with a clock, a store for its holds, and saved state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    task::Waker,
    time::Duration,
};

use cluster_core::{HoldName, LocalKey, LocalKind, Member, NodeUpdate, Now, Snapshot};
use cluster_detector::Description;
use cluster_types::Secret;
use futures_util::future::BoxFuture;
use libcluster_engine::{
    Application, CheckEvent, CheckFailure, DesiredNode, DesiredState, DetectorOptions, HealthCheck, Holds,
    Identity, RoleCheck, RoleReport, SavedNode, StartError, Stop, clock,
    controller::{Command, Controller, Earlier, Input, NodeStart, OpenPort, Output, Start},
    limits::{PORT_DEFAULT, TIMEOUT_DEFAULT},
    net::Interfaces,
};
use tokio::sync::{mpsc, oneshot, watch};

const SECRET: &str = "the secret of the tests";

pub(crate) type Nodes = BTreeMap<LocalKey, DesiredNode>;

pub(crate) struct Daemon {
    controller: Controller,
    now: Now,
    snapshot: Snapshot,
    /// The stored holds.
    pub(crate) holds: Holds,
    /// Each change to them, as `save NAME`, `cancel NAME` or `retire NAME`.
    pub(crate) hold_changes: Vec<String>,
    /// What the running checks know about their applications.
    pub(crate) checks: BTreeMap<LocalKey, Application>,
    /// The nodes that fail their last check.
    pub(crate) failing: BTreeSet<LocalKey>,
}

/// A check whose results the test supplies.
#[derive(Debug)]
pub(crate) struct Check;

/// Runs a test for each kind of node. It gets the node's key.
#[expect(clippy::print_stdout, reason = "a failing test has to show its kind")]
pub(crate) fn for_both_kinds(test: impl Fn(&LocalKey)) {
    for key in [LocalKey::ANCHOR, LocalKey::service("app")] {
        println!("as the {key}");
        test(&key);
    }
}

/// Returns an instance of `web` without a check.
pub(crate) fn unchecked(name: &str, address: &str) -> DesiredNode {
    DesiredNode {
        addresses: vec![address.to_owned()],
        attributes: [("service".to_owned(), "web".to_owned())].into(),
        ..DesiredNode::new(format!("{name}@h").parse().unwrap())
    }
}

pub(crate) fn checked(name: &str, address: &str) -> DesiredNode {
    DesiredNode { check: Some(Arc::new(Check)), ..unchecked(name, address) }
}

/// Returns a machine's nodes, with a stand-in if it needs one.
pub(crate) fn nodes<const N: usize>(nodes: [(&LocalKey, DesiredNode); N]) -> Nodes {
    let mut nodes = Nodes::from_iter(nodes.map(|(key, node)| (key.clone(), node)));
    let stand_in =
        DesiredNode { kind: LocalKind::StandIn, ..DesiredNode::new("cluster-host@h".parse().unwrap()) };
    nodes.entry(LocalKey::ANCHOR).or_insert(stand_in);
    nodes
}

impl Daemon {
    /// Starts a daemon for the first time, and lets all checks pass.
    pub(crate) fn start(nodes: Nodes) -> Self {
        Self::start_with_holds(nodes, Holds::new())
    }

    pub(crate) fn start_with_holds(nodes: Nodes, holds: Holds) -> Self {
        let mut daemon = Self::new(nodes, Snapshot::default(), holds, true, clock::now());
        for key in Vec::from_iter(daemon.checks.keys().cloned()) {
            daemon.report(&key, true);
        }
        daemon
    }

    /// Stops the daemon, and starts another with these nodes. Its checks have no result yet.
    pub(crate) fn restart(&mut self, nodes: Nodes) {
        self.stop(Stop::Automatic);
        *self = Self::new(nodes, self.snapshot.clone(), self.holds.clone(), true, self.now);
    }

    pub(crate) fn reboot(&mut self, nodes: Nodes) {
        self.stop(Stop::Leave);
        *self = Self::new(nodes, self.snapshot.clone(), self.holds.clone(), false, self.now);
    }

    pub(crate) fn reload(&mut self, nodes: Nodes) {
        self.try_reload(nodes).unwrap();
    }

    pub(crate) fn try_reload(&mut self, nodes: Nodes) -> Result<(), StartError> {
        let (answer, mut response) = oneshot::channel();
        self.handle(Input::Command(Command::Apply(Box::new(desired(nodes)), answer)));
        response.try_recv().unwrap()
    }

    pub(crate) fn stop(&mut self, how: Stop) {
        self.handle(Input::Stop(how));
        // Each copy of the goodbye has its own deadline.
        for _ in 0..20 {
            self.wait(Duration::from_millis(50));
        }
    }

    pub(crate) fn update(&mut self, key: &LocalKey, update: NodeUpdate) {
        let (answer, mut response) = oneshot::channel();
        self.handle(Input::Command(Command::UpdateNode { key: key.clone(), update, sockets: None, answer }));
        response.try_recv().unwrap().unwrap();
    }

    /// Has a node's check pass or fail.
    pub(crate) fn report(&mut self, key: &LocalKey, has_passed: bool) {
        let failure = CheckFailure { reason: "it fails".into(), announced: "it fails".to_owned() };
        if has_passed {
            let ends = self.checks[key].draining;
            self.handle(Input::Check(key.clone(), CheckEvent::Started { ends }));
        }
        self.handle(Input::Check(
            key.clone(),
            CheckEvent::Result(if has_passed { Ok(()) } else { Err(failure) }),
        ));
    }

    pub(crate) fn wait(&mut self, time: Duration) {
        self.now = Now { instant: self.now.instant + time, wall: self.now.wall + time };
        self.handle(Input::Timeout);
    }

    pub(crate) fn handle(&mut self, input: Input<'_>) {
        self.controller.handle(input, self.now);
        while let Some(output) = self.controller.poll_output(self.now) {
            self.execute(output);
        }
    }

    pub(crate) fn member(&self, name: &str) -> &Member {
        self.snapshot.members.get(format!("{name}@h").as_str()).unwrap()
    }

    pub(crate) fn state(&self, name: &str) -> &'static str {
        self.member(name).state.as_str()
    }

    /// Returns what the failure detector tells the other daemons about the anchor, once it answers them.
    pub(crate) fn announced(&self) -> Option<&Description> {
        Some(self.controller.protocol()?.detector()?.description())
    }

    fn new(nodes: Nodes, saved: Snapshot, holds: Holds, is_same_boot: bool, now: Now) -> Self {
        let start = Start {
            desired: desired(nodes),
            earlier: Some(Earlier {
                sources: [].into(),
                nodes: SavedNode::all(&saved, is_same_boot),
                peers: None,
            }),
            saved: saved.clone(),
            node: NodeStart { is_sidecar: true, holds: holds.clone(), ..NodeStart::default() },
            port: Some(OpenPort { address: ([10, 0, 0, 1], 7950).into(), secrets: vec![SECRET.to_owned()] }),
            interfaces: Interfaces::default(),
            seed: 1,
            waker: Waker::noop().clone(),
        };
        let mut daemon = Self {
            controller: Controller::new(start, now),
            now,
            snapshot: saved,
            holds,
            hold_changes: Vec::new(),
            checks: BTreeMap::new(),
            failing: BTreeSet::new(),
        };
        daemon.handle(Input::Timeout);
        daemon
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Publish(_, snapshot) => self.snapshot = snapshot,
            Output::RunCheck(key, _, application) | Output::UpdateCheck(key, application) => {
                self.checks.insert(key, application);
            }
            Output::StopCheck(key) => drop(self.checks.remove(&key)),
            Output::RunLastCheck(key, _) => {
                let has_passed = !self.failing.contains(&key);
                self.controller.handle(Input::LastCheck(key, has_passed), self.now);
            }
            Output::SaveHold(name, Some(reason)) => {
                self.hold_changes.push(format!("save {name}"));
                self.holds.insert(name, reason);
            }
            Output::SaveHold(name, None) => self.remove_hold("cancel", &name),
            Output::RetireHold(name) => self.remove_hold("retire", &name),
            _ => {}
        }
    }

    fn remove_hold(&mut self, how: &str, name: &HoldName) {
        self.hold_changes.push(format!("{how} {name}"));
        self.holds.remove(name);
    }
}

fn desired(locals: Nodes) -> DesiredState {
    DesiredState {
        cluster: "shop".to_owned(),
        locals,
        finders: [].into(),
        takes_erlang: false,
        detector: Some(DetectorOptions {
            secrets: vec![Secret::inline(SECRET)],
            timeout: TIMEOUT_DEFAULT,
            port: PORT_DEFAULT,
            bind: None,
            advertise: None,
            disconnect_after: None,
        }),
        topologies: BTreeMap::new(),
        connectors: Vec::new(),
    }
}

impl HealthCheck for Check {
    fn identity(&self) -> Identity {
        Identity::new(())
    }

    fn decides_health(&self) -> bool {
        true
    }

    fn run(&self, _: watch::Receiver<Application>, _: mpsc::Sender<CheckEvent>) -> BoxFuture<'static, ()> {
        panic!("the controller runs no check itself")
    }

    fn passes_last_check(&self) -> BoxFuture<'_, bool> {
        panic!("the controller runs no check itself")
    }

    fn listening_sockets(&self) -> Option<BTreeSet<u64>> {
        None
    }
}

impl RoleCheck for Check {
    fn identity(&self) -> Identity {
        Identity::new(())
    }

    fn run(&self, _: String, _: bool, _: mpsc::Sender<RoleReport>) -> BoxFuture<'static, ()> {
        panic!("the controller runs no check itself")
    }
}
