//! Addresses of the daemons that receive heartbeats by unicast, in addition to the configured ones.
//!
//! An address stays for an hour after its last heartbeat, even if its node has left. So a node that restarts,
//! and the parts of a split network, find each other again after the seed has ended.

use std::{
    collections::BTreeMap,
    net::SocketAddrV4,
    time::{Duration, Instant},
};

use super::peers::PEERS_MAX;

const KEPT_FOR: Duration = Duration::from_hours(1);

/// Addresses, each with the time when it was last learned.
#[derive(Debug, Default)]
pub(super) struct Destinations(BTreeMap<SocketAddrV4, Instant>);

impl Destinations {
    /// Adds or renews an address. Returns whether it is new.
    pub(super) fn learn(&mut self, address: SocketAddrV4, now: Instant) -> bool {
        let has_room = self.0.len() < PEERS_MAX || self.0.contains_key(&address);
        has_room && self.0.insert(address, now).is_none()
    }

    /// Returns the addresses, and removes the old ones.
    pub(super) fn current(&mut self, now: Instant) -> Vec<SocketAddrV4> {
        self.0.retain(|_, at| now.saturating_duration_since(*at) < KEPT_FOR);
        self.0.keys().copied().collect()
    }
}
