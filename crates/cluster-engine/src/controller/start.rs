//! What a controller starts from, and what its node keeps from before a restart.

use std::{collections::BTreeMap, fmt, net::SocketAddr, sync::Arc, task::Waker, time::SystemTime};

use cluster_core::{Member, MemberState, NodeUpdate, Snapshot};
use tracing::warn;

use super::{
    local_node::{LocalNodeTracker, incarnation_at},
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
    /// Whether the machine has been up ever since. A reboot ends the node's incarnation and its drain.
    pub is_same_boot: bool,
    /// Its recent peers, or `None` if peers aren't saved.
    pub peers: Option<Peers>,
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
    /// What services were while they had their own daemons, since the machine booted.
    pub former_nodes: Vec<Arc<Member>>,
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
    /// Returns the local node's initial state. An application that has outlived its sidecar keeps its incarnation, so
    /// that other nodes don't report a restart.
    pub(super) fn local_node(&self, now: SystemTime) -> LocalNodeTracker {
        let node = self.desired.node.as_ref();
        let is_checked = node.is_some_and(DesiredNode::is_checked);

        // A machine that was cloned or has a new address counts as a different node.
        let saved = self.saved.local().filter(|member| node.is_none_or(|node| node.name == member.name));
        let continued = if self.is_same_boot() { saved } else { None };
        let running = continued.filter(|it| was_running(it));
        let outlasting = if !self.node.is_sidecar {
            None
        } else if self.desired.attaches() {
            // The connector will report the incarnation, and the node has restarted only if that differs.
            continued
        } else if node.into_iter().chain(self.desired.services.values()).any(DesiredNode::outlives_daemon) {
            running
        } else {
            None
        };
        let known_incarnation = self.node.incarnation.or_else(|| outlasting?.incarnation);
        let incarnation = known_incarnation.unwrap_or_else(|| incarnation_at(now));

        let mut tracker = LocalNodeTracker::new(self.desired.local_node().with_incarnation(incarnation));
        tracker.set_ready(self.node.is_ready);
        if self.node.is_sidecar {
            tracker.set_sidecar();
            if let Some(saved) = continued {
                tracker.restore(saved);
            }
        }
        if is_checked {
            tracker.await_check(running.is_some());
        }
        if self.node.update != NodeUpdate::default()
            && let Err(error) = tracker.update(self.node.update.clone())
        {
            warn!(err = %error, "earlier changes of the local node are ignored");
        }
        tracker
    }

    /// Returns the services' initial state.
    pub(super) fn services(&self, now: SystemTime) -> BTreeMap<Arc<str>, LocalNodeTracker> {
        let mut services = BTreeMap::new();
        for (instance, node) in &self.desired.services {
            let saved = match self.saved.members.get(&node.name).filter(|member| member.is_local()) {
                Some(own) => self.is_same_boot().then_some(own),
                None => self.node.former_nodes.iter().find(|member| member.name == node.name),
            };
            let mut tracker = new_service(node, saved.map(AsRef::as_ref), now);
            tracker.table = Some(Arc::clone(instance));
            services.insert(Arc::clone(instance), tracker);
        }
        services
    }

    fn is_same_boot(&self) -> bool {
        self.earlier.as_ref().is_none_or(|earlier| earlier.is_same_boot)
    }
}

/// Returns a service's initial state, which continues that of a member that was saved since the machine booted.
pub(super) fn new_service(node: &DesiredNode, saved: Option<&Member>, now: SystemTime) -> LocalNodeTracker {
    let running = saved.filter(|member| was_running(member) && node.outlives_daemon());
    let incarnation = running.and_then(|member| member.incarnation).unwrap_or_else(|| incarnation_at(now));

    let mut tracker = LocalNodeTracker::new(node.local_node().with_incarnation(incarnation));
    tracker.set_sidecar();
    if let Some(saved) = saved {
        tracker.restore(saved);
    }
    if node.is_checked() {
        tracker.await_check(running.is_some());
    }
    tracker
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
            former_nodes: Vec::new(),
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
