//! Filters member lists and event streams. A stream's client also receives the event that makes a member stop matching,
//! so that it can keep its own copy of the matching members.

use std::{collections::BTreeSet, sync::Arc};

use cluster_client::MemberFilter;
use cluster_core::{
    Cursor, Delivery, Event, EventKind, EventLog, Member, NodeName, SERVICE_ATTRIBUTE, Snapshot, Start,
};

/// Returns the members that match a filter. If it names a service, only that service's instances are looked at.
pub(super) fn matching<'a>(snapshot: &'a Snapshot, filter: &MemberFilter) -> Vec<&'a Arc<Member>> {
    let matches = |member: &&Arc<Member>| filter.matches(member);
    match filter.attributes.iter().find(|(key, _)| key == SERVICE_ATTRIBUTE) {
        Some((_, service)) => snapshot.members.instances(service).filter(matches).collect(),
        None => snapshot.members.values().filter(matches).collect(),
    }
}

pub(super) struct Selection {
    filter: MemberFilter,
    /// Members that are known not to be in the client's copy.
    excluded: BTreeSet<NodeName>,
}

impl Selection {
    /// Creates the selection for a stream that resumes at `since`. Returns `None` if the filter matches every member.
    pub(super) fn new(filter: MemberFilter, log: &EventLog, since: Option<Cursor>) -> Option<Self> {
        if filter == MemberFilter::default() {
            return None;
        }
        let mut selection = Self { filter, excluded: BTreeSet::new() };
        if let Some(since) = since {
            // A member that has changed since the cursor may have matched before.
            selection.restrict(&mut log.latest().1);
            let mut missed = log.subscribe(Start::After(since));
            while let Some(Delivery::Events(batch)) = missed.try_next() {
                for node in batch.iter().filter_map(|(_, event)| event.node.as_ref()) {
                    selection.excluded.remove(node);
                }
            }
        }
        Some(selection)
    }

    /// Removes the members that don't match from a resync's snapshot.
    pub(super) fn restrict(&mut self, snapshot: &mut Snapshot) {
        let others = snapshot.members.values().filter(|member| !self.filter.matches(member));
        self.excluded = others.map(|member| member.name.clone()).collect();
        snapshot.members = matching(snapshot, &self.filter).into_iter().cloned().collect();
    }

    /// Returns whether to send `event` to the client.
    pub(super) fn admits(&mut self, event: &Event) -> bool {
        match (&event.node, &event.member) {
            (Some(node), Some(member)) if self.filter.matches(member) => {
                self.excluded.remove(node);
                true
            }
            (Some(node), Some(_)) => {
                self.excluded.insert(node.clone()) && event.kind != EventKind::NodeDiscovered
            }
            (Some(node), None) => !self.excluded.remove(node),
            (None, _) => {
                let topologies = &self.filter.topologies;
                topologies.is_empty() || event.topology.as_ref().is_some_and(|name| topologies.contains(name))
            }
        }
    }
}
