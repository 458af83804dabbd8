//! Decides which hold belongs to which local node, and keeps it with that node through any change of the configuration.
//!
//! A hold is named after its node's service and port. It only has the host in its name while another local node has the same
//! two. So a name can change, and the hold then has to move: it's saved under the new name before the old one is retired.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::{HoldName, LocalKey, Member, NodeName};

use super::Output;
use crate::holds::Holds;

/// A local node, with a name of its hold.
#[derive(Debug, Clone)]
pub(super) struct Holder {
    pub(super) key: LocalKey,
    pub(super) node: NodeName,
    pub(super) hold: HoldName,
}

impl Holder {
    /// Returns a saved local member, if it was held.
    pub(super) fn saved(member: &Member) -> Option<Self> {
        let saved = &member.evidence;
        if !saved.held {
            return None;
        }
        // Before 0.4, no name had a host.
        let derived = || HoldName::of(&member.own_description(), saved.instance.as_deref()).without_host();
        Some(Self {
            key: saved.instance.clone().map_or(LocalKey::ANCHOR, LocalKey::service),
            node: member.name.clone(),
            hold: saved.hold_name.as_deref().and_then(HoldName::parse).unwrap_or_else(derived),
        })
    }

    /// Returns the node that this one has become. Every daemon has an anchor, so that key says nothing about the application.
    fn successor<'a>(&self, nodes: &'a [Self]) -> Option<&'a Self> {
        let with_key = nodes.iter().find(|node| node.key == self.key && !node.key.is_anchor());
        with_key.or_else(|| nodes.iter().find(|node| node.node == self.node))
    }
}

/// Returns the name of each node's hold, which only has a host if it needs one.
pub(super) fn choose_names(specific: &[Holder]) -> Vec<HoldName> {
    let mut counts = BTreeMap::<HoldName, usize>::new();
    for holder in specific {
        *counts.entry(holder.hold.without_host()).or_default() += 1;
    }

    let names = specific.iter().map(|holder| {
        let short = holder.hold.without_host();
        if counts.get(&short) == Some(&1) { short } else { holder.hold.clone() }
    });
    names.collect()
}

/// Moves the holds to the nodes' new `names`, and returns what has to be stored.
pub(super) fn move_holds(
    holds: &mut Holds,
    before: &[Holder],
    specific: &[Holder],
    names: &[HoldName],
) -> Vec<Output> {
    // A hold goes with its node, and doesn't pass to another one that takes over the port.
    let mut inherited = BTreeMap::<&LocalKey, Vec<HoldName>>::new();
    for holder in before.iter().filter(|holder| holds.contains_key(&holder.hold)) {
        if let Some(successor) = holder.successor(specific) {
            inherited.entry(&successor.key).or_default().push(holder.hold.clone());
        }
    }
    let taken = BTreeSet::from_iter(inherited.values().flatten().cloned());

    // Any other hold goes to the nodes at its service and port, since those may just have been renamed.
    let mut moved = Holds::new();
    let mut old_names = BTreeSet::new();
    for (node, name) in specific.iter().zip(names) {
        let free = [node.hold.clone(), node.hold.without_host()].into_iter().filter(|it| !taken.contains(it));
        for old in inherited.remove(&node.key).into_iter().flatten().chain(free) {
            if let Some(reason) = holds.get(&old) {
                moved.entry(name.clone()).or_insert_with(|| reason.clone());
                old_names.insert(old);
            }
        }
    }

    let mut outputs = Vec::new();
    old_names.retain(|name| !moved.contains_key(name));
    for (name, reason) in moved {
        if holds.insert(name.clone(), reason.clone()).as_ref() != Some(&reason) {
            outputs.push(Output::SaveHold(name, Some(reason)));
        }
    }
    for name in old_names {
        holds.remove(&name);
        outputs.push(Output::RetireHold(name));
    }
    outputs
}
