//! Explanation of why a node is, or is not, in the cluster.

use super::Membership;
use crate::{
    connections::Reachability,
    discovery::{Absence, ReportedNode, Topology},
    explanation::{Explanation, ReportDetails},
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
            Some(connector.connections().get(name)?.details(&connector.spec.name, is_silent, now))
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
        renewed_at: now.wall_at(topology.reported_at(reported)),
        expires_at: topology.expires_at(reported).map(|at| now.wall_at(at)),
        missing: reported.missing(&topology.spec.prune, reachability),
    }
}
