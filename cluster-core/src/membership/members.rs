//! Derives the members from the reports and the connections, and the events from changes of members.

use std::{sync::Arc, time::SystemTime};

use super::{Membership, cause::Cause, observed::Observed};
use crate::{
    connections::{Connection, Reachability},
    discovery::{Absence, ReportedNode, Topology},
    event::{Event, EventKind},
    member::{ConnectionState, Member, MemberState, MemberTopology},
    name::NodeName,
    node::Node,
    observation::Liveness,
    reason::Reason,
    time::Now,
};

/// Context of an event: the node, and why and when it changed.
#[derive(Debug, Clone, Copy)]
struct Change<'a> {
    node: &'a NodeName,
    cause: &'a Cause,
    now: Now,
}

impl Membership {
    /// Updates a member, and adds the events for what has changed.
    pub(super) fn refresh(&mut self, node: &NodeName, cause: &Cause, now: Now) {
        self.emit_changes(Change { node, cause, now });
        self.index_observation(node);
    }

    fn emit_changes(&mut self, change: Change<'_>) {
        let Change { node, cause, now } = change;
        let old = self.members.get(node).cloned();
        let new = self.member(node, old.as_deref(), now.wall);
        let was_up = old.as_deref().is_some_and(Member::is_up);
        match (old, new) {
            (None, None) => {}
            (None, Some(new)) => {
                let discovered = Member { state: MemberState::Discovered, reason: None, ..new.clone() };
                self.emit(EventKind::NodeDiscovered, Some(discovered), change);
                if new.is_up() {
                    self.emit(EventKind::NodeUp, Some(new), change);
                } else if new.state != MemberState::Discovered || new.reason.is_some() {
                    self.emit(EventKind::NodeUpdated, Some(new), change);
                }
            }
            (Some(old), None) => {
                if was_up {
                    let down = Member::down(&old, cause.reason.clone(), now.wall);
                    self.emit(EventKind::NodeDown, Some(down), change);
                }
                self.emit(EventKind::NodeLeft, None, change);
            }
            (Some(old), Some(new)) => {
                // A connection ends when its node restarts. Without a connection, only the incarnation shows
                // the restart.
                let is_next_start =
                    cause.has_restarted && old.incarnation != new.incarnation && !new.has_connector();
                if is_next_start && was_up && new.is_up() {
                    let reason = Some("the node has started again".into());
                    self.emit(EventKind::NodeDown, Some(Member::down(&old, reason, now.wall)), change);
                    self.emit(EventKind::NodeUp, Some(Member { since: now.wall, ..new }), change);
                    return;
                }
                let kind = match (was_up, new.is_up()) {
                    (false, true) => EventKind::NodeUp,
                    (true, false) => EventKind::NodeDown,
                    _ if cause.has_failed => EventKind::ConnectFailed,
                    _ if *old != new => EventKind::NodeUpdated,
                    _ => return,
                };
                self.emit(kind, Some(new), change);
            }
        }
    }

    fn emit(&mut self, kind: EventKind, member: Option<Member>, change: Change<'_>) {
        let Change { node, cause, now } = change;
        self.revision = self.revision.saturating_add(1);
        let member = member.map(Arc::new);
        match &member {
            Some(member) => self.members.insert(node.clone(), Arc::clone(member)),
            None => self.members.remove(node),
        };
        let own_reason = || member.as_ref().and_then(|member| member.reason.clone());
        self.events.push(Event {
            revision: self.revision,
            kind,
            node: Some(node.clone()),
            topology: cause.topology.clone(),
            status: None,
            reason: cause.reason.clone().or_else(own_reason),
            member,
            at: now.wall,
        });
    }

