//! State of [watching](super::watching): the subscriptions at a member, and the pings of a watcher.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_datagram::Endpoint;

use crate::message::NodeId;

const LEASE_MAX: Duration = Duration::from_hours(1);
/// Maximum number of subscriptions at one member. Further watchers depend on their pings.
const WATCHERS_MAX: usize = 1_024;

/// Watchers that have subscribed to the local node, each with the end of its subscription.
#[derive(Debug, Default)]
pub(super) struct Watchers(BTreeMap<Endpoint, Instant>);

/// Pings of a watcher.
#[derive(Debug)]
pub(super) struct Sweep {
    /// Last living member that was pinged, and the last other one.
    pub(super) alive_position: NodeId,
    pub(super) silent_position: NodeId,
    /// Living members that have not answered the last pings, and the time at which their answers are late.
    pub(super) awaited: BTreeSet<NodeId>,
    pub(super) late_at: Option<Instant>,
}

impl Watchers {
    pub(super) fn subscribe(&mut self, watcher: Endpoint, lease_seconds: u32, now: Instant) {
        if self.0.len() < WATCHERS_MAX || self.contains(watcher) {
            self.0.insert(watcher, now + LEASE_MAX.min(Duration::from_secs(lease_seconds.into())));
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, end| now < *end);
    }

    pub(super) fn contains(&self, watcher: Endpoint) -> bool {
        self.0.contains_key(&watcher)
    }

    pub(super) fn endpoints(&self) -> impl Iterator<Item = Endpoint> {
        self.0.keys().copied()
    }
}

impl Sweep {
    pub(super) fn new(position: NodeId) -> Self {
        Self { alive_position: position, silent_position: position, awaited: BTreeSet::new(), late_at: None }
    }
}
