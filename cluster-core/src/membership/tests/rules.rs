//! Checks of the rules in `docs/reference/membership.md`. They run after each step of each script.

use cluster_types::{Health, NodeName, Readiness, Reason};

use super::{
    super::{Membership, decision::decide},
    script::{self, Op},
};
use crate::{
    connections::Reachability,
    discovery::Absence,
    log::event::{Event, EventKind},
    members::member::{Member, MemberState},
};

/// Checks the leave rule: a node that leaves is removed immediately. The return rule: a reported node is always
/// accepted.
pub(super) fn check_report(membership: &Membership, op: &Op) {
    let (topology, upserts, removals) = match op {
        Op::Complete(topology, upserts, _)
        | Op::Partial(topology, upserts, _)
        | Op::Part(topology, _, upserts) => (topology, upserts, ""),
        Op::Apply(topology, upserts, removals, _) => (topology, upserts, removals.as_str()),
        _ => return,
    };
    let Some(topology) = membership.topologies.get(*topology) else { return };
    if topology.health().0 >= Health::Degraded {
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
            let has_left = !reported.is_heartbeat() && reported.node.readiness() != Readiness::Ready;
            assert!(
                !has_left,
                "{node} was leaving or not ready and is no longer listed, but was not removed"
            );
        }
    }
}

/// Checks that each member shows the decision about its current evidence. The last-topology rule: a node is a member
/// while a topology reports it.
pub(super) fn check_members(membership: &Membership) {
    for (name, topology) in &membership.topologies {
        for node in topology.names() {
            assert!(membership.members.contains_key(node), "{name} has {node}, which is not a member");
        }
        let in_empty_lists = Some(Absence::Missing { others_since: None });
        assert_eq!(
            topology.keeps_nodes_while_empty(),
            topology.unconfirmed().any(|(_, node)| node.absence() == in_empty_lists)
        );
    }
    for member in membership.members.values().filter(|member| !member.is_self) {
        let evidence = membership.evidence(&member.name);
        let decision = decide(&evidence.unwrap_or_else(|| panic!("no topology has {}", member.name)));
        assert_eq!((member.state, &member.reason), (decision.state, &decision.reason), "{member:?}");
    }
}

/// Checks the event rule: `node_up` and `node_down` are sent exactly when a member enters or leaves the state `up`.
pub(super) fn check_event(event: &Event, before: Option<&Member>) {
    let is_up = |member: Option<&Member>| member.is_some_and(|member| member.state == MemberState::Up);
    let (was_up, is_up) = (is_up(before), is_up(event.member.as_deref()));
    assert_eq!(event.kind == EventKind::NodeUp, !was_up && is_up, "{event:?}");
    assert_eq!(event.kind == EventKind::NodeDown, was_up && !is_up, "{event:?}");
    assert!(event.reason.iter().all(|reason| Reason::code(reason).is_some()), "{event:?}");
    let is_discovered = |member: &Member| member.state == MemberState::Discovered;
    assert!(!was_up || !event.member.as_deref().is_some_and(is_discovered), "{event:?}");
}

/// Checks the prune and silence rules, long after the last report: no node is missing from a part that answers, and no
/// silent node is down.
pub(super) fn check_removals(membership: &Membership) {
    for topology in membership.topologies.values().filter(|topology| !topology.spec.prune.never) {
        for (node, reported) in topology.unconfirmed().filter(|(_, reported)| !reported.is_paused()) {
            let mut connections = membership.connectors.values().filter_map(|it| it.connections().get(node));
            let is_up = connections.any(|connection| connection.reachability() == Reachability::Up);
            let is_silent = reported.absence() == Some(Absence::Silent);
            let has_answered = !matches!(reported.absence(), Some(Absence::Restored | Absence::Replaced));
            assert!(!has_answered || (is_silent && is_up), "{node} is still there: {reported:?}");
        }
    }
}
