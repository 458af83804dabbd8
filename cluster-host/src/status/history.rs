//! A node's last events, which the log keeps for a while after the node has left.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::BuildHasher as _,
};

use cluster_core::{Event, EventLog, NodeName, host_and_port};
use parking_lot::Mutex;

/// How many events to return for each node. That covers a restart or two.
const EVENTS_MAX: usize = 10;
/// How many nodes to return events for. An address in Kubernetes can pass through many pods.
const NODES_MAX: usize = 16;

/// Finds a log's events by node and by host. It only catches up when it's asked, so it costs nothing if nobody does.
#[derive(Debug, Default)]
pub(crate) struct EventIndex(Mutex<Revisions>);

#[derive(Debug, Default)]
struct Revisions {
    /// The events' revisions in order, by the hash of their node's name, and by those of its hosts.
    by_hash: HashMap<u64, Vec<u64>>,
    /// The index has the events after the first of these revisions, up to the second.
    after: u64,
    last: u64,
}

impl EventIndex {
    /// Returns the last events of the node with this name, or of the latest nodes at this address, oldest first.
    pub(crate) fn last_events(&self, log: &EventLog, wanted: &str) -> Vec<Event> {
        let mut revisions = self.0.lock();
        revisions.catch_up(log);

        // A removal has no member, so only an earlier event can show that its node was at the address.
        let mut nodes = BTreeSet::<NodeName>::new();
        for event in revisions.newest_first(log, host_and_port(wanted).0) {
            if let Some(node) = event.node
                && (node.as_str() == wanted || event.member.is_some_and(|member| member.is_at(wanted)))
            {
                nodes.insert(node);
            }
            if nodes.len() == NODES_MAX {
                break;
            }
        }

        let mut events = BTreeMap::new();
        for node in &nodes {
            let own = revisions.newest_first(log, node.as_str()).filter(|it| it.node.as_ref() == Some(node));
            events.extend(own.take(EVENTS_MAX).map(|event| (event.revision, event.published())));
        }
        events.into_values().collect()
    }
}

impl Revisions {
    fn catch_up(&mut self, log: &EventLog) {
        loop {
            // Starting over is the simplest way to drop the expired events, and is rare enough once they're the majority.
            let oldest = log.oldest().revision;
            if oldest.saturating_sub(self.after) > self.last.saturating_sub(oldest) {
                *self = Self { by_hash: HashMap::new(), after: oldest, last: oldest };
            }

            let Some(batch) = log.batch_after(self.last) else { return };
            for (revision, event) in batch.iter() {
                self.add(revision, event);
            }
            self.last = batch.last();
        }
    }

    fn add(&mut self, revision: u64, event: &Event) {
        let Some(node) = &event.node else { return };
        let addresses = event.member.iter().flat_map(|member| member.addresses.iter());
        let hosts = addresses.map(|address| host_and_port(address).0).chain([node.host()]);
        for text in hosts.chain([node.as_str()]) {
            let revisions = self.by_hash.entry(self.hash(text)).or_default();
            if revisions.last() != Some(&revision) {
                revisions.push(revision);
            }
        }
    }

    /// Returns the retained events of a node or a host, and of any other with the same hash.
    fn newest_first(&self, log: &EventLog, text: &str) -> impl Iterator<Item = Event> {
        let revisions = self.by_hash.get(&self.hash(text)).into_iter().flatten().rev();
        revisions.map_while(|revision| log.batch_after(revision - 1)?.events().first().cloned())
    }

    /// A name with an IPv6 address looks like an address itself, so each text is reduced to what a query would be.
    fn hash(&self, text: &str) -> u64 {
        self.by_hash.hasher().hash_one(host_and_port(text).0)
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::{Epoch, LogOptions, Snapshot};
    use serde_json::json;

    use super::*;

    fn event(revision: u64, node: &str, address: Option<&str>) -> Event {
        let at = "2026-01-01T00:00:00Z";
        let member = address.map(|address| {
            json!({
                "name": node, "self": false, "state": "up", "incarnation": null, "addresses": [address],
                "attributes": {}, "topologies": [], "since": at, "reason": null,
            })
        });
        let event = json!({
            "revision": revision, "type": "node_updated", "node": node, "member": member, "topology": null,
            "reason": null, "at": at,
        });
        serde_json::from_str(&event.to_string()).unwrap()
    }

    #[test]
    fn follows_the_log_as_events_arrive_and_expire() {
        let options = LogOptions { epoch: Epoch(1), revision: 100, retention_events_max: 15 };
        let log = EventLog::new(options, Snapshot::default());
        let publish =
            |node, address| log.publish([event(log.revision() + 1, node, address)], Snapshot::default());
        let index = EventIndex::default();
        let find = |wanted| Vec::from_iter(index.last_events(&log, wanted).iter().map(|it| it.revision));

        publish("a@h", Some("10.0.0.1:80"));
        assert_eq!(find("a@h"), [101]);
        publish("a@h", None);
        publish("b@fd00::1", Some("10.0.0.1:81"));
        assert_eq!(find("10.0.0.1"), [101, 102, 103]);
        assert_eq!(find("10.0.0.1:80"), [101, 102]);
        assert_eq!([find("b@fd00::1"), find("fd00::1"), find("[fd00::1]")], [[103]; 3]);

        (0..14).for_each(|_| publish("c@h", Some("10.0.0.3:80")));
        assert_eq!(find("10.0.0.1"), [103]);
        assert_eq!(find("c@h"), Vec::from_iter(108..=117));

        (0..100).for_each(|_| publish("d@h", None));
        assert!(find("c@h").is_empty());
        assert_eq!(find("d@h"), Vec::from_iter(208..=217));
        assert_eq!(index.0.lock().by_hash.len(), 2, "only the last node and its host remain");
    }
}
