//! One daemon's services, and how they travel in datagrams.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::{Node, NodeName};

use crate::message::{Body, NodeId, Service, ServiceTags};

/// The most services that a daemon can have.
pub const SERVICES_MAX: usize = 256;
/// The room for services in a datagram. The rest is for headers.
const PAGE_BYTES: usize = 1_050;
/// The most pages in answer to a request that says what it has. They have to fit in a TCP connection's queue, beside the acks.
/// The next request fetches the rest.
const ANSWER_PAGES_MAX: usize = 48;

/// Some services, with the digest that their daemon announces for them.
#[derive(Debug, Clone, Default)]
pub(super) struct ServiceList {
    entries: BTreeMap<NodeName, Entry>,
    /// The sum of the services' versions, so their order doesn't matter. It's 0 for an empty list.
    digest: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    version: u64,
    node: Node,
}

/// Our copy of a list while it doesn't add up to its daemon's digest.
///
/// A page never has to be thrown away, because whatever is wrong in the copy gets corrected by the next request.
#[derive(Debug)]
pub(super) struct Draft {
    /// The last complete list, with all the pages since.
    amended: ServiceList,
    /// Only the pages with the digest that came last. If those are a whole list, it says what's gone by leaving that out.
    latest: ServiceList,
    latest_digest: u64,
}

impl ServiceList {
    pub(super) fn new(nodes: impl IntoIterator<Item = Node>) -> Self {
        let mut list = Self::default();
        for node in nodes {
            list.apply(Entry::new(node));
        }
        list
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn get(&self, name: &NodeName) -> Option<&Node> {
        self.entries.get(name).map(|entry| &entry.node)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.entries.keys()
    }

    /// Returns the services that are new or different, and those that are gone, marked as having left.
    pub(super) fn changes_since(&self, earlier: &Self) -> Vec<Node> {
        let gone = earlier.nodes().filter(|node| self.get(node.name()).is_none());
        let changed = self.nodes().filter(|node| earlier.get(node.name()) != Some(node));
        gone.map(|node| node.clone().with_left()).chain(changed.cloned()).collect()
    }

    /// Whether the whole list travels in one datagram.
    pub(super) fn fits_in_page(&self) -> bool {
        self.pages_with(self.nodes().cloned(), None).len() <= 1
    }

    /// Returns what a request has to say to be spared these services.
    pub(super) fn tags(&self, salt: u64) -> ServiceTags {
        ServiceTags::new(salt, self.entries.values().map(|entry| Service::tag(entry.version, salt)))
    }

    /// Answers a request from a daemon that has the `known` services. The messages name the list's `daemon`, unless that
    /// sends them itself.
    pub(super) fn answer(&self, known: Option<&ServiceTags>, daemon: Option<NodeId>) -> Vec<Body> {
        let Some(known) = known else { return self.pages_with(self.nodes().cloned(), daemon) };
        let (salt, known) = (known.salt, known.to_set());

        let lacking =
            self.entries.values().filter(|entry| !known.contains(&Service::tag(entry.version, salt)));
        let mut pages = self.pages_with(lacking.map(|entry| entry.node.clone()), daemon);
        pages.truncate(ANSWER_PAGES_MAX);

        let obsolete = ServiceTags::new(salt, known.difference(&self.tags(salt).to_set()).copied());
        if !obsolete.tags.is_empty() {
            let obsolete = Some(obsolete);
            pages.push(Body::Services { digest: self.digest, services: Vec::new(), daemon, obsolete });
        }
        pages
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
        let page = |services| Body::Services { digest: self.digest, services, daemon, obsolete: None };
        pages.into_iter().map(page).collect()
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.entries.values().map(|entry| &entry.node)
    }

    /// Adds or replaces a service. One that [has left](Node::has_left) stands for its removal.
    fn apply(&mut self, entry: Entry) {
        let name = entry.node.name().clone();
        let earlier = if entry.node.has_left() {
            self.entries.remove(&name)
        } else {
            self.digest = self.digest.wrapping_add(entry.version);
            self.entries.insert(name, entry)
        };
        self.digest = self.digest.wrapping_sub(earlier.map_or(0, |earlier| earlier.version));
    }

    fn remove_tagged(&mut self, salt: u64, tags: &BTreeSet<[u8; 2]>) {
        for (_, entry) in self.entries.extract_if(.., |_, it| tags.contains(&Service::tag(it.version, salt)))
        {
            self.digest = self.digest.wrapping_sub(entry.version);
        }
    }
}

impl Entry {
    fn new(node: Node) -> Self {
        Self { version: Service::version(&node), node }
    }
}

impl Draft {
    pub(super) fn new(known: &ServiceList) -> Self {
        Self { amended: known.clone(), latest: ServiceList::default(), latest_digest: 0 }
    }

    /// Returns the services that a request needn't ask for.
    pub(super) fn services(&self) -> &ServiceList {
        &self.amended
    }

    /// Adds a page of the list with this digest.
    pub(super) fn add(&mut self, digest: u64, services: &[Service], obsolete: Option<&ServiceTags>) {
        if digest != self.latest_digest {
            (self.latest, self.latest_digest) = (ServiceList::default(), digest);
        }
        if let Some(obsolete) = obsolete {
            self.amended.remove_tagged(obsolete.salt, &obsolete.to_set());
        }
        for Service(node) in services {
            let entry = Entry::new(node.clone());
            self.latest.apply(entry.clone());
            self.amended.apply(entry);
        }

        // At most, every service has been replaced by another. The tags of any more wouldn't fit in a request.
        if self.amended.entries.len().max(self.latest.entries.len()) > 2 * SERVICES_MAX {
            *self = Self::new(&ServiceList::default());
        }
    }

