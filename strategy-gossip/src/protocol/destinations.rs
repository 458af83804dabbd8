//! Addresses of the daemons that receive heartbeats by unicast, in addition to the configured ones.
//!
//! An address stays for an hour after its last heartbeat, even if its node has left. So a node that restarts,
//! and the parts of a split network, find each other again after the seed has ended. Deployments leave many such
//! *former* addresses, and a datagram to each one waits for ARP. So they receive the heartbeats in turn.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddrV4,
    time::{Duration, Instant},
};

use super::peers::PEERS_MAX;

const KEPT_FOR: Duration = Duration::from_hours(1);
/// Number of former addresses that receive one heartbeat.
const FORMER_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Destinations {
    /// Addresses, each with the time from which it is a former one.
    addresses: BTreeMap<SocketAddrV4, Instant>,
    /// Former address that has received the last heartbeat.
    last_former: Option<SocketAddrV4>,
    /// Addresses that wait for their first heartbeat, and whether the groups receive it too.
    introductions: (BTreeSet<SocketAddrV4>, bool),
}

impl Destinations {
    /// Adds or renews an address for a time. Returns whether it is new, or was a former one.
    pub(super) fn learn(&mut self, address: SocketAddrV4, timeout: Duration, now: Instant) -> bool {
        let has_room = self.addresses.len() < PEERS_MAX || self.addresses.contains_key(&address);
        has_room && self.addresses.insert(address, now + timeout).is_none_or(|until| until <= now)
    }

    /// Requests one heartbeat for a daemon that may not know the local node. A heartbeat to all for each new node would
    /// make the cost of a join grow with the square of the cluster.
    pub(super) fn introduce(&mut self, address: SocketAddrV4, has_groups: bool) {
        if self.introductions.0.len() < PEERS_MAX {
            self.introductions.0.insert(address);
            self.introductions.1 |= has_groups;
        }
    }

    pub(super) fn take_introductions(&mut self) -> Option<(Vec<SocketAddrV4>, bool)> {
        let (addresses, has_groups) = std::mem::take(&mut self.introductions);
        (!addresses.is_empty()).then(|| (Vec::from_iter(addresses), has_groups))
    }

    /// Makes an address a former one, because its node has left.
    pub(super) fn retire(&mut self, address: SocketAddrV4, now: Instant) {
        self.addresses.entry(address).and_modify(|until| *until = now);
    }

    /// Returns the addresses of the living daemons.
    pub(super) fn current(&self, now: Instant) -> Vec<SocketAddrV4> {
        self.addresses.iter().filter(|(_, until)| now < **until).map(|(address, _)| *address).collect()
    }

    /// Returns the current addresses, and the next former ones.
    pub(super) fn for_heartbeat(&mut self, now: Instant) -> Vec<SocketAddrV4> {
        self.addresses.retain(|_, until| now.saturating_duration_since(*until) < KEPT_FOR);
        let former = self.addresses.iter().filter(|(_, until)| **until <= now).map(|(address, _)| *address);
        let (earlier, later): (Vec<_>, Vec<_>) =
            former.partition(|address| Some(*address) <= self.last_former);
        let mut addresses = self.current(now);
        for address in later.into_iter().chain(earlier).take(FORMER_MAX) {
            self.last_former = Some(address);
            addresses.push(address);
        }
        addresses
    }
}
