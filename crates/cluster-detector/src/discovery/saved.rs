//! The peers of the last day: more addresses to try, next to the seeds.
//!
//! Without them, a cluster whose seeds have been retired could never form again after a full shutdown, and two sites
//! with a seed each would stay apart once a long partition had removed their members.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::NodeName;
use serde::{Deserialize, Serialize};

use crate::{message::NodeId, peer::Peer};

/// How long a departed peer is remembered, counting only the daemon's running time. Serf's `reconnect_timeout` is the
/// same.
const SAVED_HOURS: u64 = 24;
/// How many peers are saved in addition to the members.
const SAVED_MAX: usize = 1_024;

/// One topology's recent peers, in the form in which they are written to disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeers {
    /// Each peer with the hours of running time until it is forgotten.
    peers: Vec<(NodeName, SavedPeer, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct SavedPeer {
    /// Its daemon's address.
    address: SocketAddr,
    /// Whether it said goodbye. If not, it may be running on the other side of a partition.
    #[serde(default)]
    has_left: bool,
}

/// Recent peers, each with the time at which it is forgotten.
#[derive(Debug, Default)]
pub(super) struct Recent(BTreeMap<NodeName, (SavedPeer, Instant)>);

impl Recent {
    /// Saves a peer for another day.
    pub(super) fn remember(&mut self, peer: &Peer, now: Instant) {
        if let Some(address) = peer.route.address() {
            let saved = SavedPeer { address, has_left: peer.has_left() };
            self.0.insert(peer.name.clone(), (saved, now + Duration::from_hours(SAVED_HOURS)));
        }
    }

    /// Returns the peers with their daemons' addresses.
    pub(super) fn addresses(&self, includes_left: bool) -> impl Iterator<Item = (NodeId, SocketAddr)> {
        let wanted = self.0.iter().filter(move |(_, (saved, _))| includes_left || !saved.has_left);
        wanted.map(|(name, (saved, _))| (NodeId::of(name), saved.address))
    }

    /// Drops the peers that have expired or don't fit, and returns the rest.
    pub(super) fn save(&mut self, passed_on: &BTreeSet<NodeId>, now: Instant) -> SavedPeers {
        self.0.retain(|_, (_, until)| now < *until);

        let mut peers = Vec::new();
        for (name, (peer, until)) in &self.0 {
            peers.push((name.clone(), *peer, until.duration_since(now).as_secs().div_ceil(3_600)));
        }

        // Living members are always kept. Among the others, those seen most recently win.
        peers.sort_by_key(|(name, _, hours)| Reverse((passed_on.contains(&NodeId::of(name)), *hours)));
        for (name, ..) in peers.split_off(peers.len().min(passed_on.len() + SAVED_MAX)) {
            self.0.remove(&name);
        }
        SavedPeers { peers }
    }

    pub(super) fn restore(&mut self, saved: SavedPeers, now: Instant) {
        for (name, peer, hours) in saved.peers {
            self.0.insert(name, (peer, now + Duration::from_hours(hours.min(SAVED_HOURS))));
        }
    }
}