    /// Takes the list with this digest, if the pages amount to it.
    pub(super) fn take_list(&mut self, digest: u64) -> Option<ServiceList> {
        let mut lists = [&mut self.amended, &mut self.latest].into_iter();
        lists.find(|list| list.digest == digest && list.entries.len() <= SERVICES_MAX).map(std::mem::take)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_BYTES_MAX, DESCRIPTION_BYTES_MAX, Message, Sessions, message::Revision};

    fn service(index: usize, bytes: usize) -> Node {
        Node::try_new(&format!("s{index}@h")).unwrap().attribute("k", &"x".repeat(bytes))
    }

    fn receive<'a>(draft: &mut Draft, pages: impl IntoIterator<Item = &'a Body>) {
        for page in pages {
            let Body::Services { digest, services, obsolete, .. } = page else { panic!("{page:?}") };
            draft.add(*digest, services, obsolete.as_ref());
        }
    }

    fn is_complete(draft: &mut Draft, list: &ServiceList) -> bool {
        draft.take_list(list.digest()).is_some_and(|taken| taken.entries == list.entries)
    }

    #[test]
    fn each_message_fits_in_a_datagram() {
        let daemon = Some(NodeId(u64::MAX));
        let known = ServiceList::new((0..2 * SERVICES_MAX).map(|index| service(index, 0))).tags(u64::MAX);
        for bytes in [0, 1, 17, 100, 330, 510, DESCRIPTION_BYTES_MAX] {
            let failing =
                |index| service(index, bytes).with_incarnation(u64::MAX).with_failure(&"x".repeat(bytes));
            let list = ServiceList::new((0..SERVICES_MAX).map(failing));
            let request = Body::ServicesRequest { daemon, known: Some(known.clone()) };

            for body in [list.answer(None, daemon), list.answer(Some(&known), daemon), vec![request]].concat()
            {
                let revision = Revision { run: u32::MAX, number: u32::MAX };
                let message = Message::new(NodeId(u64::MAX), Some(u64::MAX), revision, body);
                assert!(message.encode().len() + Sessions::OVERHEAD_BYTES <= DATAGRAM_BYTES_MAX, "{bytes}");
            }
        }
    }

    #[test]
    fn a_list_only_counts_once_all_its_pages_have_arrived_in_any_order() {
        let list = ServiceList::new((0..30).map(|index| service(index, 100)));
        let pages = list.answer(None, None);
        let mut draft = Draft::new(&ServiceList::default());

        receive(&mut draft, &pages[1..]);
        assert!(!is_complete(&mut draft, &list));
        receive(&mut draft, &pages[..2]);
        assert!(is_complete(&mut draft, &list));
    }

    #[test]
    fn changes_only_add_up_with_the_list_that_they_were_made_from() {
        let first = ServiceList::new([service(1, 0), service(2, 0)]);
        let second = ServiceList::new([service(2, 0), service(3, 0)]);
        let third = ServiceList::new([service(2, 5), service(3, 0)]);
        let changes = third.pages_with(third.changes_since(&second), None);
        let [mut behind, mut current] = [&first, &second].map(Draft::new);

        receive(&mut current, &changes);
        assert!(is_complete(&mut current, &third));
        receive(&mut behind, &changes);
        assert!(!is_complete(&mut behind, &third));

        // The whole list replaces any other.
        receive(&mut behind, &third.answer(None, None));
        assert!(is_complete(&mut behind, &third));
    }

    #[test]
    fn a_lost_removal_is_repaired_with_one_datagram_however_long_the_list_is() {
        let earlier = ServiceList::new((0..SERVICES_MAX).map(|index| service(index, 500)));
        let list = ServiceList::new((1..SERVICES_MAX).map(|index| service(index, 500)));
        let mut draft = Draft::new(&earlier);

        let pages = list.answer(Some(&draft.services().tags(1)), None);
        assert_eq!(pages.len(), 1);
        receive(&mut draft, &pages);
        assert!(is_complete(&mut draft, &list));
    }

    #[test]
    fn the_longest_list_arrives_in_small_steps_although_it_keeps_changing_and_pages_get_lost() {
        for seed in 0..5 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut draft = Draft::new(&ServiceList::default());
            // Before each request, one service is replaced by another, and that news is lost.
            let has_arrived = (0..30).any(|first| {
                let list = ServiceList::new((first..first + SERVICES_MAX).map(|index| service(index, 600)));
                let pages = list.answer(Some(&draft.services().tags(random.u64(..))), None);
                assert!(pages.len() < 64, "the queue of a TCP connection");
                receive(&mut draft, pages.iter().filter(|_| random.f64() >= 0.3));
                is_complete(&mut draft, &list)
            });
            assert!(has_arrived, "seed {seed}");
        }
    }

    #[test]
    fn a_list_beyond_the_limit_is_refused() {
        let list = ServiceList::new((0..=SERVICES_MAX).map(|index| service(index, 0)));
        let mut draft = Draft::new(&ServiceList::default());
        receive(&mut draft, &list.answer(None, None));
        assert!(!is_complete(&mut draft, &list));
    }
}
