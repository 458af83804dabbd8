//! What we know about one peer's services, and which of that the membership has yet to hear.

use std::collections::BTreeSet;

use cluster_core::{Node, NodeName, Observation};

use super::list::{Draft, ServiceList};
use crate::message::{Service, ServiceTags};

#[derive(Debug, Default)]
pub(super) struct RemoteServices {
    /// The last list that has added up to the peer's digest.
    pub(super) list: ServiceList,
    /// Present once a page has arrived since.
    draft: Option<Box<Draft>>,
    /// The services that the membership has to be told are alive.
    unreported: BTreeSet<NodeName>,
    /// The services for which the membership wants fresh evidence. They aren't reported before the peer's next ack.
    unconfirmed: BTreeSet<NodeName>,
    /// The peer's own answer, while its first list is on its way.
    pub(super) deferred_answer: Option<Observation>,
    /// Whether none of the services was a member at the last refresh.
    pub(super) was_unused: bool,
}

impl RemoteServices {
    /// Adds a page of the list with this digest.
    pub(super) fn add_page(&mut self, digest: u64, services: &[Service], obsolete: Option<&ServiceTags>) {
        self.draft.get_or_insert_with(|| Box::new(Draft::new(&self.list))).add(digest, services, obsolete);
    }

    /// Returns the services that a request needn't ask for.
    pub(super) fn received(&self) -> &ServiceList {
        self.draft.as_ref().map_or(&self.list, |draft| draft.services())
    }

    /// Brings the list in line with the peer's digest. Returns what has changed, or `None` if pages are missing.
    pub(super) fn update(&mut self, digest: u64) -> Option<Vec<Node>> {
        if self.list.digest() == digest {
            // Changes come before their digest, so only a draft that has none can go.
            self.draft.take_if(|draft| draft.services().digest() == digest);
            return Some(Vec::new());
        }

        let list =
            if digest == 0 { ServiceList::default() } else { self.draft.as_mut()?.take_list(digest)? };
        self.draft = None;
        let changes = list.changes_since(&self.list);
        self.unreported.extend(changes.iter().map(|node| node.name().clone()));
        self.list = list;
        Some(changes)
    }

    pub(super) fn has_list(&self) -> bool {
        self.list.digest() != 0
    }

    pub(super) fn report_again(&mut self, name: &NodeName) {
        self.unreported.insert(name.clone());
    }

    pub(super) fn report_again_if(&mut self, is_due: impl Fn(&NodeName) -> bool) {
        self.unreported.extend(self.list.names().filter(|name| is_due(name)).cloned());
    }

    pub(super) fn await_ack(&mut self, name: &NodeName) {
        self.unconfirmed.insert(name.clone());
    }

    pub(super) fn handle_ack(&mut self) {
        self.unreported.append(&mut self.unconfirmed);
    }

    /// Takes the services that the membership has to hear of now.
    pub(super) fn take_unreported(&mut self) -> Vec<Node> {
        let names = std::mem::take(&mut self.unreported);
        names.difference(&self.unconfirmed).filter_map(|name| self.list.get(name)).cloned().collect()
    }
}
