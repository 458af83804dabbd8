//! What we know about one peer's services, and which of that the membership has yet to hear.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use cluster_core::{Node, NodeName, Observation, membership::SERVICES_WAIT_MAX};

use super::list::{IncomingPages, ServiceList};

/// How long the changes get to follow their digest, and how long the first request gets to be answered.
const REQUEST_WAIT_MIN: Duration = Duration::from_millis(100);
/// The longest time between two requests for a list. It's short, because under heavy loss most requests for a long list
/// fail, and the services are out of date meanwhile.
const REQUEST_WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct RemoteServices {
    /// The last list that has added up to the peer's digest.
    pub(super) list: ServiceList,
    pub(super) incoming: IncomingPages,
    /// The services that the membership has to be told are alive.
    unreported: BTreeSet<NodeName>,
    /// The services for which the membership wants fresh evidence. They aren't reported before the peer's next ack.
    unconfirmed: BTreeSet<NodeName>,
    /// The peer's own answer, while its first list is on its way.
    pub(super) deferred_answer: Option<Observation>,
    /// Whether none of the services was a member at the last refresh.
    pub(super) was_unused: bool,
}

/// A list that we're missing.
#[derive(Debug, Clone, Copy)]
pub(super) struct ListRequest {
    /// When to ask for it next.
    pub(super) due: Instant,
    wait: Duration,
    /// Since when the list has been missing.
    since: Instant,
}

impl RemoteServices {
    /// Brings the list in line with the peer's digest. Returns what has changed, or `None` if pages are missing.
    pub(super) fn update(&mut self, digest: u64) -> Option<Vec<Node>> {
        if self.list.digest() == digest {
            return Some(Vec::new());
        }

        let list = self.incoming.take_list(&self.list, digest)?;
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

    pub(super) fn report_all_again(&mut self) {
        self.unreported.extend(self.list.names().cloned());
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

impl ListRequest {
    /// Plans the first request. A peer sends its changes unasked, so only one whose list we have never had is asked at once.
    pub(super) fn new(has_list: bool, now: Instant) -> Self {
        Self { due: if has_list { now + REQUEST_WAIT_MIN } else { now }, wait: REQUEST_WAIT_MIN, since: now }
    }

    /// Whether the peer's own answer has waited long enough for the list.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        now >= self.since + SERVICES_WAIT_MAX
    }

    pub(super) fn postpone(&mut self, now: Instant) {
        self.wait = (2 * self.wait).min(REQUEST_WAIT_MAX);
        self.due = now + self.wait;
    }
}
