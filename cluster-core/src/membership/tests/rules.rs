//! Checks of the rules in `docs/reference/membership.md`. They run after each step of each script.

use super::{
    super::Membership,
    script::{self, Op},
};
use crate::{
    connections::Reachability,
    discovery::Absence,
    event::{Event, EventKind},
    member::{ConnectionState, Member, MemberState},
    name::NodeName,
};

/// Checks rule 1: a node that leaves is removed immediately. Rule 8: a reported node is always accepted.
pub(super) fn check_report(membership: &Membership, op: &Op) {
    let (topology, upserts, removals) = match op {
        Op::Complete(topology, upserts, _)
        | Op::Partial(topology, upserts, _)
        | Op::Part(topology, _, upserts) => (topology, upserts, ""),
        Op::Apply(topology, upserts, removals, _) => (topology, upserts, removals.as_str()),
        _ => return,
    };
    let Some(topology) = membership.topologies.get(*topology) else { return };
    if topology.refusal.is_some() {
        return;
    }
    let names = |text: &str| -> Vec<NodeName> {
        text.split_whitespace().map(|text| script::node(text).name().clone()).collect()
    };
    let upserts = names(upserts);
    for node in upserts.iter().filter(|node| Some(*node) != membership.local_name()) {
        assert!(
            topology.get(node).is_some_and(|node| node.absence().is_none()),
            "{node} was reported, but is not in the topology"
        );
    }
    for node in names(removals).iter().filter(|node| !upserts.contains(node)) {
        assert!(topology.get(node).is_none(), "{node} has left, but is still in the topology");
    }
    if matches!(op, Op::Complete(..)) {
        for (node, reported) in topology.unconfirmed() {
            let has_left = reported.node.is_leaving() || !reported.node.is_ready();
            assert!(
                !has_left,
                "{node} was leaving or not ready and is no longer listed, but was not removed"
            );
        }
    }
}

/// Checks rule 4: what makes a member `up`. Rule 6: a node is a member while a topology reports it.
pub(super) fn check_members(membership: &Membership) {
    for (name, topology) in &membership.topologies {
        for node in topology.names() {
            assert!(membership.members.contains_key(node), "{name} has {node}, which is not a member");
        }
    }
    for member in membership.members.values().filter(|member| !member.is_self) {
        let reported = membership.topologies.values().filter_map(|topology| topology.get(&member.name));
        let reported: Vec<_> = reported.collect();
        assert!(!reported.is_empty(), "no topology has {}", member.name);
        let has_connection = |states: &[ConnectionState]| {
            member.topologies.iter().any(|report| states.contains(&report.connection))
        };
        let is_up = if member.topologies.iter().all(|report| report.connection == ConnectionState::None) {
            reported.iter().any(|node| node.node.is_ready() && node.absence() != Some(Absence::Silent))
        } else {
            has_connection(&[ConnectionState::Up, ConnectionState::Unknown])
        };
        let is_leaving = reported.iter().any(|node| node.node.is_leaving());
        assert_eq!(member.state == MemberState::Leaving, is_leaving, "{member:?}");
        assert_eq!(member.state == MemberState::Up, is_up && !is_leaving, "{member:?}");
    }
}

/// Checks rule 7: `node_up` and `node_down` are sent exactly when a member enters or leaves the state `up`.
pub(super) fn check_event(event: &Event, before: Option<&Member>) {
    let is_up = |member: Option<&Member>| member.is_some_and(|member| member.state == MemberState::Up);
    let (was_up, is_up) = (is_up(before), is_up(event.member.as_deref()));
    assert_eq!(event.kind == EventKind::NodeUp, !was_up && is_up, "{event:?}");
    assert_eq!(event.kind == EventKind::NodeDown, was_up && !is_up, "{event:?}");
}

/// Checks rules 2 and 5, long after the last report: no node is missing any more, and no silent node is down.
pub(super) fn check_removals(membership: &Membership) {
    for topology in membership.topologies.values().filter(|topology| !topology.spec.prune.never) {
        let connector = topology.spec.connector.and_then(|id| membership.connectors.get(&id));
        for (node, reported) in topology.unconfirmed() {
            let is_up = connector.is_some_and(|connector| connector.reachability(node) == Reachability::Up);
            let is_silent = reported.absence() == Some(Absence::Silent);
            let has_answered = !matches!(reported.absence(), Some(Absence::Restored | Absence::Replaced));
            assert!(!has_answered || (is_silent && is_up), "{node} is still there: {reported:?}");
        }
    }
}
