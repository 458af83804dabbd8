//! What a controller starts from, and what its node keeps from before a restart.

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::Arc,
    task::Waker,
    time::{Instant, SystemTime},
};

use cluster_core::{LocalKey, Member, MemberState, NodeUpdate, Snapshot};
use tracing::warn;

use super::{
    finder::Finders,
    holders::Holder,
    local_node::{LocalNodeTracker, incarnation_at},
    local_nodes::LocalNodes,
    output::Peers,
};
use crate::{
    desired::{DesiredNode, DesiredState, Sources},
    holds::Holds,
    net::Interfaces,
};

/// Everything that a controller starts from.
#[derive(Debug)]
pub struct Start {
    /// A state that has been validated.
    pub desired: DesiredState,
    /// The members that the event log ends with.
    pub saved: Snapshot,
    /// What else an earlier controller has left behind, if there was one.
    pub earlier: Option<Earlier>,
    /// The local node's circumstances.
    pub node: NodeStart,
    /// The failure detector's port, if the state has a detector.
    pub port: Option<OpenPort>,
    /// This machine's addresses.
    pub interfaces: Interfaces,
    /// The seed of all random decisions.
    pub seed: u64,
    /// Plugins wake this from their own threads when [`Input::Plugins`](super::Input::Plugins) is due.
    pub waker: Waker,
}

/// What an earlier controller has left behind, besides its members.
#[derive(Debug)]
pub struct Earlier {
    /// The sources that those members came from.
    pub sources: Sources,
    /// The nodes that have run on this machine, the latest first. They needn't be among those members.
    pub nodes: Vec<SavedNode>,
    /// Its recent peers, or `None` if peers aren't saved.
    pub peers: Option<Peers>,
}

/// A local node as a daemon has saved it. A node with the same name continues from there.
#[derive(Debug, Clone)]
pub struct SavedNode {
    /// Its member.
    pub member: Arc<Member>,
    /// Whether the machine has been up ever since. A reboot ends a node's incarnation and its drain, but not its hold.
    pub is_same_boot: bool,
}

/// The local node's circumstances at the start. [`EngineBuilder`](crate::EngineBuilder) explains them.
#[derive(Debug)]
pub struct NodeStart {
    /// The incarnation of a node that is already running.
    pub incarnation: Option<u64>,
    /// Changes that were made before a restart.
    pub update: NodeUpdate,
    /// The machine's holds.
    pub holds: Holds,
    /// Whether the application is independent of this process.
    pub is_sidecar: bool,
    /// Whether the application says that it's ready.
    pub is_ready: bool,
}

/// Where the failure detector listens, and with which secrets.
pub struct OpenPort {
    /// The address that its sockets are bound to.
    pub address: SocketAddr,
    /// The secrets' values.
    pub secrets: Vec<String>,
}

impl Start {
    /// Returns the finders with their last lists, and adds those services to the state. After a reboot, their ports may belong
    /// to anything, so the lists are empty.
    pub(super) fn restore_found(&mut self, now: Instant) -> Finders {
        let mut finders = Finders::default();
        finders.configure(&self.desired.finders, now);
        let saved = Vec::from_iter(self.saved_nodes().filter(|saved| saved.is_same_boot));
        for found in saved.into_iter().rev().filter_map(|saved| saved.member.evidence.found.as_deref()) {
            finders.restore(found);
        }
        finders.admit(&mut self.desired.locals, &BTreeMap::new());
        finders
    }

    /// Returns the local nodes' initial state.
    pub(super) fn locals(&self, now: SystemTime) -> LocalNodes {
        let mut locals = LocalNodes::new(self.tracker(&LocalKey::ANCHOR, now));
        for key in self.desired.locals.keys().filter(|key| !key.is_anchor()) {
            locals.insert(key.clone(), self.tracker(key, now));
        }

        let anchor = locals.anchor_mut();
        anchor.set_ready(self.node.is_ready);
        if self.node.update != NodeUpdate::default()
            && let Err(error) = anchor.update(self.node.update.clone())
        {
            warn!(err = %error, "earlier changes of the local node are ignored");
        }
        locals
    }

    /// Returns a node's initial state, which continues that of its saved member.
    fn tracker(&self, key: &LocalKey, now: SystemTime) -> LocalNodeTracker {
        let node = self.desired.locals.get(key);
        let continued = self.continued(key);
        let incarnation = self.known_incarnation(key, continued).unwrap_or_else(|| incarnation_at(now));

        let mut tracker = LocalNodeTracker::new(self.desired.described(key).with_incarnation(incarnation));
        if self.node.is_sidecar {
            tracker.set_sidecar();
            if let Some(saved) = continued {
                tracker.restore(saved);
            }
        }
        if node.is_some_and(DesiredNode::is_checked) {
            tracker.await_check(continued.filter(|member| was_running(member)));
        }
        if node.is_none() && self.desired.attaches() {
            tracker.previous = self.saved.local().map(|member| member.own_description());
        }
        tracker
    }

    /// Returns a node's member from before the restart, unless the machine has rebooted since.
    fn continued(&self, key: &LocalKey) -> Option<&Member> {
        // A machine that was cloned or has a new address counts as a different node.
        let saved = self.saved_nodes().find(|saved| match self.desired.locals.get(key) {
            Some(node) => saved.member.name == node.name,
            None => saved.member.is_self,
        })?;
        saved.is_same_boot.then_some(&saved.member)
    }

    /// An application that has outlived its sidecar keeps its incarnation, so that other nodes don't report a restart.
    fn known_incarnation(&self, key: &LocalKey, continued: Option<&Member>) -> Option<u64> {
        if key.is_anchor() && self.node.incarnation.is_some() {
            return self.node.incarnation;
        }
        let saved = continued.filter(|_| self.node.is_sidecar)?;
        // A connector will report the incarnation, and the node has restarted only if that differs.
        if key.is_anchor() && self.desired.attaches() {
            return saved.incarnation;
        }

        // A node without a check has stayed if another one has.
        let has_stayed =
            self.desired.attaches() || self.desired.locals.values().any(DesiredNode::outlives_daemon);
        if has_stayed && was_running(saved) { saved.incarnation } else { None }
    }

    /// Returns the saved nodes that were held.
    pub(super) fn holders(&self) -> Vec<Holder> {
        self.saved_nodes().filter_map(|saved| Holder::saved(&saved.member)).collect()
    }

    fn saved_nodes(&self) -> impl Iterator<Item = &SavedNode> {
        self.earlier.iter().flat_map(|earlier| &earlier.nodes)
    }
}

impl SavedNode {
    /// Returns the local nodes among some saved members.
    pub fn all(saved: &Snapshot, is_same_boot: bool) -> Vec<Self> {
        saved.locals().map(|member| Self { member: Arc::clone(member), is_same_boot }).collect()
    }
}

fn was_running(saved: &Member) -> bool {
    matches!(saved.state, MemberState::Up | MemberState::Leaving)
}

impl Default for NodeStart {
    /// Returns a new node that is ready, and ends with this process.
    fn default() -> Self {
        Self {
            incarnation: None,
            update: NodeUpdate::default(),
            holds: Holds::new(),
            is_sidecar: false,
            is_ready: true,
        }
    }
}

impl fmt::Debug for OpenPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenPort").field("address", &self.address).finish_non_exhaustive()
    }
}
