//! Restores the members after a restart of the daemon. They keep their state until their strategies and
//! connectors report, so a restart alone causes no event.

use std::sync::Arc;

use super::{Membership, cause::Cause};
use crate::{
    connections::Recovery,
    member::{ConnectionState, Member, MemberState, MemberTopology},
    name::TopologyName,
    node::Node,
    time::Now,
};

impl Membership {
    /// Restores the members in [`MembershipOptions::members`](super::MembershipOptions::members). Call it
    /// when the connectors, the topologies and the local node have been added, and before any of them runs.
    ///
    /// `topologies` are the topologies from before the restart. If `awaits_local` is true, a connector will
    /// report the local node, and the previous one stays until then.
    pub fn restore<'a>(
        &mut self,
        topologies: impl IntoIterator<Item = &'a TopologyName>,
        awaits_local: bool,
        now: Now,
    ) {
        let members: Vec<Arc<Member>> = self.members.values().cloned().collect();
        for member in &members {
            if member.is_self && awaits_local && self.local.is_none() {
                self.local = Some(node(member));
            }
            if member.is_self || self.local_name() == Some(&member.name) {
                continue;
            }
            for report in member.topologies.iter() {
                let Some(topology) = self.topologies.get_mut(&report.name) else { continue };
                let is_down = report.connection == ConnectionState::None
                    && report.reason.is_some()
                    && matches!(member.state, MemberState::Down | MemberState::Discovered);
                // A silent node has a time of removal. A node that is only not ready has none.
                let is_silent = is_down && (report.removed_at.is_some() || topology.spec.prune.never);
                let node = if is_down && !is_silent { node(member).with_not_ready() } else { node(member) };
                topology.restore(node, report.since, is_silent, now);
                let connector = topology.spec.connector.and_then(|id| self.connectors.get_mut(&id));
                if let Some(connector) = connector {
                    connector.restore(&member.name, report, now);
                }
            }
        }
        for member in &members {
            let cause = self.removal_cause(member);
            self.update(&member.name, Recovery::None, &cause, now);
        }
        for name in topologies {
            if !self.topologies.contains_key(name) {
                self.publish_topology(name, Some("the topology is not configured any more".into()), now);
            }
        }
        self.finish(now);
    }

    /// Returns why a member is removed after the restart, if it is.
    fn removal_cause(&self, member: &Member) -> Cause {
        let exists = |report: &MemberTopology| self.topologies.contains_key(&report.name);
        match member.topologies.first() {
            Some(first) if !member.topologies.iter().any(exists) => {
                Cause::new(&first.name, "its topology is not configured any more")
            }
            _ => Cause::default(),
        }
    }
}

/// Converts a member to a node, as if each source had reported all of its properties.
pub(super) fn node(member: &Member) -> Node {
    let node = member.addresses.iter().fold(Node::new(member.name.clone()), |node, at| node.address(at));
    let node = node.with_attributes(member.attributes.iter());
    let node = match member.incarnation {
        Some(incarnation) => node.with_incarnation(incarnation),
        None => node,
    };
    let is_of_topology = member.topologies.iter().any(|report| report.reason == member.reason);
    match (member.state, &member.reason) {
        _ if member.is_self => node,
        (MemberState::Leaving, _) => node.with_leaving(),
        // The reason is that of a check or of the failure detector.
        (_, Some(reason)) if !is_of_topology => node.with_failure(reason.message()),
        _ => node,
    }
}
