//! Readiness of the host, for load balancers and rollouts.
//!
//! By default a host that was ready once stays ready ([`ReadyConfig::once`]): otherwise the loss of one node
//! could take all other nodes out of service.

use std::{
    fmt,
    sync::{Mutex, PoisonError},
};

use cluster_client::Topology;
use cluster_core::{ConnectionState, Member, MemberState, NodeName, ReasonCode, Snapshot};

use crate::config::{Config, ReadyConfig};

/// Maximum number of topologies that the reasons name.
const NAMED_MAX: usize = 5;

/// The conditions of `[ready]`, and whether they have ever been met.
#[derive(Debug, Default)]
pub(crate) struct ReadinessCheck(Mutex<ReadinessState>);

#[derive(Debug, Default)]
struct ReadinessState {
    config: ReadyConfig,
    /// Whether there is a local node, or a connector that will report one.
    has_node: bool,
    /// Whether the conditions have been met since they last changed.
    reached: bool,
}

/// State of the cluster that the conditions are about.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadinessInputs<'a> {
    pub(crate) snapshot: &'a Snapshot,
    /// Name of the local node, if it is known.
    pub(crate) node: Option<&'a NodeName>,
    pub(crate) topologies: &'a [Topology],
    /// Whether the topologies still have time for their first answer.
    pub(crate) is_starting: bool,
}

/// The host is ready.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ready {
    /// Number of members that are up.
    pub members_up: usize,
    /// Whether each topology has answered. If not, members may be missing.
    pub is_complete: bool,
}

/// The host is not ready yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not ready: {}", reasons.join("; "))]
#[non_exhaustive]
pub struct NotReady {
    /// Conditions that do not hold. They contain no node name and no address.
    pub reasons: Vec<String>,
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
    /// Applies the conditions of a configuration. If they are the same as before, a host that was ready stays
    /// ready.
    pub(crate) fn configure(&self, config: &Config, expects_node: bool) {
        let has_node = config.node.is_some() || expects_node;
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.config != config.ready {
            *state = ReadinessState { config: config.ready.clone(), ..ReadinessState::default() };
        }
        state.has_node = has_node;
    }

    /// Checks whether the host is ready.
    pub(crate) fn check(&self, inputs: ReadinessInputs<'_>) -> Result<Ready, NotReady> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // After a restart of the host or of a connector, the state of a member can be unconfirmed. Such a
        // member does not make the host ready. A host that was ready before stays ready.
        let members_up = if state.reached {
            inputs.snapshot.up().count()
        } else {
            inputs.snapshot.confirmed_up().filter(|member| is_certain(member)).count()
        };
        let mut reasons = Vec::new();
        if state.has_node {
            reasons.extend(inputs.node_problem().map(str::to_owned));
        }
        if !(state.reached && state.config.once) {
            reasons.extend(state.config.missing(members_up, inputs));
        }
        if reasons.is_empty() {
            state.reached = true;
            Ok(Ready { members_up, is_complete: inputs.snapshot.is_complete() })
        } else {
            Err(NotReady { reasons })
        }
    }
}

fn is_certain(member: &Member) -> bool {
    let is_known = |connection| matches!(connection, ConnectionState::Up | ConnectionState::None);
    member.is_self || member.topologies.iter().any(|report| is_known(report.connection))
}

impl ReadinessInputs<'_> {
    /// Returns why the local node is not up. Its own reason may contain names and addresses.
    fn node_problem(&self) -> Option<&'static str> {
        let member = self.node.and_then(|name| self.snapshot.members.get(name));
        let code = member.and_then(|member| member.reason_code());
        match member.map(|member| member.state) {
            Some(MemberState::Up) => None,
            Some(MemberState::Leaving) if code == Some(ReasonCode::Terminating) => {
                Some("the source of the local node has removed it, or reports that it will end")
            }
            Some(MemberState::Leaving) => Some("the local node is draining"),
            Some(MemberState::Down) => Some("the local node is down"),
            Some(MemberState::Discovered) | None => Some("the local node is not up yet"),
        }
    }
}

impl ReadyConfig {
    fn missing(&self, up: usize, inputs: ReadinessInputs<'_>) -> Vec<String> {
        let mut missing = Vec::new();
        if u32::try_from(up).is_ok_and(|up| up < self.min_members) {
            missing.push(format!("{up} of at least {} members are up", self.min_members));
        }
        let unreported =
            inputs.topologies.iter().filter(|topology| self.awaits(topology, inputs.is_starting));
        let unreported: Vec<_> = unreported.collect();
        missing.extend(unreported.iter().take(NAMED_MAX).map(|topology| {
            format!("topology {} has not answered yet ({})", topology.name, topology.status.health)
        }));
        if let Some(more) = unreported.len().checked_sub(NAMED_MAX).filter(|more| *more > 0) {
            missing.push(format!("{more} more topologies"));
        }
        missing
    }

    fn awaits(&self, topology: &Topology, is_starting: bool) -> bool {
        let is_required = match &self.topologies {
            None => is_starting,
            // A strategy that only reports changes may never report that its nodes are known. Any report is
            // enough later.
            Some(named) => named.contains(&topology.name) && (is_starting || topology.last_success.is_none()),
        };
        is_required && !topology.status.answered
    }
}

#[cfg(test)]
mod tests;
