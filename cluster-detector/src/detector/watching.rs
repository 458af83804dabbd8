//! Watchers. A *watcher* is a daemon without a node, such as that of a proxy. It is in no ring, and is never a witness.
//!
//! It pings the members in turn. Each ping also subscribes it to the alerts and the descriptions that this member
//! sends to all. So it learns of a change together with the members. Its own pings find the rest: a lost message,
//! and the death of a node that no other member observes.

use std::time::Instant;

use cluster_datagram::Endpoint;

use super::{Detector, RING_INTERVAL};
use crate::{
    message::{Body, NodeId},
    peers::around,
};

/// Number of living members, and of other ones, that a watcher pings in one `RING_INTERVAL`.
const ALIVE_PINGS_MAX: usize = 16;
const SILENT_PINGS_MAX: usize = 8;
/// Rounds after which a ping without an answer starts a probe. By default, they allow a round trip of 200 ms.
const ANSWER_ROUNDS: u32 = 4;
/// Number of turns that a subscription lasts, so that lost pings do not end it.
const LEASE_TURNS: usize = 8;

impl Detector {
    /// Returns the ping of a watcher.
    pub(super) fn watch_request(&self) -> Body {
        let intervals = LEASE_TURNS * (1 + self.peers.alive().len() / ALIVE_PINGS_MAX);
        let lease = RING_INTERVAL.saturating_mul(u32::try_from(intervals).unwrap_or(u32::MAX));
        Body::Watch {
            lease_seconds: u32::try_from(lease.as_secs()).unwrap_or(u32::MAX),
            deaths: self.peers.deaths(),
        }
    }

    /// Pings the next members.
    pub(super) fn ping_in_turn(&mut self, now: Instant) {
        let late_at = now + self.round_time() * ANSWER_ROUNDS;
        let Some(sweep) = &mut self.sweep else { return };
        let (peers, probes) = (&self.peers, &self.probes);
        let last = peers.alive().get(&sweep.alive_position).copied();
        let alive =
            Vec::from_iter(around(peers.alive(), sweep.alive_position).chain(last).take(ALIVE_PINGS_MAX));
        let is_silent = |id: &NodeId| {
            !peers.alive().contains(id) && peers.get(*id).is_some_and(|it| it.liveness().is_some())
        };
        let (earlier, later): (Vec<_>, Vec<_>) =
            peers.ids().filter(is_silent).partition(|id| *id <= sweep.silent_position);
        let silent = Vec::from_iter(later.into_iter().chain(earlier).take(SILENT_PINGS_MAX));
        sweep.alive_position = alive.last().copied().unwrap_or(sweep.alive_position);
        sweep.silent_position = silent.last().copied().unwrap_or(sweep.silent_position);
        // With a long time-out, the answers to earlier pings are still awaited.
        if sweep.awaited.is_empty() {
            sweep.awaited.extend(alive.iter().filter(|id| !probes.contains_key(id)));
            sweep.late_at = Some(late_at);
        }
        let mut destinations = Vec::new();
        for route in alive.iter().filter_map(|id| Some(&peers.get(*id)?.route)) {
            destinations.extend(route.address().map(Endpoint::udp));
            destinations.extend(route.address().filter(|_| route.lacks_udp()).map(Endpoint::tcp));
        }
        self.ping(destinations, None);
        self.ping_once(&silent);
    }

    /// Probes the members whose answers are late.
    pub(super) fn probe_late_members(&mut self, now: Instant) {
        let Some(sweep) = &mut self.sweep else { return };
        if sweep.late_at.take_if(|late_at| *late_at <= now).is_some() {
            for id in std::mem::take(&mut sweep.awaited) {
                if self.peers.alive().contains(&id) {
                    self.start_probe(id);
                }
            }
        }
    }
}
