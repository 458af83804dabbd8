//! The nodes that one finder has reported.
//!
//! A topology delays its removals, and distrusts an empty list. Here, a complete list applies at once, because a port that is
//! no longer listed may already belong to something else.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_core::{Completeness, Found, Node, NodeList, NodeName, PARTS_MAX, Reason, Report};

use crate::{
    desired::{DesiredNode, ServiceTemplate},
    limits::SERVICES_MAX,
};

/// How many nodes are remembered. Those that don't run wait for a place.
pub(super) const LISTED_MAX: usize = 4 * SERVICES_MAX;

type Part = Option<Arc<str>>;

#[derive(Debug)]
pub(super) struct FoundList {
    /// A new name applies from the next template on.
    pub(super) finder: Arc<str>,
    template: Arc<dyn ServiceTemplate>,
    nodes: BTreeMap<(NodeName, Part), Listed>,
    /// The parts that the running strategy has mentioned. Any other is left from its earlier options.
    parts: BTreeSet<Part>,
    /// Whether nodes were dropped since the last complete list, because there were too many.
    pub(super) has_overflowed: bool,
}

/// A reported node, and the service that it would be.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) found: Arc<Found>,
    pub(super) service: Result<DesiredNode, Reason>,
}

impl FoundList {
    pub(super) fn new(finder: &str, template: Arc<dyn ServiceTemplate>) -> Self {
        Self {
            finder: finder.into(),
            template,
            nodes: BTreeMap::new(),
            parts: BTreeSet::new(),
            has_overflowed: false,
        }
    }

    /// Returns the nodes in the order of their names. One that several parts report only appears once.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &Listed> {
        let mut previous = None;
        self.nodes.iter().filter(move |((name, _), _)| previous.replace(name) != Some(name)).map(|(_, it)| it)
    }

    /// Applies other options to the same nodes.
    pub(super) fn set_template(&mut self, template: Arc<dyn ServiceTemplate>) {
        self.template = template;
        for ((_, part), listed) in std::mem::take(&mut self.nodes) {
            self.insert(listed.found.node.clone(), part);
        }
    }

    /// Notes that the strategy has started, and may have other parts than before.
    pub(super) fn handle_start(&mut self) {
        self.parts.clear();
    }

    pub(super) fn handle_report(&mut self, report: &Report) {
        let (part, added) = match report {
            Report::Reset(view) => (&view.part, &view.nodes),
            Report::Apply(changes) => (&changes.part, &changes.upserts),
        };
        if self.parts.len() < PARTS_MAX {
            self.parts.insert(part.clone());
        }

        match report {
            Report::Reset(view) if view.completeness == Completeness::Complete => {
                let listed = names(&view.nodes);
                self.has_overflowed = false;
                self.nodes.retain(|(name, its_part), _| {
                    if its_part == part { listed.contains(name) } else { self.parts.contains(its_part) }
                });
            }
            Report::Apply(changes) if !changes.removals.is_empty() => {
                let removed = names(&changes.removals);
                self.nodes.retain(|(name, its_part), _| {
                    !removed.contains(name) || (part.is_some() && its_part != part)
                });
            }
            Report::Reset(_) | Report::Apply(_) => {}
        }

        // The list was cleaned when it left the plugin, so all of its nodes can be decoded.
        for node in added.iter().filter_map(|record| record.to_node().ok()) {
            self.insert(node, part.clone());
        }
    }

    /// Adds or changes a node.
    pub(super) fn insert(&mut self, node: Node, part: Part) {
        let key = (node.name().clone(), part.clone());
        match self.nodes.get(&key) {
            Some(known) if known.found.node == node => return,
            None if self.nodes.len() >= LISTED_MAX => {
                self.has_overflowed = true;
                return;
            }
            Some(_) | None => {}
        }

        let found = Arc::new(Found { finder: Arc::clone(&self.finder), part, node });
        let service = self.template.service(&found.node);
        let service = service.map(|service| DesiredNode { found: Some(Arc::clone(&found)), ..service });
        self.nodes.insert(key, Listed { found, service });
    }
}

fn names(nodes: &NodeList) -> BTreeSet<NodeName> {
    nodes.iter().filter_map(|record| record.to_name().ok()).collect()
}
