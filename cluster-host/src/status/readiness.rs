//! The host's readiness, for load balancers and rolling deploys.
//!
//! By default, a host that has become ready stays ready ([`ReadyConfig::once`]). Otherwise, losing one node could take
//! all the others out of service.
//!
//! So without `once`, `min_members` should be no higher than a majority. Nothing here rides out a brief dip below it,
//! which is a job for the probe's `failureThreshold`.

use std::{collections::BTreeSet, fmt, fs, path::Path};

use cluster_client::Topology;
use cluster_core::{Health, Member, MemberState, NodeName, Readiness, Reason, Snapshot, TopologyName};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;

use crate::config::{Config, ReadyConfig, TopologyConfig};

/// How many topologies the reasons name at most.
const NAMED_MAX: usize = 5;
/// An empty marker file in the state directory, which records that the host has been ready. It survives a sidecar
/// restart, but not the end of its pod.
const WAS_READY_FILE: &str = "was-ready";

/// The conditions of `[ready]`, and whether they have ever been met.
#[derive(Debug, Default)]
pub(crate) struct ReadinessCheck {
    state: Mutex<ReadinessState>,
    conditions_changed: Notify,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct ReadinessState {
    config: ReadyConfig,
    /// Whether there is a local node, or a connector that will report one.
    has_node: bool,
    /// Whether all sources list nodes before they are ready, as Kubernetes does, so one should list the local node.
    expects_listing: bool,
    /// Whether the conditions have been met since they last changed.
    reached: bool,
    /// Whether the host has ever been ready, under any conditions. If it has, it no longer has to prove that it can join.
    was_ready: bool,
    /// The reasons in the last warning, so that it isn't repeated for every probe.
    logged: Vec<String>,
}

/// The cluster state that the conditions are checked against.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadinessInputs<'a> {
    pub(crate) snapshot: &'a Snapshot,
    /// The local node's name, if known.
    pub(crate) node: Option<&'a NodeName>,
    pub(crate) topologies: &'a [Topology],
    /// The topologies whose strategy or connector hasn't shown that it runs.
    pub(crate) without_plugin: &'a BTreeSet<TopologyName>,
    /// Whether the topologies still have time for their first answer.
    pub(crate) is_starting: bool,
    pub(crate) state_directory: Option<&'a Path>,
}

/// The host is ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ready {
    /// How many members are up.
    pub(crate) members_up: usize,
    /// Whether every topology has answered. If not, members may be missing.
    pub(crate) is_complete: bool,
}

/// The host is not ready yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not ready: {}", reasons.join("; "))]
pub(crate) struct NotReady {
    /// The conditions that aren't met. They contain no node names or addresses.
    pub(crate) reasons: Vec<String>,
}

impl fmt::Display for Ready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.members_up {
            1 => f.write_str("ready: 1 member is up")?,
            up => write!(f, "ready: {up} members are up")?,
        }
        f.write_str(if self.is_complete { "" } else { "; not every topology has answered yet" })
    }
}

impl ReadinessCheck {
    /// Applies a configuration's conditions. If they haven't changed, a host that was ready stays ready.
    pub(crate) fn configure(&self, config: &Config, expects_node: bool) {
        let has_node = config.own_node().is_some() || expects_node;
        let mut state = self.state.lock();
        if state.config != config.ready {
            state.config = config.ready.clone();
            state.reached = false;
            self.conditions_changed.notify_one();
        }
        state.has_node = has_node;
        state.expects_listing = has_node
            && !config.topologies.is_empty()
            && config.topologies.values().all(TopologyConfig::missing_is_leaving);
    }

    /// Waits until there are conditions that haven't been met yet.
    pub(crate) async fn wait_unreached(&self) {
        while self.state.lock().reached {
            self.conditions_changed.notified().await;
        }
    }

    /// Checks whether the host is ready.
    pub(crate) fn check(&self, inputs: ReadinessInputs<'_>) -> Result<Ready, NotReady> {
        // The controller takes the lock too, so it is never held while we wait for the disk.
        let marker = inputs.state_directory.map(|directory| directory.join(WAS_READY_FILE));
        let was_ready = self.state.lock().was_ready;
        let was_ready = was_ready || marker.as_ref().is_some_and(|marker| marker.exists());

        let mut state = self.state.lock();
        state.was_ready |= was_ready;
        // After the host or a connector restarts, a member's state can be unconfirmed. Such a member doesn't help the
        // host become ready, but a host that was already ready stays ready.
        let snapshot = inputs.snapshot;
        let mut members_up = if state.reached { snapshot.up_count() } else { confirmed_count(snapshot) };

        // The source may be waiting for this very answer before it lists the local node as ready.
        let local = inputs.node.and_then(|name| snapshot.members.get(name));
        let mut reasons = Vec::new();
        match local {
            Some(local) if local.is_up() => {}
            Some(local) if local.is_self && snapshot.is_local_serving() => members_up += 1,
            _ if state.has_node => reasons.push(node_problem(local.map(AsRef::as_ref)).to_owned()),
            _ => {}
        }

        if !(state.reached && state.config.once) {
            reasons.extend(state.missing(members_up, inputs));
        }
        if !reasons.is_empty() {
            return Err(NotReady { reasons });
        }

        state.reached = true;
        state.was_ready = true;
        drop(state);

        if !was_ready
            && let Some(marker) = marker
            && let Err(err) = fs::write(&marker, "")
        {
            warn!(file = %marker.display(), %err, "cannot save that the daemon has been ready");
        }
        Ok(Ready { members_up, is_complete: snapshot.is_complete() })
    }
}

