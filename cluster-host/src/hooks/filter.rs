//! A hook's filters: by event kind, topology and node name.

use std::{collections::BTreeSet, time::Instant};

use cluster_core::{Event, EventKind, Member, Scope, Snapshot, TopologyName, Unknown};
use wildmatch::WildMatch;

use crate::config::HookConfig;

/// An event must match every filter that is set.
#[derive(Debug)]
pub(super) struct Filter {
    events: Option<Vec<EventKind>>,
    topologies: Option<BTreeSet<String>>,
    nodes: Option<Vec<WildMatch>>,
}

impl Filter {
    pub(super) fn new(config: &HookConfig) -> Self {
        let events = config.events.as_ref();
        let nodes = config.nodes.as_ref();
        Self {
            events: events.map(|events| events.iter().copied().map(Into::into).collect()),
            topologies: config.topologies.as_ref().map(|names| names.iter().cloned().collect()),
            nodes: nodes.map(|patterns| patterns.iter().map(|pattern| WildMatch::new(pattern)).collect()),
        }
    }

    /// Returns why the hook's members are unknown, if they are.
    ///
    /// While the hook `is_starting`, it needs an answer from every topology. After that, the local node is enough,
    /// because the last survivor must remove the others from its file.
    pub(super) fn unknown(&self, snapshot: &Snapshot, is_starting: bool, now: Instant) -> Option<Unknown> {
        let is_named =
            |name: &TopologyName| self.topologies.as_ref().is_none_or(|it| it.contains(name.as_str()));
        let is_selected = |member: &&Member| {
            (member.is_self && !is_starting)
                || member.topologies.iter().any(|topology| is_named(&topology.name))
        };
        let members = || snapshot.members.values().map(AsRef::as_ref).filter(is_selected);
        // Gossip finds its nodes immediately, and only counts as answered after a full interval.
        let has_member =
            |name: &TopologyName| members().any(|it| it.topologies.iter().any(|of| of.name == *name));
        let is_complete =
            snapshot.topologies.iter().all(|(name, it)| it.answered || !is_named(name) || has_member(name));
        let has_answer = members().any(Member::is_up) && (is_complete || !is_starting);
        let members = &Vec::from_iter(members());
        Scope { members, has_answer, is_source: &is_named, may_match: &|_| false }.unknown(snapshot, now)
    }

    pub(super) fn matches(&self, event: &Event) -> bool {
        self.events.as_ref().is_none_or(|events| events.contains(&event.kind))
            && self.topologies.as_ref().is_none_or(|names| is_in_topology(event, names))
            && self.nodes.as_ref().is_none_or(|patterns| is_about_node(event, patterns))
    }
}

/// Returns whether an event belongs to one of the topologies, or is about a member of one.
///
/// An event about a removed node may name no topology. It matches too, since an extra event is better than a missed
/// one.
fn is_in_topology(event: &Event, names: &BTreeSet<String>) -> bool {
    let is_named = |name: &TopologyName| names.contains(name.as_str());
    match (&event.topology, &event.member) {
        (None, None) => event.node.is_some(),
        (topology, member) => {
            let mut of_member = member.iter().flat_map(|member| member.topologies.iter());
            topology.as_ref().is_some_and(is_named) || of_member.any(|topology| is_named(&topology.name))
        }
    }
}

fn is_about_node(event: &Event, patterns: &[WildMatch]) -> bool {
    event.node.as_ref().is_some_and(|node| patterns.iter().any(|pattern| pattern.matches(node.as_str())))
}
