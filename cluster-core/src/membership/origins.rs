//! Remembers where a member's addresses and attributes came from.
//!
//! A member merges what the lists report with what the node says about itself. After a restart we have to pull them
//! apart again, because each gets replaced at a different time.

use std::{collections::BTreeMap, sync::Arc};

use cluster_types::{Node, TopologyName};

use crate::members::member::{Member, Origins};

/// Works out what to save for a member, given its list entries and its heartbeats' addresses. Returns `None` if
/// everything has the same origin, and no list reports a failing check.
pub(super) fn save<'a>(
    member: &Member,
    lists: impl Iterator<Item = (&'a TopologyName, &'a Node)> + Clone,
    heartbeats: impl Iterator<Item = (TopologyName, Vec<String>)>,
    description: Option<&Node>,
) -> Option<Arc<Origins>> {
    // Without a list, it all comes from the node itself.
    lists.clone().next()?;
    let partial = lists.clone().filter(|(_, node)| !node.addresses().eq(member.addresses.iter()));
    let failures = lists.filter_map(|(name, node)| Some((name.clone(), node.failure()?.to_owned())));
    let origins = Origins {
        listed_addresses: BTreeMap::from_iter(partial.map(|(name, node)| (name.clone(), addresses(node)))),
        listed_failures: failures.collect(),
        heartbeat_addresses: heartbeats.collect(),
        ..own(description)
    };
    (origins != Origins::default()).then(|| Arc::new(origins))
}

/// Returns the origins that mark the parts of a description as the node's own.
pub(super) fn own(description: Option<&Node>) -> Origins {
    let keys = description.into_iter().flat_map(Node::attributes);
    Origins {
        own_addresses: description.map(addresses).unwrap_or_default(),
        own_attributes: keys.map(|(key, _)| key.to_owned()).collect(),
        ..Origins::default()
    }
}

fn addresses(node: &Node) -> Vec<String> {
    node.addresses().map(str::to_owned).collect()
}

/// Returns the saved local member with only the attributes that its sources have added.
pub(super) fn listed_local(member: &Member) -> Node {
    let origins = member.evidence.origins.as_ref();
    member.to_node(&[], |key| origins.is_some_and(|it| !it.is_own(key)))
}

/// Returns a saved member as a topology has reported it, and whether that report was a heartbeat.
///
/// The topology's configuration has no say in this, because it may name another strategy now.
pub(super) fn reported(member: &Member, topology: &TopologyName) -> (Node, bool) {
    let Some(origins) = &member.evidence.origins else {
        return (member.to_node(&member.addresses, |_| true), member.evidence.heartbeats_only);
    };
    if let Some(addresses) = origins.heartbeat_addresses.get(topology) {
        return (member.to_node(addresses, |key| origins.is_own(key)), true);
    }

    let addresses = origins.listed_addresses.get(topology).map_or(&*member.addresses, Vec::as_slice);
    let mut listed = member.to_node(addresses, |key| !origins.is_own(key));
    if let Some(failure) = origins.listed_failures.get(topology) {
        listed = listed.with_failure(failure);
    }
    (listed, false)
}

/// Returns a saved member as it has described itself. `is_listed` is whether only lists report it.
pub(super) fn described(member: &Member, is_listed: bool) -> Node {
    if is_listed && member.evidence.origins.is_none() {
        return member.to_node(&[], |_| false);
    }
    member.own_description()
}
