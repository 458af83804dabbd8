//! The table of other nodes, and the changes we have yet to report.
//!
//! An unchanged heartbeat only *renews* its node, which keeps it from going [silent](super#terms). Renewals
//! are reported in batches, and changes almost at once.
//!
//! Datagrams can arrive out of order. A *straggler*, which was sent before its node restarted or left,
//! mustn't undo that, so the table also remembers each node's latest incarnation.

use std::{
    collections::{BTreeMap, HashSet},
    hash::{BuildHasher, RandomState},
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant},
};

use cluster_sdk::{Changes, Node, NodeName};

use super::Received;
use crate::{config::Config, message::Sender};

/// Maximum size of the table. When it's full, new names are ignored until a node goes silent, so forged names
/// can't push out a live node.
const PEERS_MAX: usize = 10_000;
/// Maximum number of names in the table from one machine. The local machine has no such limit.
const HOST_NAMES_MAX: usize = 64;
/// Maximum time between two reports of renewals. They are reported at least eight times within
/// `heartbeat_timeout`.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// Minimum time between two reports of changes, so that many new nodes are reported together.
const CHANGE_INTERVAL: Duration = Duration::from_millis(5);
/// For how long after the latest incarnation's last message we treat earlier incarnations as stragglers. If
/// they keep arriving after that, the node really is running with the earlier one: the leave message was
/// forged, a clock was corrected, or one of two daemons with the same name has exited.
pub(super) const EARLIER_IGNORED_FOR: Duration = Duration::from_secs(10);
/// Minimum time between two searches for silent nodes.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Above this many members, heartbeats slow down so that each node's incoming rate stays constant.
const FREQUENT_MEMBERS_MAX: u32 = 100;
/// The same number while the failure detector watches all members. Then a node receives a heartbeat every
/// two seconds.
const MONITORED_MEMBERS_MAX: u32 = 2;
/// Caps how far intervals and timeouts can stretch, as a multiple of the configured ones.
const INTERVAL_FACTOR_MAX: f64 = 100.0;

/// Effect of a message on the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerUpdate {
    /// The node is new, has restarted, or was silent, so it may not have heard from us either.
    New,
    /// The node has changed.
    Changed,
    /// The node has not changed.
    Renewed,
}

/// Other nodes of the cluster.
#[derive(Debug)]
pub(super) struct Peers {
    config: Config,
    peers: BTreeMap<NodeName, Peer>,
    /// Whether a heartbeat of any node has arrived since the start.
    pub(super) has_had_node: bool,
    /// Hashes of all names seen since the start, for `max_new_node_names`.
    names: HashSet<u64>,
    hasher: RandomState,
    /// Nodes to report. Those that have left are marked as such.
    pending: BTreeMap<NodeName, Node>,
    /// Whether one of them has changed.
    has_change: bool,
    reported_at: Instant,
    /// Time of the last search for silent nodes.
    searched_at: Instant,
}

#[derive(Debug)]
struct Peer {
    /// Node as it was last reported. It is marked as left after a leave message.
    node: Node,
    /// The latest incarnation. It survives libcluster's heartbeats, which have none.
    latest: Option<Latest>,
    /// Address of the machine.
    from: Ipv4Addr,
    /// Maximum time until the next heartbeat.
    interval: Duration,
    /// See [`Sender::is_monitored`].
    is_monitored: bool,
    received_at: Instant,
}

/// Latest incarnation of a node.
#[derive(Debug, Clone, Copy)]
struct Latest {
    incarnation: u64,
    /// Whether the node has left with this incarnation.
    has_left: bool,
    /// Time of the last heartbeat, or of the first leave message.
    at: Instant,
}

impl Peers {
    pub(super) fn new(config: &Config, now: Instant) -> Self {
        Self {
            config: config.clone(),
            peers: BTreeMap::new(),
            has_had_node: false,
            names: HashSet::new(),
            hasher: RandomState::new(),
            pending: BTreeMap::new(),
            has_change: false,
            reported_at: now,
            searched_at: now,
        }
    }

