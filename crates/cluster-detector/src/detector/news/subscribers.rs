//! Daemons that get our news without being living members, such as watchers.
//!
//! *News* is the local node's description and our alerts about dead peers. We can't tell when such a daemon goes away,
//! so its ping only subscribes it for a limited time, the *lease*.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use crate::{
    datagram::{PeerAddress, Transport},
    timing::RENEWAL_PERIOD,
};

/// How long a ping subscribes its sender for. One renewal period covers 640 members, because a daemon renews at most 16
/// subscriptions per interval. This gives it time to get around to 5,000.
const LEASE: Duration = RENEWAL_PERIOD.saturating_mul(9);
/// Maximum number of subscribers. Any others notice changes through the digest.
const SUBSCRIBERS_MAX: usize = 8_192;

/// Subscribers, each with the end of its lease.
#[derive(Debug, Default)]
pub(crate) struct Subscribers(BTreeMap<PeerAddress, Instant>);

impl Subscribers {
    /// Adds or renews a subscriber. TCP can't be used to subscribe, because idle connections get closed.
    pub(crate) fn insert(&mut self, subscriber: PeerAddress, now: Instant) {
        let has_room = self.0.len() < SUBSCRIBERS_MAX || self.0.contains_key(&subscriber);
        if has_room && subscriber.transport == Transport::Udp {
            self.0.insert(subscriber, now + LEASE);
        }
    }

    pub(crate) fn remove(&mut self, subscriber: PeerAddress) {
        self.0.remove(&subscriber);
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, end| now < *end);
    }

    pub(crate) fn destinations(&self) -> impl Iterator<Item = PeerAddress> {
        self.0.keys().copied()
    }
}
