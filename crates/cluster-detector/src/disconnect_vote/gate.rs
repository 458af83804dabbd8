//! Decides when a node may be connected again. This is the [guard](super)'s gate rule.
//!
//! After an outage, a node may still hold a connection that the other end has closed. When it finds out, it reports the
//! loss to its peers, and their `global` disconnects the lost node too. If it has rejoined the cluster by then, that
//! splits healthy nodes.
//!
//! We call a connection *stale* if it is silent although the daemon at its other end answers, since that end may have
//! closed it. The gate defers each connection attempt, or *dial*, until neither of the two nodes, and none of their
//! peers, has a stale connection.

use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use cluster_core::{NodeName, Reason};

use super::{
    output::GuardOutput,
    poll::{ConnectionTest, Poll},
    roster::Roster,
};
use crate::{
    message::{Clearance, Group, NodeId},
    peer::Peer,
    peers::Peers,
};

/// After this long, a node is dialed regardless. By then Erlang's default tick has closed every dead connection, which
/// takes at most 75 s.
const WAIT_MAX: Duration = Duration::from_secs(90);

#[derive(Debug, Default)]
pub(super) struct Gate {
    dials: BTreeMap<NodeName, Dial>,
    /// When each node was first refused since its last connection or permission.
    refused_since: BTreeMap<NodeName, Instant>,
}

#[derive(Debug)]
struct Dial {
    /// Whether the dial is allowed once the deadline passes, so that a slow connection elsewhere can't keep a new node
    /// out.
    is_new: bool,
    deadline: Instant,
    /// Describes the stale connection that the last poll found.
    obstacle: Option<String>,
}

impl Gate {
    pub(super) fn request(&mut self, name: &NodeName, is_new: bool, deadline: Instant) {
        // A node that we've refused before doesn't get the benefit of the doubt.
        let is_new = is_new && !self.refused_since.contains_key(name);
        self.dials.insert(name.clone(), Dial { is_new, deadline, obstacle: None });
    }

    /// Forgets a node's refusals. A waiting dial is cancelled too, or its refusal would start the clock on the next
    /// outage.
    pub(super) fn end_wait(&mut self, name: &NodeName) -> Option<GuardOutput> {
        self.refused_since.remove(name);
        self.dials.remove(name)?;
        Some(GuardOutput::Dial(name.clone(), Err("the attempt is no longer needed".into())))
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.dials.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.dials.values().map(|dial| dial.deadline).min()
    }

    /// Returns the daemons whose answers are needed.
    pub(super) fn targets(&self, peers: &Peers) -> impl Iterator<Item = NodeId> {
        self.dials.keys().map(NodeId::of).filter(|id| peers.get(*id).is_some_and(Peer::is_alive))
    }

    /// Answers the dials that can be decided. Returns the nodes that were refused.
    pub(super) fn decide(
        &mut self,
        peers: &Peers,
        roster: &Roster,
        poll: Option<&Poll>,
        now: Instant,
        outputs: &mut VecDeque<GuardOutput>,
    ) -> Vec<NodeName> {
        let mut refused = Vec::new();
        let poll = poll.filter(|poll| now <= poll.deadline);
        self.dials.retain(|name, dial| {
            let Some(result) = dial.result(name, peers, roster, poll, now) else { return true };
            let since = *self.refused_since.entry(name.clone()).or_insert(now);

            let result = result.or_else(|reason| if now >= since + WAIT_MAX { Ok(()) } else { Err(reason) });
            if result.is_ok() {
                self.refused_since.remove(name);
            } else {
                refused.push(name.clone());
            }
            outputs.push_back(GuardOutput::Dial(name.clone(), result));
            false
        });
        refused
    }
}

impl Dial {
    /// Returns the permission or the refusal, or `None` if the dial has to keep waiting.
    fn result(
        &mut self,
        name: &NodeName,
        peers: &Peers,
        roster: &Roster,
        poll: Option<&Poll>,
        now: Instant,
    ) -> Option<Result<(), Reason>> {
        let peer = peers.named(name);
        let is_awaited = peer.is_some_and(Peer::is_new);
        match peer.filter(|peer| roster.may_be_guarded(peer)) {
            // Refuse for now. An attempt that was still under way when the network or the node returned would bypass
            // the gate.
            Some(peer) if peer.is_unreachable() => {
                return Some(Err(refusal("its machine does not answer the failure detector")));
            }
            Some(peer) if peer.is_frozen() => {
                return Some(Err(refusal("it is frozen")));
            }
            Some(peer) if peer.is_alive() => {}
            _ if is_awaited => {}
            // Only a node with a guard closes connections early, so there is nothing to wait for.
            _ => return Some(Ok(())),
        }

        if let Some(poll) = poll
            && let Some((test, _)) = &poll.local
        {
            match (clearance(peers, roster, test), poll.answer(name).map(|summary| summary.clearance)) {
                (Clearance::Unguarded, _)
                | (_, Some(Clearance::Unguarded))
                | (Clearance::Clear, Some(Clearance::Clear)) => return Some(Ok(())),
                (Clearance::Stale(id), _) => self.obstacle = Some(stale("this node", id, peers)),
                (_, Some(Clearance::Stale(id))) => self.obstacle = Some(stale(name.as_str(), id, peers)),
                // The other daemon hasn't answered yet.
                (Clearance::Clear, None) => {}
            }
            // A node that has just started has no connections. If both nodes have some, this dial joins two sides of an
            // outage, and must not be let through at the deadline.
            let alone = Group::of([NodeId::of(name)].into_iter());
            self.is_new &= test.connected.is_empty() || poll.answer(name).is_none_or(|it| it.group == alone);
        }

        let obstacle =
            self.obstacle.as_deref().unwrap_or("the two nodes have not tested their connections yet");
        (now >= self.deadline).then(|| if self.is_new { Ok(()) } else { Err(refusal(obstacle)) })
    }
}

/// Returns what a connection test means for the gate: the local node is clear, holds a stale connection, or is
/// connected to a node without a guard.
pub(super) fn clearance(peers: &Peers, roster: &Roster, test: &ConnectionTest) -> Clearance {
    // Only count a node as unguarded once its first probe has ended. For a node that isn't a member, that probe only
    // begins when it connects.
    let lacks_guard = |name| peers.named(name).is_some_and(|peer| !peer.is_new()) && !roster.is_guarded(name);
    if test.connected.iter().any(|name| lacks_guard(name) && !test.silent.contains(name)) {
        return Clearance::Unguarded;
    }
    let can_close = |peer: &Peer| roster.is_guarded(&peer.name) && peer.is_alive() && !peer.is_frozen();
    let mut silent = test.silent.iter().map(NodeId::of);
    silent.find(|id| peers.get(*id).is_some_and(can_close)).map_or(Clearance::Clear, Clearance::Stale)
}

fn stale(owner: &str, other: NodeId, peers: &Peers) -> String {
    let other = peers.get(other).map_or("a node", |peer| peer.name.as_str());
    format!("{owner} or one of its peers has a silent connection to {other}")
}

fn refusal(obstacle: &str) -> Reason {
    Reason::new(format!("`disconnect_after` delays the connection, for at most {WAIT_MAX:?}: {obstacle}"))
}