    /// Returns the node in a message as it is reported, with the address of its failure detector.
    pub(super) fn describe(
        &self,
        node: &Node,
        incarnation: Option<u64>,
        from: Ipv4Addr,
        sender: Option<Sender<'_>>,
    ) -> Node {
        let mut node = node.clone();
        if let Some(incarnation) = incarnation {
            node = node.with_incarnation(incarnation);
        }
        if let Some((port, topology)) = sender.and_then(|it| it.detector) {
            node = node.with_daemon((from, port).into(), topology);
        }
        // A host name may not resolve, or may resolve to another network.
        if sender.is_some() && node.name().host().parse::<IpAddr>().is_err() {
            node = node.with_source(from.into());
        }
        node
    }

    /// Handles a heartbeat, or a leave message if the node is marked as left. `node` is the result of
    /// [`Peers::describe`]. A leave is reported even for an unknown name, because the strategy may have
    /// restarted.
    ///
    /// Returns what changed, or why the message was dropped: it's a straggler, or there is no room for its
    /// name.
    pub(super) fn handle_node(
        &mut self,
        now: Instant,
        from: Ipv4Addr,
        node: Node,
        sender: Option<Sender<'_>>,
    ) -> Result<PeerUpdate, Received> {
        let name = node.name().clone();
        let has_left = node.has_left();
        let mut peer = Peer {
            latest: node.incarnation().map(|incarnation| Latest { incarnation, has_left, at: now }),
            node,
            from,
            interval: sender.map_or_else(|| self.config.heartbeat_interval.get(), |it| it.interval()),
            is_monitored: sender.is_some_and(|it| it.is_monitored),
            received_at: now,
        };

        let update = match self.peers.get(&name) {
            None => {
                self.make_room(now, &name, from)?;
                PeerUpdate::New
            }
            // This also drops repeats of a leave message, which mustn't extend the time for stragglers.
            Some(known) if known.is_later_than(&peer, now) => return Err(Received::Late),
            Some(known) => {
                peer.latest = peer.latest.or(known.latest);
                if self.has_ended(known, now) {
                    PeerUpdate::New
                } else if peer.node.incarnation().is_none() && known.node.incarnation().is_some() {
                    // A BEAM node and its daemon send heartbeats with the same name. Those of the BEAM node
                    // contain only the name, and must not hide the rest.
                    peer = Peer { node: known.node.clone(), received_at: now, ..*known };
                    PeerUpdate::Renewed
                } else if peer.node.incarnation() != known.node.incarnation() {
                    PeerUpdate::New
                } else if known.node == peer.node {
                    PeerUpdate::Renewed
                } else {
                    PeerUpdate::Changed
                }
            }
        };

        if update != PeerUpdate::Renewed {
            tracing::debug!(%name, %from, ?update, has_left, "a peer has changed");
        }

        // Each node gets its own timeout, so that one node's rare heartbeats don't delay noticing another's
        // silence.
        self.pending.insert(name.clone(), peer.node.clone().with_ttl(self.timeout(peer.interval)));
        self.has_change |= update != PeerUpdate::Renewed;
        self.has_had_node |= !has_left;
        self.peers.insert(name, peer);
        Ok(update)
    }

    /// Handles a heartbeat that may be a recording, without changing the table. It's reported as a
    /// *candidate*, which the daemon only accepts once that node's failure detector answers.
    pub(super) fn handle_candidate(&mut self, node: Node) {
        if self.pending.len() < PEERS_MAX {
            self.pending.entry(node.name().clone()).or_insert_with(|| node.with_candidate());
        }
        self.has_change = true;
        self.has_had_node = true;
    }

    /// Stops treating a departed node's heartbeats as stragglers.
    pub(super) fn forget_leave(&mut self, name: &NodeName) {
        if let Some(peer) = self.peers.get_mut(name) {
            peer.latest.take_if(|latest| latest.has_left);
        }
    }

    /// Returns the number of members, including the local node and those that have only just ended.
    pub(super) fn members(&self) -> u32 {
        u32::try_from(self.peers.len() + 1).unwrap_or(u32::MAX)
    }

    /// Returns the maximum time until the next heartbeat of the local node. It grows with the cluster.
    pub(super) fn interval(&self, is_rare: bool) -> Duration {
        let frequent_members_max = if is_rare { MONITORED_MEMBERS_MAX } else { FREQUENT_MEMBERS_MAX };
        let factor = f64::from(self.members()) / f64::from(frequent_members_max);
        self.config.heartbeat_interval.get().mul_f64(factor.clamp(1.0, INTERVAL_FACTOR_MAX))
    }

