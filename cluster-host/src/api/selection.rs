//! Filters member lists and event streams. A stream's client also receives the event that makes a member stop matching,
//! so that it can keep its own copy of the matching members.

use std::{collections::BTreeMap, sync::Arc};

use cluster_client::MemberFilter;
use cluster_core::{
    Cursor, Delivery, Event, EventKind, EventLog, Member, MemberMap, NodeName, SERVICE_ATTRIBUTE, Snapshot,
    Start,
};

/// Returns the members that match a filter. If it names a service, only that service's instances are looked at.
pub(super) fn matching<'a>(snapshot: &'a Snapshot, filter: &MemberFilter) -> Vec<&'a Arc<Member>> {
    let matches = |member: &&Arc<Member>| filter.matches(member);
    match filter.attributes.iter().find(|(key, _)| key == SERVICE_ATTRIBUTE) {
        Some((_, service)) => snapshot.members.instances(service).filter(matches).collect(),
        None => snapshot.members.values().filter(matches).collect(),
    }
}

/// Knows which members a stream's client has. It shares them with the log, and only stores what has changed since the
/// stream last caught up, so its size doesn't depend on the cluster's.
pub(super) struct Selection {
    filter: MemberFilter,
    log: EventLog,
    /// The client has those of these members that match, apart from the `exceptions`.
    members: MemberMap,
    /// Whether the client may have a member, where that differs from what `members` says.
    exceptions: BTreeMap<NodeName, bool>,
}

impl Selection {
    /// Creates the selection for a stream that resumes at `since`. Returns `None` if the filter matches every member.
    pub(super) fn new(filter: MemberFilter, log: &EventLog, since: Option<Cursor>) -> Option<Self> {
        if filter == MemberFilter::default() {
            return None;
        }

        let members = log.latest().1.members;
        let mut selection = Self { filter, log: log.clone(), members, exceptions: BTreeMap::new() };
        if let Some(since) = since {
            // A member that has changed since the cursor may have matched before.
            let mut missed = log.subscribe(Start::After(since));
            while let Some(Delivery::Events(batch)) = missed.try_next() {
                for node in batch.iter().filter_map(|(_, event)| event.node.as_ref()) {
                    selection.replace(node, true);
                }
            }
        }
        Some(selection)
    }

    /// Removes the members that don't match from a resync's snapshot.
    pub(super) fn restrict(&mut self, snapshot: &mut Snapshot) {
        self.start_from(snapshot);
        snapshot.members = matching(snapshot, &self.filter).into_iter().cloned().collect();
    }

    /// Returns whether to send `event` to the client.
    pub(super) fn admits(&mut self, event: &Event) -> bool {
        let is_admitted = if let Some(node) = &event.node {
            let matches = event.member.as_ref().is_some_and(|member| self.filter.matches(member));
            let has_matched = self.replace(node, matches);
            matches || (has_matched && event.kind != EventKind::NodeDiscovered)
        } else {
            let topologies = &self.filter.topologies;
            topologies.is_empty() || event.topology.as_ref().is_some_and(|name| topologies.contains(name))
        };

        // The first comparison needs no lock, and the second rules out an event in between.
        if self.log.revision() == event.revision {
            let (revision, snapshot) = self.log.snapshot();
            if revision == event.revision {
                self.start_from(&snapshot);
            }
        }
        is_admitted
    }

    fn start_from(&mut self, snapshot: &Snapshot) {
        self.members = snapshot.members.clone();
        self.exceptions.clear();
    }

    /// Records whether the client has a member, and returns whether it may have had it until now.
    fn replace(&mut self, node: &NodeName, has_member: bool) -> bool {
        let by_default = self.members.get(node).is_some_and(|member| self.filter.matches(member));
        let exception = if has_member == by_default {
            self.exceptions.remove(node)
        } else {
            self.exceptions.insert(node.clone(), has_member)
        };
        exception.unwrap_or(by_default)
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::{
        Epoch, LogOptions,
        MemberState::{Down, Up},
    };

    use super::*;
    use crate::api::tests::fake_host::{bare_member, event, snapshot};

    #[test]
    fn a_stream_hears_when_a_member_stops_matching_and_stores_nothing_once_it_has_caught_up() {
        let mut members = snapshot(0, [bare_member("a@h", Up), bare_member("b@h", Down)]);
        let options = LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: 16 };
        let log = EventLog::new(options, members.clone());
        let mut filter = MemberFilter::default();
        filter.add("state", "up").unwrap();
        let mut selection = Selection::new(filter, &log, Some(log.cursor())).unwrap();

        let changes = [("b@h", Down), ("a@h", Down), ("a@h", Down), ("b@h", Up), ("b@h", Down)];
        let events = changes.map(|(name, state)| {
            let event = event(members.revision + 1, EventKind::NodeUpdated, Some(bare_member(name, state)));
            members.apply(&event);
            event
        });
        log.publish(events.clone(), members);

        assert_eq!(events.map(|event| selection.admits(&event)), [false, true, false, true, true]);
        assert!(selection.exceptions.is_empty());
    }
}
