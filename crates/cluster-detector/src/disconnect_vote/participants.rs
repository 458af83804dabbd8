//! Nodes that the detector watches for the guard, whatever the sources list.
//!
//! The detector normally watches only members, but the [guard](super) has to follow Erlang's connections. A vote needs
//! every visible connection (those in `erlang:nodes()`), including one to a pod that isn't ready. The gate needs every
//! node that may still hold a connection that we have closed, even after it has stopped being a member.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_core::{DisconnectObstacle, Liveness, NodeName};

use super::roster::Roster;
use crate::{peer::Peer, peers::Peers};

/// How long a lost node is remembered. Linux retransmits for about this long (`tcp_retries2`).
const LOST_TIME_MAX: Duration = Duration::from_mins(15);
/// Maximum number of lost nodes. The oldest ones are forgotten first.
const LOST_MAX: usize = 1_024;

/// Why the [`Guard`](crate::Guard) needs the detector to watch a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Participation {
    /// The local node has a visible connection to it.
    Connected,
    /// That connection has ended, and the other node may not have noticed.
    Lost,
}

#[derive(Debug, Default)]
pub(super) struct Participants {
    connected: BTreeSet<NodeName>,
    /// Time of each loss.
    lost: BTreeMap<NodeName, Instant>,
    changed: BTreeSet<NodeName>,
}

impl Participants {
    pub(super) fn get(&self, name: &NodeName) -> Option<Participation> {
        if self.connected.contains(name) {
            Some(Participation::Connected)
        } else {
            self.lost.contains_key(name).then_some(Participation::Lost)
        }
    }

    pub(super) fn connected(&self) -> &BTreeSet<NodeName> {
        &self.connected
    }

    pub(super) fn set_connected(&mut self, connected: BTreeSet<NodeName>, now: Instant) {
        self.changed.extend(self.connected.symmetric_difference(&connected).cloned());
        self.lost.extend(self.connected.difference(&connected).map(|name| (name.clone(), now)));
        self.lost.retain(|name, _| !connected.contains(name));
        self.connected = connected;

        let mut by_age = Vec::from_iter(self.lost.iter().map(|(name, since)| (*since, name.clone())));
        by_age.sort_unstable();
        for (_, name) in by_age.into_iter().rev().skip(LOST_MAX) {
            self.lost.remove(&name);
            self.changed.insert(name);
        }
    }

    /// Forgets the lost nodes that the gate wouldn't wait for anyway, so that a deploy leaves none behind.
    pub(super) fn expire(&mut self, peers: &Peers, roster: &Roster, now: Instant) {
        let may_return = |peer: &Peer| roster.may_be_guarded(peer) && !peer.has_left();
        let expired = self.lost.extract_if(.., |name, since| {
            now >= *since + LOST_TIME_MAX || !peers.named(name).is_some_and(may_return)
        });
        self.changed.extend(expired.map(|(name, _)| name));
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<NodeName> {
        std::mem::take(&mut self.changed)
    }
}

/// Returns why a connected node can't vote, or `None` if it's no obstacle. An unreachable node doesn't have to vote,
/// unless its connection `is_kept` because a vote has failed.
pub(super) fn obstacle(
    name: &NodeName,
    peer: Option<&Peer>,
    roster: &Roster,
    is_kept: bool,
) -> Option<DisconnectObstacle> {
    let (code, reason, help) = match peer.and_then(|peer| Some((peer.liveness()?, peer))) {
        None | Some((Liveness::Unanswered, _)) => (
            "unanswered",
            "its daemon has never answered",
            "give the node `disconnect_after` with the same secret and an open port, or start it with --hidden",
        ),
        Some((_, peer)) if peer.has_ended() => {
            ("stopped", "its daemon has ended", "start ClusterHost on the node, or stop the node")
        }
        Some((Liveness::Unreachable, peer)) if !is_kept && roster.may_be_guarded(peer) => return None,
        Some((Liveness::Unreachable, peer)) if roster.may_be_guarded(peer) => (
            "unreachable",
            "its daemon is unreachable, but its connection was kept",
            "the log line `connection to an unreachable node kept` has the cause",
        ),
        Some((_, peer)) if peer.is_frozen() => {
            ("frozen", "the node or its daemon is paused", "let the node continue, or stop it")
        }
        Some(_) if !roster.is_guarded(name) => {
            ("option_missing", "it runs without `disconnect_after`", "set the option on all nodes")
        }
        Some(_) => return None,
    };
    Some(DisconnectObstacle::new(name.clone(), code, reason, help))
}
