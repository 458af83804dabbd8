//! Which peers have a guard of their own.
//!
//! Each daemon says so in its description. The detector carries that, and the guard keeps track of it here.

use std::collections::BTreeSet;

use cluster_core::NodeName;

use crate::{message::NodeId, output::PeerEvent, peer::Peer, peers::Peers};

#[derive(Debug, Default)]
pub(super) struct Roster {
    /// The peers whose latest description had a guard, and whose daemons haven't stopped since.
    guarded: BTreeSet<NodeId>,
    /// Those that were connected after their last answer. The connection may lead to a later incarnation without a
    /// guard.
    reconnected: BTreeSet<NodeId>,
}

impl Roster {
    pub(super) fn handle_event(&mut self, id: NodeId, event: PeerEvent) {
        match event {
            PeerEvent::Described { is_guarded: true } => _ = self.guarded.insert(id),
            // The node may keep running without its daemon, but then it has no guard.
            PeerEvent::Described { is_guarded: false } | PeerEvent::Stopped => _ = self.guarded.remove(&id),
            PeerEvent::Answered => _ = self.reconnected.remove(&id),
            PeerEvent::Removed => {
                self.guarded.remove(&id);
                self.reconnected.remove(&id);
            }
        }
    }

    /// Handles a new connection to a peer.
    pub(super) fn handle_connection(&mut self, peer: &Peer) {
        if peer.is_alive() && self.is_guarded(&peer.name) {
            self.reconnected.insert(NodeId::of(&peer.name));
        }
    }

    pub(super) fn is_guarded(&self, name: &NodeName) -> bool {
        self.guarded.contains(&NodeId::of(name))
    }

    /// Whether a peer has a guard, or died before we could find out.
    pub(super) fn may_be_guarded(&self, peer: &Peer) -> bool {
        self.is_guarded(&peer.name) || (peer.is_unreachable() && !peer.is_described())
    }

    pub(super) fn is_reconnected(&self, name: &NodeName) -> bool {
        self.reconnected.contains(&NodeId::of(name))
    }

    /// Returns the living peers that have a guard, in the order of the ring.
    pub(super) fn voters(&self, peers: &Peers) -> impl Iterator<Item = NodeId> {
        self.guarded.iter().copied().filter(|id| peers.alive().contains(id))
    }
}
