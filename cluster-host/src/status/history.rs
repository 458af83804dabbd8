//! A node's last events, which the log keeps for a while after the node has left.

use std::collections::BTreeMap;

use cluster_core::{Batch, Event, EventLog, NodeName};

/// How many events to return for each node. That covers a restart or two.
const EVENTS_MAX: usize = 10;
/// How many nodes to return events for. An address in Kubernetes can pass through many pods.
const NODES_MAX: usize = 16;

/// Returns the last events of the node with this name, or of the latest nodes at this address, oldest first.
pub(crate) fn last_events(log: &EventLog, wanted: &str) -> Vec<Event> {
    let (_, _, batches) = log.retained();
    let newest_first = || batches.iter().flat_map(Batch::events).rev();

    // A removal has no member, so only an earlier event can show that its node was at the address.
    let mut counts = BTreeMap::<&NodeName, usize>::new();
    for event in newest_first() {
        if let Some(node) = &event.node
            && counts.len() < NODES_MAX
            && (node.as_str() == wanted || event.member.as_ref().is_some_and(|member| member.is_at(wanted)))
        {
            counts.insert(node, 0);
        }
    }

    let mut events = Vec::new();
    for event in newest_first() {
        if let Some(count) = event.node.as_ref().and_then(|node| counts.get_mut(node))
            && *count < EVENTS_MAX
        {
            *count += 1;
            let mut event = event.clone();
            event.member = event.member.map(|member| member.published().into());
            events.push(event);
        }
    }
    events.reverse();
    events
}
