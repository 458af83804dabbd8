//! One daemon's services, and how they travel in datagrams.

use std::collections::BTreeMap;

use cluster_core::{Node, NodeName};

use crate::message::{Body, NodeId, Service};

/// The most services that a daemon can have.
pub const SERVICES_MAX: usize = 256;
/// The room for services in a datagram. The rest is for headers.
const PAGE_BYTES: usize = 1_050;

/// Some services, with the digest that their daemon announces for them.
#[derive(Debug, Clone, Default)]
pub(super) struct ServiceList {
    nodes: BTreeMap<NodeName, Node>,
    /// The sum of the services' versions, so their order doesn't matter. It's 0 for an empty list.
    digest: u64,
}

/// The pages that have arrived for one digest. They may be the changes, or the whole list.
#[derive(Debug, Default)]
pub(super) struct IncomingPages {
    digest: u64,
    /// A service that [has left](Node::has_left) stands for its removal.
    nodes: BTreeMap<NodeName, Node>,
}

impl ServiceList {
    pub(super) fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        Self::default().with_changes(nodes)
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn get(&self, name: &NodeName) -> Option<&Node> {
        self.nodes.get(name)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.keys()
    }

    /// Returns the services that are new or different, and those that are gone, marked as having left.
    pub(super) fn changes_since(&self, earlier: &Self) -> Vec<Node> {
        let gone = earlier.nodes.values().filter(|node| self.get(node.name()).is_none());
        let changed = self.nodes.values().filter(|node| earlier.get(node.name()) != Some(node));
        gone.map(|node| node.clone().with_left()).chain(changed.cloned()).collect()
    }

    /// Returns the messages that carry the whole list. They name its `daemon`, unless that sends them itself.
    pub(super) fn pages(&self, daemon: Option<NodeId>) -> Vec<Body> {
        self.pages_with(self.nodes.values().cloned(), daemon)
    }

    /// Splits some services into messages that each fit in a datagram, and that have this list's digest.
    pub(super) fn pages_with(
        &self,
        nodes: impl IntoIterator<Item = Node>,
        daemon: Option<NodeId>,
    ) -> Vec<Body> {
        let mut pages: Vec<Vec<Service>> = Vec::new();
        let mut room = 0;
        for service in nodes.into_iter().map(Service) {
            let bytes = service.encoded_bytes_max();
            match pages.last_mut() {
                Some(page) if bytes <= room => page.push(service),
                _ => {
                    pages.push(vec![service]);
                    room = PAGE_BYTES;
                }
            }
            room = room.saturating_sub(bytes);
        }
        pages.into_iter().map(|services| Body::Services { digest: self.digest, services, daemon }).collect()
    }

    fn with_changes(mut self, nodes: impl IntoIterator<Item = Node>) -> Self {
        for node in nodes {
            if let Some(earlier) = self.nodes.remove(node.name()) {
                self.digest = self.digest.wrapping_sub(Service::version(&earlier));
            }
            if !node.has_left() {
                self.digest = self.digest.wrapping_add(Service::version(&node));
                self.nodes.insert(node.name().clone(), node);
            }
        }
        self
    }
}

impl IncomingPages {
    /// Adds a page. One for another digest replaces the earlier ones.
    pub(super) fn add(&mut self, digest: u64, services: &[Service]) {
        // At most, every service is removed, and as many are added.
        if digest != self.digest || self.nodes.len() > 2 * SERVICES_MAX {
            *self = Self { digest, nodes: BTreeMap::new() };
        }
        self.nodes.extend(services.iter().map(|Service(node)| (node.name().clone(), node.clone())));
    }

    /// Returns the list with this digest, if the pages amount to it, either as changes to the `known` list or alone.
    pub(super) fn take_list(&mut self, known: &ServiceList, digest: u64) -> Option<ServiceList> {
        if digest == 0 {
            return Some(ServiceList::default());
        }

        let bases = [known.clone(), ServiceList::default()];
        let mut lists = bases.into_iter().map(|base| base.with_changes(self.nodes.values().cloned()));
        let list = lists.find(|list| list.digest == digest && list.nodes.len() <= SERVICES_MAX)?;
        self.nodes.clear();
        Some(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_BYTES_MAX, DESCRIPTION_BYTES_MAX, Message, Sessions, message::Revision};

    fn service(index: usize, bytes: usize) -> Node {
        Node::try_new(&format!("s{index}@h")).unwrap().attribute("k", &"x".repeat(bytes))
    }

    fn receive(incoming: &mut IncomingPages, pages: &[Body]) {
        for page in pages {
            let Body::Services { digest, services, .. } = page else { panic!("{page:?}") };
            incoming.add(*digest, services);
        }
    }

    #[test]
    fn each_page_fits_in_a_datagram() {
        for bytes in [0, 1, 17, 100, 330, 510, DESCRIPTION_BYTES_MAX] {
            let failing =
                |index| service(index, bytes).with_incarnation(u64::MAX).with_failure(&"x".repeat(bytes));
            for page in ServiceList::new((0..SERVICES_MAX).map(failing)).pages(Some(NodeId(u64::MAX))) {
                let revision = Revision { run: u32::MAX, number: u32::MAX };
                let message = Message::new(NodeId(u64::MAX), Some(u64::MAX), revision, page);
                assert!(message.encode().len() + Sessions::OVERHEAD_BYTES <= DATAGRAM_BYTES_MAX, "{bytes}");
            }
        }
    }

    #[test]
    fn a_list_only_counts_once_all_its_pages_have_arrived_in_any_order() {
        let list = ServiceList::new((0..30).map(|index| service(index, 100)));
        let pages = list.pages(None);
        let mut incoming = IncomingPages::default();

        receive(&mut incoming, &pages[1..]);
        assert!(incoming.take_list(&ServiceList::default(), list.digest()).is_none());
        receive(&mut incoming, &pages[..2]);
        assert_eq!(incoming.take_list(&ServiceList::default(), list.digest()).unwrap().nodes, list.nodes);
    }

    #[test]
    fn changes_only_apply_to_the_list_that_they_were_made_from() {
        let first = ServiceList::new([service(1, 0), service(2, 0)]);
        let second = ServiceList::new([service(2, 0), service(3, 0)]);
        let third = ServiceList::new([service(2, 5), service(3, 0)]);
        let mut incoming = IncomingPages::default();

        receive(&mut incoming, &third.pages_with(third.changes_since(&second), None));
        assert!(incoming.take_list(&first, third.digest()).is_none());
        assert_eq!(incoming.take_list(&second, third.digest()).unwrap().nodes, third.nodes);

        // The whole list replaces any other.
        receive(&mut incoming, &third.pages(None));
        assert_eq!(incoming.take_list(&first, third.digest()).unwrap().nodes, third.nodes);
    }

    #[test]
    fn a_list_beyond_the_limit_is_refused() {
        let list = ServiceList::new((0..=SERVICES_MAX).map(|index| service(index, 0)));
        let mut incoming = IncomingPages::default();
        receive(&mut incoming, &list.pages(None));
        assert!(incoming.take_list(&ServiceList::default(), list.digest()).is_none());
    }
}