    /// Returns the current state of a member. Returns `None` if the node is not a member.
    fn member(&self, name: &NodeName, old: Option<&Member>, wall: SystemTime) -> Option<Member> {
        if let Some(local) = self.local.as_ref().filter(|local| local.name() == name) {
            return Some(self.local_member(local, old, wall));
        }
        let observed = self.observed(name);
        let (mut addresses, mut topologies, mut incarnation) = (Vec::new(), Vec::new(), None);
        // If several topologies report the node, the first one by name takes precedence.
        let mut descriptions = Vec::new();
        let mut is_reported_up = false;
        let mut was_up = old.is_some_and(|old| matches!(old.state, MemberState::Up | MemberState::Down));
        for topology in self.topologies.values() {
            let Some(reported) = topology.get(name) else { continue };
            incarnation = incarnation.or_else(|| observed.incarnation(reported, topology.ttl.is_some()));
            for address in reported.node.addresses() {
                if !addresses.contains(&address) {
                    addresses.push(address);
                }
            }
            let current = observed.current(reported);
            descriptions.push(current);
            is_reported_up |=
                current.is_ready() && (observed.is_alive() || reported.absence() != Some(Absence::Silent));
            let connection = self.connection(topology, name);
            was_up |= connection.is_some_and(Connection::has_been_up);
            topologies.push(member_topology(topology, reported, connection, &observed));
        }
        if topologies.is_empty() {
            return None;
        }
        descriptions.extend(&observed.node);
        let mut member = Member {
            name: name.clone(),
            is_self: false,
            state: MemberState::Discovered,
            incarnation,
            addresses: addresses.into_iter().map(str::to_owned).collect(),
            attributes: descriptions.iter().rev().flat_map(|node| node.attributes()).collect(),
            topologies: topologies.into(),
            since: wall,
            reason: None,
        };
        if let Some(old) = old {
            member.share(old);
        }
        let is_up = if member.has_connector() { member.is_connected() } else { is_reported_up };
        // A connection outlasts a restart of the daemon.
        let applies = |it: &Liveness| it.is_dead() && !(*it == Liveness::Stopped && member.is_connected());
        let conclusion = observed.liveness.filter(applies).and_then(Liveness::reason);
        let failure = descriptions.iter().find_map(|node| node.failure()).map(Reason::from);
        let not_up = |was_up| if was_up { MemberState::Down } else { MemberState::Discovered };
        (member.state, member.reason) = if conclusion.is_some() {
            (MemberState::Down, conclusion)
        } else if failure.is_some() {
            (not_up(old.is_some_and(|old| old.state != MemberState::Discovered)), failure)
        } else if descriptions.iter().any(|node| node.is_leaving()) {
            (MemberState::Leaving, Some("it is draining or terminating".into()))
        } else if is_up {
            (MemberState::Up, None)
        } else {
            (not_up(was_up), member.topologies.iter().find_map(|report| report.reason.clone()))
        };
        member.since = old.filter(|old| old.state == member.state).map_or(wall, |old| old.since);
        Some(member)
    }

    fn local_member(&self, local: &Node, old: Option<&Member>, wall: SystemTime) -> Member {
        let was_up = old.is_some_and(|old| old.state != MemberState::Discovered);
        let (state, reason) = match self.absence.clone() {
            None if local.is_leaving() => (MemberState::Leaving, Some("it is draining".into())),
            None => (MemberState::Up, None),
            reason if was_up => (MemberState::Down, reason),
            reason => (MemberState::Discovered, reason),
        };
        Member {
            name: local.name().clone(),
            is_self: true,
            state,
            incarnation: local.incarnation(),
            addresses: local.addresses().map(str::to_owned).collect(),
            attributes: local.attributes().collect(),
            topologies: Arc::default(),
            since: old.filter(|old| old.state == state).map_or(wall, |old| old.since),
            reason,
        }
    }

    /// Returns the connection to a node by the connector of a topology.
    fn connection(&self, topology: &Topology, node: &NodeName) -> Option<&Connection> {
        self.connectors.get(&topology.spec.connector?)?.connections().get(node)
    }
}

fn member_topology(
    topology: &Topology,
    reported: &ReportedNode,
    connection: Option<&Connection>,
    observed: &Observed,
) -> MemberTopology {
    let (state, since, reason) = match connection {
        Some(connection) => connection.shown(),
        None if topology.spec.connector.is_some() => (ConnectionState::Down, reported.since, None),
        None => (ConnectionState::None, reported.since, None),
    };
    let is_connected = matches!(state, ConnectionState::Up | ConnectionState::Unknown);
    let is_shown = match reported.absence() {
        Some(Absence::Missing { .. }) => true,
        // The connection or the failure detector proves that the node runs.
        Some(Absence::Silent) => !is_connected && !observed.is_alive(),
        // A restart or a reload of the daemon must not cause events.
        Some(Absence::Restored | Absence::Replaced) | None => false,
    };
    let reachability = connection.map_or(Reachability::Unknown, Connection::reachability);
    let missing = reported.missing(&topology.spec.prune, reachability).filter(|_| is_shown);
    let not_ready = (state == ConnectionState::None && !observed.current(reported).is_ready())
        .then(|| "its source reports it as not ready".into());
    MemberTopology {
        name: topology.spec.name.clone(),
        connection: state,
        since,
        removed_at: missing.as_ref().and_then(|missing| missing.removed_at),
        reason: reason.or_else(|| missing.map(|missing| missing.reason)).or(not_ready),
    }
}
