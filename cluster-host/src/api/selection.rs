//! Filters member lists and event streams. A stream's client also receives the event that makes a member stop matching,
//! so that it can keep its own copy of the matching members.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_client::MemberFilter;
use cluster_core::{
    Cursor, DAEMON_ATTRIBUTE, Delivery, Event, EventKind, EventLog, Member, MemberMap, MemberState, NodeName,
    SERVICE_ATTRIBUTE, Snapshot, Start,
};

/// The members that a list has, in the order of their names.
pub(super) enum Listed {
    /// All of them, shared with a snapshot.
    All(MemberMap),
    Matching(Vec<Arc<Member>>),
}

impl Listed {
    pub(super) fn new(snapshot: &Snapshot, filter: &MemberFilter) -> Self {
        if *filter == MemberFilter::default() {
            return Self::All(snapshot.members.clone());
        }
        Self::Matching(matching(snapshot, filter).into_iter().cloned().collect())
    }

    /// Returns the members whose names sort after this one, or all of them.
    pub(super) fn after(&self, name: Option<&NodeName>) -> Box<dyn Iterator<Item = &Arc<Member>> + '_> {
        match self {
            Self::All(members) => Box::new(members.after(name)),
            Self::Matching(members) => {
                let start = members.partition_point(|member| Some(&member.name) <= name);
                Box::new(members.iter().skip(start))
            }
        }
    }

    pub(super) fn contains(&self, name: &NodeName) -> bool {
        match self {
            Self::All(members) => members.contains_key(name),
            Self::Matching(members) => members.binary_search_by_key(&name, |member| &member.name).is_ok(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.after(None).next().is_none()
    }
}

/// Some members that include all those that match a filter.
type Candidates<'a> = Box<dyn Iterator<Item = &'a Arc<Member>> + 'a>;

/// Returns the members that match a filter, in the order of their names. It only looks at those in the filter's service,
/// daemon, topology or states, whichever are the fewest.
pub(super) fn matching<'a>(snapshot: &'a Snapshot, filter: &'a MemberFilter) -> Vec<&'a Arc<Member>> {
    let members = &snapshot.members;
    let census = members.census();
    let mut choices: Vec<(usize, Candidates<'a>)> = vec![(members.len(), Box::new(members.values()))];

    for (_, service) in filter.attributes.iter().filter(|(key, _)| key == SERVICE_ATTRIBUTE) {
        choices.push((census.service(service).instances, Box::new(members.instances(service))));
    }
    for (_, daemon) in filter.attributes.iter().filter(|(key, _)| key == DAEMON_ATTRIBUTE) {
        choices.push((members.run_by(daemon).count(), Box::new(members.run_by(daemon))));
    }
    for topology in &filter.topologies {
        let others = members.reported_by(topology).filter(|member| !member.is_self);
        choices.push((census.topology(topology).states.total(), Box::new(others.chain(snapshot.local()))));
    }
    // Finding the members that are up takes reading them all.
    if !filter.states.is_empty() && !filter.states.contains(&MemberState::Up) {
        let states = BTreeSet::from_iter(&filter.states);
        let count = states.iter().map(|state| census.states().of(**state)).sum();
        choices.push((count, Box::new(states.into_iter().flat_map(|state| members.in_state(*state)))));
    }

    let fewest = choices.into_iter().min_by_key(|(count, _)| *count);
    let candidates = fewest.into_iter().flat_map(|(_, candidates)| candidates);
    let mut matching = Vec::from_iter(candidates.filter(|member| filter.matches(member)));
    matching.sort_by_key(|member| &member.name);
    matching
}

/// Knows which members a stream's client has. It shares them with the log, and only stores what has changed since the
/// stream last caught up, so its size doesn't depend on the cluster's.
pub(super) struct StreamSelection {
    filter: MemberFilter,
    log: EventLog,
    /// The client has those of these members that match, apart from the `exceptions`.
    members: MemberMap,
    /// Whether the client may have a member, where that differs from what `members` says.
    exceptions: BTreeMap<NodeName, bool>,
}

impl StreamSelection {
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

    /// Returns the matching members for a resync, which are then the ones that the client has.
    pub(super) fn resync(&mut self, snapshot: &Snapshot) -> Listed {
        self.start_from(snapshot);
        Listed::new(snapshot, &self.filter)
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
    use crate::api::tests::fake_host::{bare_member, event, reported_member, snapshot};

    #[test]
    fn each_way_to_find_the_matching_members_agrees_with_a_scan() {
        let members = (0..60_usize).map(|number| {
            let state = [Up, Down, Up, MemberState::Leaving, Up][number % 5];
            let topology = if number % 7 == 0 { "few" } else { "most" };
            let mut member = reported_member(
                &format!("n{number}@h"),
                state,
                topology,
                cluster_core::ConnectionState::None,
            );
            let service = if number % 11 == 0 { "db" } else { "web" };
            let daemon = ["a@h", "b@h", "c@h"][number % 3];
            member.attributes = [("service", service), ("daemon_node", daemon)].into_iter().collect();
            member.is_self = number == 14;
            member
        });
        let snapshot = snapshot(1, members);

        for query in [
            "state=up",
            "state=leaving,down,leaving",
            "topology=few",
            "topology=most",
            "topology=few&topology=most",
            "service=DB&topology=most",
            "service=web&state=down",
            "attribute=daemon_node=a@h",
            "attribute=daemon_node=b@h&service=web",
        ] {
            let mut filter = MemberFilter::default();
            for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
                filter.add(name, value).unwrap();
            }
            let expected = Vec::from_iter(snapshot.members.values().filter(|member| filter.matches(member)));
            assert!(!expected.is_empty());
            assert_eq!(matching(&snapshot, &filter), expected, "{query}");

            let listed = Listed::new(&snapshot, &filter);
            assert_eq!(Vec::from_iter(listed.after(Some(&expected[0].name))), expected[1..], "{query}");
            assert!(snapshot.members.values().all(|it| listed.contains(&it.name) == filter.matches(it)));
        }
    }

    #[test]
    fn a_stream_hears_when_a_member_stops_matching_and_stores_nothing_once_it_has_caught_up() {
        let mut members = snapshot(0, [bare_member("a@h", Up), bare_member("b@h", Down)]);
        let options = LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: 16 };
        let log = EventLog::new(options, members.clone());
        let mut filter = MemberFilter::default();
        filter.add("state", "up").unwrap();
        let mut selection = StreamSelection::new(filter, &log, Some(log.cursor())).unwrap();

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
