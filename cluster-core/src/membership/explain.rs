//! Explanation of why a node is, or is not, in the cluster.

use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

use super::Membership;
use crate::{
    connections::{Connection, Connector, Reachability, State, Wanted},
    discovery::{Absence, ReportedNode, Topology},
    explanation::{ConnectionDetails, Explanation, ReportDetails},
    member::ConnectionState,
    name::{NodeName, TopologyName},
    time::Now,
};

impl Membership {
    /// Returns everything that is known about a node. Returns `None` if nothing is known.
    #[must_use]
    pub fn explain(&self, name: &NodeName, now: Now) -> Option<Explanation> {
        let reported_by = self.topologies.iter().filter_map(|(topology_name, topology)| {
            let reported = topology.get(name)?;
            let connector = topology.spec.connector.and_then(|id| self.connectors.get(&id));
            let reachability =
                connector.map_or(Reachability::Unknown, |connector| connector.reachability(name));
            Some(explain_node(topology_name, topology, reported, reachability, now))
        });
        let mut reports = self.topologies.values().filter_map(|topology| topology.get(name));
        let is_silent = reports.any(|reported| reported.absence() == Some(Absence::Silent));
        let connections = self.connectors.values();
        let connections = connections.filter_map(|connector| {
            Some(explain_connection(connector, connector.connections().get(name)?, is_silent, now))
        });
        let member = self.members.get(name).cloned();
        let (reported_by, connections): (Vec<_>, Vec<_>) = (reported_by.collect(), connections.collect());
        let is_known = member.is_some() || !(reported_by.is_empty() && connections.is_empty());
        let failure_detector = self.observed(name).liveness;
        is_known.then(|| Explanation {
            name: name.clone(),
            member,
            reported_by,
            connections,
            failure_detector,
        })
    }
}

fn explain_node(
    name: &TopologyName,
    topology: &Topology,
    reported: &ReportedNode,
    reachability: Reachability,
    now: Now,
) -> ReportDetails {
    ReportDetails {
        topology: name.clone(),
        node: reported.node.clone(),
        since: reported.since,
        renewed_at: wall(topology.reported_at(reported), now),
        expires_at: topology.expires_at(reported).map(|at| wall(at, now)),
        missing: reported.missing(&topology.spec.prune, reachability),
    }
}

fn explain_connection(
    connector: &Connector,
    connection: &Connection,
    is_silent: bool,
    now: Now,
) -> ConnectionDetails {
    ConnectionDetails {
        connector: Arc::clone(&connector.spec.name),
        state: match connection.state {
            State::Unknown { .. } => ConnectionState::Unknown,
            _ => connection.shown(),
        },
        since: connection.since,
        failures: connection.failures,
        attempts: connection.attempts.iter().cloned().collect(),
        next_attempt: match connection.state {
            State::Down { due } if connection.wanted == Wanted::Yes => Some(wall(due, now)),
            _ => None,
        },
        awaits_heartbeat: match connection.state {
            State::Soliciting { .. } => true,
            State::Down { .. } => is_silent && connection.wanted == Wanted::Keep,
            _ => false,
        },
        retained_reason: connection.retained.clone(),
    }
}

/// Converts an instant to a time of the wall clock.
fn wall(at: Instant, now: Now) -> SystemTime {
    match at.checked_duration_since(now.instant) {
        Some(ahead) => now.wall + ahead,
        None => now.wall.checked_sub(now.instant.saturating_duration_since(at)).unwrap_or(now.wall),
    }
}
