//! Notices two running daemons that use the same node name.
//!
//! A node that restarts replaces its earlier incarnation. But if two of them keep sending from different addresses, a
//! second machine has taken the name, one of the two gets the other's traffic, and somebody has to be told.

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    time::{Duration, Instant},
};

use cluster_core::NodeName;

use super::context::Context;
use crate::{
    datagram::{PeerAddress, Transport},
    message::{Message, NodeId},
    peers::Peers,
    route::as_seen_from,
    timing::SYNC_INTERVAL_MIN,
};

/// How long an earlier incarnation may go on sending. Its last datagrams may be late, and a replacement may start
/// a moment before it stops. That depends on the deployment, and on none of the protocol's times.
const OVERLAP_MAX: Duration = Duration::from_secs(5);
/// How long it has to be quiet to count as gone. A seed only hears its regular requests, and one of them may get lost.
const QUIET_TIME: Duration = SYNC_INTERVAL_MIN.saturating_mul(2).saturating_add(OVERLAP_MAX);

/// Two running daemons with the same node name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameConflict {
    /// The name.
    pub name: NodeName,
    /// The address of the daemon that we take for the member. `None` if that is the local daemon.
    pub member: Option<SocketAddr>,
    /// The other daemon's address.
    pub other: SocketAddr,
}

/// Second daemons that use the name of a living peer, or of the local node.
#[derive(Debug, Default)]
pub(super) struct Namesakes(BTreeMap<NodeId, Namesake>);

#[derive(Debug)]
struct Namesake {
    conflict: NameConflict,
    /// The other daemon's run, if we have heard it ourselves. Each restart is a new run, and so a new conflict.
    run: Option<u32>,
    /// From when on the conflict has lasted too long to be a restart.
    lasting_from: Instant,
    last_heard: Instant,
}

impl Namesake {
    fn is_lasting(&self) -> bool {
        self.last_heard >= self.lasting_from
    }
}

impl Namesakes {
    /// Records a message's sender if another daemon holds its name.
    pub(super) fn handle_message(
        &mut self,
        context: &Context,
        from: PeerAddress,
        header: &Message,
        now: Instant,
    ) {
        // The source of a TCP connection is not the address of a daemon.
        if from.transport == Transport::Tcp {
            return;
        }

        let Context { local, peers, .. } = context;
        let (name, member) = match peers.get(header.sender) {
            Some(peer) if peer.is_alive() && header.revision.run != peer.revision().run => {
                (&peer.name, peer.route.address())
            }
            // All watchers share an id.
            None if header.sender == local.id && !local.has_sent(header) && !local.is_watcher => {
                (local.name(), None)
            }
            _ => return,
        };
        // This is a restart, which the next ack will confirm.
        if member == Some(from.address) {
            return;
        }

        let conflict = NameConflict { name: name.clone(), member, other: from.address };
        let run = Some(header.revision.run);
        let same = self
            .0
            .get(&header.sender)
            .filter(|known| known.conflict == conflict && known.run.is_none_or(|it| Some(it) == run));
        let lasting_from = same.map_or(now + OVERLAP_MAX, |known| known.lasting_from);
        self.0.insert(header.sender, Namesake { conflict, run, lasting_from, last_heard: now });
    }

    /// Records that another daemon has seen a lasting conflict over the local node's name, which the daemon at `winner`
    /// has won.
    pub(super) fn handle_report(
        &mut self,
        context: &Context,
        from: PeerAddress,
        winner: SocketAddr,
        now: Instant,
    ) {
        let id = context.local.id;
        let other = as_seen_from(winner, from.address);
        let conflict = NameConflict { name: context.local.name().clone(), member: None, other };

        // Daemons on different networks report different addresses, so keep the first instead of flickering.
        let namesake =
            self.0.entry(id).or_insert(Namesake { conflict, run: None, lasting_from: now, last_heard: now });
        namesake.lasting_from = now;
        namesake.last_heard = now;
    }

    /// Returns the member's address, if the daemon at `address` has lost a lasting conflict to it.
    pub(super) fn winner(&self, id: NodeId, address: SocketAddr) -> Option<SocketAddr> {
        self.0.get(&id).filter(|it| it.is_lasting() && it.conflict.other == address)?.conflict.member
    }

    /// Returns the conflicts that have lasted too long to be a restart.
    pub(super) fn conflicts(&self) -> impl Iterator<Item = &NameConflict> {
        self.0.values().filter(|it| it.is_lasting()).map(|namesake| &namesake.conflict)
    }

    /// Forgets a conflict once the other daemon has gone quiet, or has become the member.
    pub(super) fn expire(&mut self, peers: &Peers, now: Instant) {
        self.0.retain(|id, namesake| {
            let member = peers.get(*id).and_then(|peer| peer.route.address());
            member == namesake.conflict.member && now < namesake.last_heard + QUIET_TIME
        });
    }
}

impl fmt::Display for NameConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, member, other } = self;
        match member {
            Some(member) => {
                write!(f, "{name} runs at both {other} and {member}, and this daemon uses the latter")
            }
            None => write!(f, "{name} runs both on this machine and at {other}"),
        }
    }
}