    /// Returns the time after which a node with this interval is silent.
    pub(super) fn timeout(&self, interval: Duration) -> Duration {
        let factor = interval.div_duration_f64(self.config.heartbeat_interval.get());
        self.config.heartbeat_timeout.get().mul_f64(factor.clamp(1.0, INTERVAL_FACTOR_MAX))
    }

    /// Returns the changes to report now.
    pub(super) fn poll_changes(&mut self, now: Instant, is_authenticated: bool) -> Option<Changes> {
        if now < self.poll_timeout()? {
            return None;
        }
        self.has_change = false;
        self.reported_at = now;
        self.remove_ended(now);

        let pending = std::mem::take(&mut self.pending).into_values();
        let nodes = pending.map(|node| if is_authenticated { node } else { node.with_unauthenticated() });
        let (removals, upserts): (Vec<_>, Vec<_>) = nodes.partition(Node::has_left);
        let ttl = self.timeout(self.interval(false));
        Some(Changes::default().with_ttl(ttl).with_upserts(upserts).with_removals(removals))
    }

    /// Returns when to call [`Peers::poll_changes`] next.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let renewal_interval = RENEWAL_INTERVAL_MAX.min(self.config.heartbeat_timeout.get() / 8);
        let wait = if self.has_change { CHANGE_INTERVAL } else { renewal_interval };
        (!self.pending.is_empty()).then(|| self.reported_at + wait)
    }

    /// Returns the nodes with rare heartbeats that we haven't heard from since the given time.
    pub(super) fn rare_and_silent(&self, since: Instant) -> Vec<Node> {
        // The margin of a quarter allows for a sender that knows more members.
        let frequent_max = self.interval(false).mul_f64(1.25);
        let rare = self.peers.values().filter(|peer| peer.is_monitored && peer.interval > frequent_max);
        rare.filter(|peer| peer.received_at < since).map(|peer| peer.node.clone()).collect()
    }

    /// Checks the limits for a new name. If its machine has too many, it replaces a node there that has
    /// ended.
    fn make_room(&mut self, now: Instant, name: &NodeName, from: Ipv4Addr) -> Result<(), Received> {
        self.remove_ended(now);
        let hash = self.hasher.hash_one(name);
        let has_many_names = self.names.len() >= self.config.max_new_node_names.get() as usize;
        if self.peers.len() >= PEERS_MAX || (has_many_names && !self.names.contains(&hash)) {
            return Err(Received::OverNamesMax);
        }

        let mut of_machine = self.peers.values().filter(|peer| peer.from == from);
        if !from.is_loopback() && of_machine.clone().count() >= HOST_NAMES_MAX {
            let ended = of_machine.find(|peer| self.has_ended(peer, now)).ok_or(Received::OverHostMax)?;
            self.peers.remove(&ended.node.name().clone());
        }
        self.names.insert(hash);
        Ok(())
    }

    /// Whether a node has left or is silent.
    fn has_ended(&self, peer: &Peer, now: Instant) -> bool {
        peer.node.has_left() || now > peer.received_at + self.timeout(peer.interval)
    }

    /// Forgets the nodes that have ended, once none of their messages can still be on its way.
    fn remove_ended(&mut self, now: Instant) {
        if now >= self.searched_at + SEARCH_INTERVAL {
            self.searched_at = now;
            let mut peers = std::mem::take(&mut self.peers);
            peers.retain(|_, peer| {
                now <= peer.received_at + EARLIER_IGNORED_FOR || !self.has_ended(peer, now)
            });
            self.peers = peers;
        }
    }
}

impl Peer {
    /// Whether this entry supersedes a message about the same name, which may be a straggler.
    fn is_later_than(&self, other: &Self, now: Instant) -> bool {
        let (Some(latest), Some(other)) = (self.latest, other.latest) else { return false };
        let is_over = other.incarnation < latest.incarnation
            || (other.incarnation == latest.incarnation && latest.has_left);
        is_over && now < latest.at + EARLIER_IGNORED_FOR
    }
}

#[cfg(test)]
mod tests;