/// Returns the number of members that are connected and not unconfirmed.
fn confirmed_count(snapshot: &Snapshot) -> usize {
    let unconfirmed = snapshot.unconfirmed.iter().filter_map(|name| snapshot.members.get(name));
    snapshot.members.census().connected() - unconfirmed.filter(|member| member.is_connected()).count()
}

/// Returns why the local node isn't serving. Its own reason isn't used, because that may contain names and addresses.
fn node_problem(local: Option<&Member>) -> &'static str {
    match local {
        Some(local)
            if local.state == MemberState::Leaving && local.evidence.readiness == Readiness::Leaving =>
        {
            "the local node is draining"
        }
        Some(local) if local.state != MemberState::Discovered => "the local node is down",
        _ => "the local node is not up yet",
    }
}

impl ReadinessState {
    /// Returns the conditions of `[ready]` that don't hold.
    fn missing(&mut self, up: usize, inputs: ReadinessInputs<'_>) -> Vec<String> {
        let mut missing = Vec::new();
        if u32::try_from(up).is_ok_and(|up| up < self.config.min_members) {
            missing.push(format!("{up} of at least {} members are up", self.config.min_members));
        }

        let awaited =
            Vec::from_iter(inputs.topologies.iter().filter_map(|it| self.topology_problem(it, inputs)));
        missing.extend(awaited.iter().take(NAMED_MAX).cloned());
        if awaited.len() > NAMED_MAX {
            missing.push(format!("{} more topologies", awaited.len() - NAMED_MAX));
        }

        let mut peer = None;
        let mut is_stuck = !awaited.is_empty();
        if self.config.require_peer && !self.was_ready && !is_stuck {
            let peers = inputs.snapshot.serving_peers();
            if let Some(problem) = self.join_problem(&peers, inputs.snapshot) {
                missing.push(problem.to_owned());
                peer = peers.first().copied();
                is_stuck = true;
            }
        }

        // The first seconds of an ordinary start deserve no warning.
        if is_stuck && !inputs.is_starting && self.logged != missing {
            let cause = peer.and_then(|peer| peer.reason.as_ref());
            warn!(
                reason = missing.join("; "),
                peer = peer.map(|peer| peer.name.as_str()),
                cause = cause.map(Reason::message),
                help = "run `cluster-host doctor`",
                "not ready"
            );
            self.logged.clone_from(&missing);
        }
        missing
    }

    /// Returns why the local node doesn't count as having joined its cluster.
    ///
    /// An instance that runs without a daemon looks like a peer that can't be reached, which is why `require_peer` is
    /// off by default.
    fn join_problem(&self, peers: &[&Member], snapshot: &Snapshot) -> Option<&'static str> {
        if snapshot.awaits_seeds() {
            Some("the node hasn't joined through its seeds; the topology's health says why")
        } else if peers.iter().any(|peer| peer.has_been_reached()) {
            None
        } else if !peers.is_empty() {
            Some("none of the node's serving peers can be reached, as with a wrong secret or a blocked port")
        } else if self.expects_listing && !snapshot.topologies.values().any(|status| status.includes_self) {
            // In a real cold start, the node would find itself. Here, each new node would form a cluster of its own.
            Some("no source lists this node or a serving peer, as with a wrong Service name or selector")
        } else {
            None
        }
    }

    /// Returns why a topology holds up readiness, if it does.
    fn topology_problem(&self, topology: &Topology, inputs: ReadinessInputs<'_>) -> Option<String> {
        let name = &topology.name;

        // Like a missing permission, a bad plugin won't fix itself, and it should stop the rollout that brought it.
        let counts = self.config.topologies.as_ref().is_none_or(|named| named.contains(name));
        let lacks_plugin = counts && !self.was_ready && inputs.without_plugin.contains(name);
        if lacks_plugin && !inputs.is_starting {
            return Some(format!("topology {name} is waiting for its plugin to run and report"));
        }

        let is_awaited = lacks_plugin || self.awaits(topology, inputs.is_starting);
        is_awaited.then(|| format!("topology {name} has not answered yet ({})", topology.status.health))
    }

    fn awaits(&self, topology: &Topology, is_starting: bool) -> bool {
        let is_required = match &self.config.topologies {
            // A strategy that only reports changes may never report that its nodes are known. After startup, any report
            // is enough.
            Some(named) => named.contains(&topology.name) && (is_starting || topology.last_success.is_none()),
            None if is_starting => true,
            None if self.was_ready => false,
            // An outage passes, so it needn't hold up the start for long. A missing permission won't fix itself, and is
            // still missing while the strategy restarts, or when its next attempt times out.
            None => {
                topology.status.health == Health::Denied
                    || topology.errors.denied > 0
                    || (self.config.require_peer && topology.last_success.is_none())
            }
        };
        is_required && !topology.status.answered
    }
}

#[cfg(test)]
mod tests;
