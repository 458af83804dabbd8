//! The peers of the last day, which stand in for the seeds while none of them answers.
//!
//! Without them, a cluster whose seeds have been retired could never form again after a full shutdown. A saved peer may
//! have moved to another cluster since, so each request names the seeds that it had back then. See [`Recall`].

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::NodeName;
use serde::{Deserialize, Serialize};

use super::{exchange::send_request, seeds::take_turn};
use crate::{
    Detector,
    message::{MembersRequest, NodeId, Recall, TopologyTag},
    peer::Peer,
};

/// How many saved peers one round tries. Any more take turns.
pub(super) const SAVED_PER_ROUND: usize = 16;
/// How long a departed peer is remembered, counting only the daemon's running time. Serf's `reconnect_timeout` is the
/// same.
const SAVED_HOURS: u64 = 24;
/// How many peers are saved in addition to the members.
const SAVED_MAX: usize = 1_024;

/// One topology's recent peers, in the form in which they are written to disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeers {
    /// The [`seeds_id`](crate::DiscoveryOptions::seeds_id) with which they were found.
    pub(super) seeds: String,
    /// Each peer with the hours of running time until it is forgotten.
    peers: Vec<(NodeName, SavedPeer, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct SavedPeer {
    /// Its daemon's address.
    address: SocketAddr,
    /// Hash of the seeds that it had when it was last known to belong to this cluster.
    seeds: u32,
}

/// Recent peers, each with the time at which it is forgotten.
#[derive(Debug, Default)]
pub(super) struct Recent(BTreeMap<NodeName, (SavedPeer, Instant)>);

impl Recent {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the hash of the seeds that a peer was saved with.
    pub(super) fn seeds_of(&self, name: &str) -> Option<u32> {
        self.0.get(name).map(|(saved, _)| saved.seeds)
    }

    /// Saves a peer for another day. If it is saved already, its earlier seeds stay, because the current ones may be
    /// those of another cluster.
    pub(super) fn remember(&mut self, peer: &Peer, topology: TopologyTag, now: Instant) {
        if let Some(address) = peer.route.address()
            && let Some(seeds) = self.seeds_of(peer.name.as_str()).or_else(|| peer.seeds(topology))
        {
            let until = now + Duration::from_hours(SAVED_HOURS);
            self.0.insert(peer.name.clone(), (SavedPeer { address, seeds }, until));
        }
    }

    pub(super) fn forget(&mut self, name: &NodeName) {
        self.0.remove(name);
    }

    /// Asks one living member for its list, along with some of the peers that are missing. `living` is sorted.
    pub(super) fn ask(
        &self,
        detector: &mut Detector,
        living: &[NodeId],
        request: &MembersRequest,
        round: usize,
    ) {
        let (present, missing): (Vec<_>, Vec<_>) =
            self.0.iter().partition(|(name, _)| living.binary_search(&NodeId::of(name)).is_ok());
        let member = take_turn(&present, 1, round);
        for (name, (saved, _)) in member.into_iter().chain(take_turn(&missing, SAVED_PER_ROUND, round)) {
            recall(detector, NodeId::of(name), saved.address, saved.seeds, request);
        }
    }

    /// Drops the peers that have expired or don't fit, and returns the rest.
    pub(super) fn save(&mut self, seeds: String, members: &BTreeSet<NodeId>, now: Instant) -> SavedPeers {
        self.0.retain(|_, (_, until)| now < *until);

        let mut peers = Vec::new();
        for (name, (peer, until)) in &self.0 {
            peers.push((name.clone(), *peer, until.duration_since(now).as_secs().div_ceil(3_600)));
        }

        // Members are always kept. Among the others, those seen most recently win.
        peers.sort_by_key(|(name, _, hours)| Reverse((members.contains(&NodeId::of(name)), *hours)));
        for (name, ..) in peers.split_off(peers.len().min(members.len() + SAVED_MAX)) {
            self.forget(&name);
        }
        SavedPeers { seeds, peers }
    }

    pub(super) fn restore(&mut self, saved: SavedPeers, now: Instant) {
        for (name, peer, hours) in saved.peers {
            self.0.insert(name, (peer, now + Duration::from_hours(hours.min(SAVED_HOURS))));
        }
    }
}

/// Sends a request that only this peer answers, and only if it hasn't moved to another cluster.
pub(super) fn recall(
    detector: &mut Detector,
    peer: NodeId,
    address: SocketAddr,
    seeds: u32,
    request: &MembersRequest,
) {
    let recall = Some(Recall { peer, seeds });
    send_request(
        detector,
        detector.endpoints_at(address).collect(),
        MembersRequest { recall, ..request.clone() },
    );
}
