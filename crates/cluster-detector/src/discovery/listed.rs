//! The nodes that a seed lists, but that have never answered us.
//!
//! The membership shows them as `discovered`, like the entries of any list. That is how a machine behind a firewall
//! knows that there is more to the cluster than it can reach.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use cluster_core::{Node, NodeName};

/// The same as the limit for candidates, which is what these nodes start out as.
const LISTED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Listed {
    entries: BTreeMap<NodeName, ListedEntry>,
    /// Whether the membership has the current list of silent nodes.
    is_reported: bool,
}

#[derive(Debug)]
struct ListedEntry {
    ip: IpAddr,
    stage: Stage,
    /// When we first asked the seeds again, if none has listed the node since.
    asked_at: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Its first probe is in flight. Nearly every node answers that, so the membership needn't hear of it yet.
    Probing,
    /// It has missed that probe.
    Silent,
    /// `allow` excludes it, so it isn't probed.
    Excluded,
}

impl Listed {
    pub(super) fn contains(&self, name: &NodeName) -> bool {
        self.entries.contains_key(name)
    }

    pub(super) fn is_silent(&self, name: &NodeName) -> bool {
        self.entries.get(name).is_some_and(|entry| entry.stage == Stage::Silent)
    }

    pub(super) fn has_silent(&self) -> bool {
        self.at(Stage::Silent).next().is_some()
    }

    /// Returns one of the nodes that `allow` excludes.
    pub(super) fn excluded(&self) -> Option<&NodeName> {
        self.at(Stage::Excluded).next().map(|(name, _)| name)
    }

    /// Adds or renews a node from a seed's list.
    pub(super) fn insert(&mut self, name: NodeName, ip: IpAddr, is_allowed: bool) {
        // Two seeds may reach a node at different addresses, so the first one stays.
        if let Some(entry) = self.entries.get_mut(&name)
            && is_allowed == (entry.stage != Stage::Excluded)
        {
            entry.asked_at = None;
            return;
        }

        self.remove(&name);
        if self.entries.len() < LISTED_MAX {
            let stage = if is_allowed { Stage::Probing } else { Stage::Excluded };
            self.entries.insert(name, ListedEntry { ip, stage, asked_at: None });
        }
    }

    pub(super) fn remove(&mut self, name: &NodeName) {
        self.is_reported &= !self.is_silent(name);
        self.entries.remove(name);
    }

    /// Notes that the seeds are being asked for their lists.
    pub(super) fn handle_request(&mut self, now: Instant) {
        for entry in self.entries.values_mut() {
            entry.asked_at.get_or_insert(now);
        }
    }

    /// Drops the nodes that no seed has listed within `timeout` of our request.
    pub(super) fn expire(&mut self, timeout: Duration, now: Instant) {
        let expired = self.entries.extract_if(.., |_, it| it.asked_at.is_some_and(|at| at + timeout <= now));
        for (_, entry) in expired {
            self.is_reported &= entry.stage != Stage::Silent;
        }
    }

    /// Returns all nodes that have missed their first probe, if that list has changed.
    pub(super) fn take_silent(&mut self, is_probing: impl Fn(&NodeName) -> bool) -> Option<Vec<Node>> {
        for (name, entry) in &mut self.entries {
            if entry.stage == Stage::Probing && !is_probing(name) {
                entry.stage = Stage::Silent;
                self.is_reported = false;
            }
        }
        if self.is_reported {
            return None;
        }

        self.is_reported = true;
        let silent = self.at(Stage::Silent);
        Some(silent.map(|(name, entry)| Node::new(name.clone()).address(&entry.ip.to_string())).collect())
    }

    fn at(&self, stage: Stage) -> impl Iterator<Item = (&NodeName, &ListedEntry)> {
        self.entries.iter().filter(move |(_, entry)| entry.stage == stage)
    }
}
