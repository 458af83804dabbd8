//! Table of the other nodes, and the changes that have not been reported yet.
//!
//! A heartbeat without changes only renews its node. Renewals are collected and reported together. Changes
//! are reported immediately.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, RandomState},
    net::{IpAddr, Ipv4Addr},
    num::NonZeroU16,
    ops::Bound,
    time::{Duration, Instant},
};

use cluster_sdk::{Changes, Node, NodeName};
use sha2::{Digest as _, Sha256};

use super::watcher::is_watcher;
use crate::{
    allow::Allow,
    config::Config,
    message::{Heartbeat, LastHeartbeat},
};

/// Maximum number of names in the table. If it is full, new names are ignored until a node becomes silent. So
/// invented names cannot replace a living node.
pub(crate) const PEERS_MAX: usize = 10_000;
/// Maximum number of names in the table from one machine. The local machine has no such limit.
const HOST_NAMES_MAX: usize = 64;
/// Maximum time between two reports of renewals. They are reported at least eight times within
/// `heartbeat_timeout`.
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// Minimum time between two reports of changes, so that many new nodes are reported together.
const CHANGE_INTERVAL: Duration = Duration::from_millis(5);
/// Time after the last message of the latest incarnation in which messages of earlier ones are ignored,
/// because they may arrive late. If they still arrive after this time, the node runs with the earlier
/// incarnation: the leave message was forged, a clock was corrected, or one of two daemons with the same name
/// has ended.
pub(super) const EARLIER_IGNORED_FOR: Duration = Duration::from_secs(10);
/// Minimum time between two searches for silent nodes.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Number of members above which heartbeats become less frequent, so that each node receives the same number
/// of them.
const FREQUENT_MEMBERS_MAX: u32 = 100;
/// The same number while the failure detector watches all members. Then a node receives a heartbeat every
/// two seconds.
const MONITORED_MEMBERS_MAX: u32 = 2;
/// Maximum interval that a node can announce, as a multiple of the own interval. For longer intervals, the
/// time-out does not grow.
const INTERVAL_FACTOR_MAX: f64 = 100.0;
/// Number of intervals after its last heartbeat in which a node is in the member list.
const LISTED_INTERVALS: u32 = 2;
/// Number of daemons that answer a new node.
const ANSWERS_MAX: usize = 5;

/// Effect of a message on the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerUpdate {
    /// The node is new, has restarted, or was silent. So it has not received a heartbeat of the local node
    /// either.
    New,
    /// The node has changed.
    Changed,
    /// The node has not changed.
    Renewed,
    /// The message is late, from an earlier incarnation.
    Late,
    /// The table has too many names from the machine of the sender.
    OverHostMax,
    /// The table has too many names.
    OverNamesMax,
}

/// Other nodes of the cluster.
#[derive(Debug)]
pub(super) struct Peers {
    heartbeat_interval: Duration,
    heartbeat_timeout: Duration,
    names_max: usize,
    allow: Allow,
    peers: BTreeMap<NodeName, Peer>,
    /// Whether there has been a peer that is not a watcher.
    pub(super) has_had_node: bool,
    /// Number of peers that have left.
    left: usize,
    /// Names by machine, except for the local machine.
    hosts: HashMap<Ipv4Addr, Vec<NodeName>>,
    /// Hashes of all names since the start, each with its last incarnation.
    names: HashMap<u64, Option<u64>>,
    /// See [`Heartbeat::newest`].
    pub(super) newest: Option<u64>,
    /// Names that must be reported, each once.
    pending: Vec<NodeName>,
    /// Whether one of them has changed.
    has_change: bool,
    reported_at: Option<Instant>,
    /// Time of the last search for silent nodes.
    searched_at: Option<Instant>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Peer {
    /// Node to report.
    node: Node,
    /// Reported incarnation. libcluster sends none.
    incarnation: Option<u64>,
    /// Latest incarnation. It is kept while heartbeats of libcluster are reported.
    latest: Option<Latest>,
    /// Hash of addresses and attributes, to detect a change. `None` until a heartbeat of the node itself arrives.
    record_hash: Option<u64>,
    /// Address of the machine.
    from: Ipv4Addr,
    /// See [`Heartbeat::port`].
    port: Option<NonZeroU16>,
    /// Maximum time until the next heartbeat.
    interval: Duration,
    /// See [`Heartbeat::monitored`].
    is_monitored: bool,
    received_at: Instant,
    /// Whether the last message was a leave message.
    has_left: bool,
    is_pending: bool,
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
    pub(super) fn new(config: &Config) -> Self {
        let heartbeat_timeout = config.heartbeat_timeout.get();
        Self {
            heartbeat_interval: config.heartbeat_interval.get(),
            heartbeat_timeout,
            names_max: usize::try_from(config.max_new_node_names.get()).unwrap_or(usize::MAX),
            allow: Allow::new(config.allow.clone()),
            peers: BTreeMap::new(),
            has_had_node: false,
            left: 0,
            hosts: HashMap::new(),
            names: HashMap::new(),
            newest: None,
            pending: Vec::new(),
            has_change: false,
            reported_at: None,
            searched_at: None,
            hasher: RandomState::new(),
        }
    }

    /// Whether a node with this name may be a member, or a watcher at this address may take part.
    pub(super) fn is_allowed(&self, name: &NodeName, from: Ipv4Addr) -> bool {
        if is_watcher(name) { self.is_allowed_address(from) } else { self.allow.host(name.host()) }
    }

    /// Whether an address may receive heartbeats.
    pub(super) fn is_allowed_address(&self, address: Ipv4Addr) -> bool {
        self.allow.is_everything() || self.allow.host(&address.to_string())
    }

    /// Handles a heartbeat.
    pub(super) fn handle_heartbeat(
        &mut self,
        now: Instant,
        from: Ipv4Addr,
        incarnation: Option<u64>,
        heartbeat: &Heartbeat,
    ) -> PeerUpdate {
        let name = heartbeat.node.name();
        let record_hash = Some(self.hasher.hash_one(heartbeat.node.entry_bytes()));
        let interval = heartbeat.interval.unwrap_or(self.heartbeat_interval);
        let mut latest = incarnation.map(|incarnation| Latest { incarnation, has_left: false, at: now });
        let mut update = PeerUpdate::New;
        if let Some(peer) = self.peers.get(name) {
            if peer.is_late(now, incarnation) {
                return PeerUpdate::Late;
            }
            latest = latest.or(peer.latest);
            update = match (incarnation, peer.incarnation) {
                _ if peer.has_left || self.is_silent(peer, now) => PeerUpdate::New,
                // A BEAM node and its daemon send heartbeats with the same name. Those of the BEAM node
                // contain only the name.
                (None, Some(_)) => PeerUpdate::Renewed,
                (new, reported) if new != reported => PeerUpdate::New,
                _ if peer.record_hash == record_hash => PeerUpdate::Renewed,
                _ => PeerUpdate::Changed,
            };
        } else if let Err(refused) = self.make_room(now, name, from) {
            return refused;
        }
        if update == PeerUpdate::Renewed {
            if let Some(peer) = self.peers.get_mut(name) {
                peer.received_at = now;
                peer.latest = latest;
                if incarnation.is_some() || peer.incarnation.is_none() {
                    (peer.interval, peer.port, peer.is_monitored) =
                        (interval, heartbeat.port, heartbeat.monitored);
                }
                if !peer.is_pending {
                    peer.is_pending = true;
                    self.pending.push(name.clone());
                }
            }
            return update;
        }
        self.put(Peer {
            node: reported(&heartbeat.node, incarnation, from, &self.allow),
            incarnation,
            latest,
            record_hash,
            from,
            port: heartbeat.port,
            interval,
            is_monitored: heartbeat.monitored,
            received_at: now,
            has_left: false,
            is_pending: false,
        });
        update
    }

    /// Handles a node in the member list of another daemon. Only a new name is added, or a later incarnation
    /// of a node that has ended. A node that is silent here
    /// must return with its own heartbeat, or a broken link would make it flap.
    ///
    /// The node may have died since its last heartbeat. If it `needs_proof`, it is not ready until its own
    /// heartbeat or its answer to the failure detector arrives.
    pub(super) fn handle_listed(
        &mut self,
        now: Instant,
        node: &Node,
        heartbeat: LastHeartbeat,
        needs_proof: bool,
    ) {
        let (name, incarnation) = (node.name(), node.incarnation());
        if !self.is_allowed(name, heartbeat.from) {
            return;
        }
        let Some(received_at) = now.checked_sub(heartbeat.age) else { return };
        let has_ended = self.peers.get(name).is_none_or(|peer| peer.has_left);
        let is_new = |known: &Option<u64>| needs_proof && has_ended && *known < incarnation;
        if !self.names.get(&self.hasher.hash_one(name)).is_none_or(is_new)
            || self.make_room(now, name, heartbeat.from).is_err()
        {
            return;
        }
        let latest = incarnation.map(|incarnation| Latest { incarnation, has_left: false, at: received_at });
        let node = reported(node, incarnation, heartbeat.from, &self.allow);
        self.put(Peer {
            node: if needs_proof { node.with_not_ready() } else { node },
            incarnation,
            latest,
            record_hash: None,
            from: heartbeat.from,
            port: heartbeat.port,
            interval: heartbeat.interval,
            is_monitored: false,
            received_at,
            has_left: false,
            is_pending: false,
        });
    }

    /// Handles a leave message. It is reported even for an unknown name, because the strategy may have been
    /// restarted.
    pub(super) fn handle_leave(
        &mut self,
        now: Instant,
        from: Ipv4Addr,
        name: &NodeName,
        incarnation: Option<u64>,
    ) -> PeerUpdate {
        if let Some(peer) = self.peers.get(name) {
            if peer.is_late(now, incarnation) {
                // A leave message is sent several times, because datagrams can be lost.
                let is_copy = peer.has_left && peer.incarnation == incarnation;
                return if is_copy { PeerUpdate::Renewed } else { PeerUpdate::Late };
            }
        } else if let Err(refused) = self.make_room(now, name, from) {
            return refused;
        }
        self.put(Peer {
            node: with_incarnation(Node::new(name.clone()), incarnation),
            incarnation,
            latest: incarnation.map(|incarnation| Latest { incarnation, has_left: true, at: now }),
            record_hash: None,
            from,
            port: None,
            interval: self.heartbeat_interval,
            is_monitored: false,
            received_at: now,
            has_left: true,
            is_pending: false,
        });
        PeerUpdate::Changed
    }

    // Size of the cluster

    /// Returns the number of members, including the local node.
    pub(super) fn members(&self) -> u32 {
        let others = self.peers.len().saturating_sub(self.left);
        u32::try_from(others).unwrap_or(u32::MAX).saturating_add(1)
    }

    /// Returns the maximum time until the next heartbeat of the local node. It grows with the cluster.
    pub(super) fn interval(&self, is_rare: bool) -> Duration {
        self.interval_for(self.members(), if is_rare { MONITORED_MEMBERS_MAX } else { FREQUENT_MEMBERS_MAX })
    }

    fn interval_for(&self, members: u32, frequent_members_max: u32) -> Duration {
        let factor = f64::from(members) / f64::from(frequent_members_max);
        self.heartbeat_interval.mul_f64(factor.clamp(1.0, INTERVAL_FACTOR_MAX))
    }

    /// Whether a node with this interval relies on the failure detector, in a cluster of this size. The margin
    /// of a quarter allows for a sender that knows more members.
    pub(super) fn is_rare(&self, interval: Duration, members: u32) -> bool {
        interval > self.interval_for(members, FREQUENT_MEMBERS_MAX).mul_f64(1.25)
    }

    /// Returns the time after which a node is silent.
    pub(super) fn timeout(&self, interval: Duration) -> Duration {
        let factor = interval.as_secs_f64() / self.heartbeat_interval.as_secs_f64();
        self.heartbeat_timeout.mul_f64(factor.clamp(1.0, INTERVAL_FACTOR_MAX))
    }

    fn is_silent(&self, peer: &Peer, now: Instant) -> bool {
        now.saturating_duration_since(peer.received_at) > self.timeout(peer.interval)
    }

    // Answers to new nodes

    /// Whether the local node is one of the few daemons that answer a new node. All daemons calculate the
    /// same order, whatever their versions.
    pub(super) fn is_answered_by(&self, local: &NodeName, new: &NodeName) -> bool {
        let order =
            |name: &NodeName| Sha256::new().chain_update(name.as_str()).chain_update(new.as_str()).finalize();
        let own = order(local);
        let daemons = self.peers.values().filter(|peer| peer.is_daemon() && peer.node.name() != new);
        daemons.filter(|peer| order(peer.node.name()) < own).take(ANSWERS_MAX).count() < ANSWERS_MAX
    }

    /// Ends the time in which the heartbeats of a node that has left count as late.
    pub(super) fn forget_leave(&mut self, name: &NodeName) {
        if let Some(peer) = self.peers.get_mut(name) {
            peer.latest.take_if(|latest| latest.has_left);
        }
    }

    /// Whether this incarnation of a node is known only from the member list of another daemon.
    pub(super) fn is_only_listed(&self, name: &NodeName, incarnation: Option<u64>) -> bool {
        self.peers.get(name).is_some_and(|peer| peer.record_hash.is_none() && peer.incarnation == incarnation)
    }

    /// Returns the machine of a node, and its [`Heartbeat::port`].
    pub(super) fn address(&self, name: &NodeName) -> Option<(Ipv4Addr, Option<NonZeroU16>)> {
        self.peers.get(name).map(|peer| (peer.from, peer.port))
    }

    /// Returns [`Peers::address`], unless another node has the same one.
    pub(super) fn unshared_address(&self, name: &NodeName) -> Option<(Ipv4Addr, Option<NonZeroU16>)> {
        let address = self.address(name)?;
        let users = self.peers.values().filter(|peer| (peer.from, peer.port) == address);
        (users.count() == 1).then_some(address)
    }

    /// Whether this is the last incarnation of any name.
    pub(super) fn has_incarnation(&self, incarnation: u64) -> bool {
        self.newest == Some(incarnation) || self.names.values().any(|known| *known == Some(incarnation))
    }

    /// Returns a random daemon.
    pub(super) fn any_daemon(&self, random: &mut fastrand::Rng) -> Option<&NodeName> {
        let daemons: Vec<_> = self.peers.values().filter(|peer| peer.is_daemon()).collect();
        random.choice(daemons).map(|peer| peer.node.name())
    }

    /// Returns living members whose names follow `after`, as many as fit in a page, and the number of
    /// remaining ones.
    pub(super) fn page(
        &self,
        now: Instant,
        after: &str,
        bytes_max: usize,
    ) -> (Vec<(Node, LastHeartbeat)>, u32) {
        let range = (Bound::Excluded(after), Bound::Unbounded);
        let alive = self.peers.range::<str, _>(range).map(|(_, peer)| peer);
        // The receiver gives each node a full time-out. So nodes that have probably crashed are left out.
        let is_recent =
            |peer: &Peer| now.saturating_duration_since(peer.received_at) / LISTED_INTERVALS <= peer.interval;
        let mut alive = alive.filter(|peer| !peer.has_left && is_recent(peer)).peekable();
        let (mut nodes, mut bytes) = (Vec::new(), 0);
        while let Some(peer) = alive.peek() {
            let mut node = peer.node.clone();
            if record_bytes(&node) > bytes_max {
                node = with_incarnation(Node::new(node.name().clone()), peer.incarnation);
            }
            bytes += record_bytes(&node);
            if bytes > bytes_max {
                break;
            }
            let age = now.saturating_duration_since(peer.received_at);
            nodes.push((
                node,
                LastHeartbeat { from: peer.from, port: peer.port, age, interval: peer.interval },
            ));
            alive.next();
        }
        (nodes, u32::try_from(alive.count()).unwrap_or(u32::MAX))
    }

    // Reports

    /// Returns the changes to report now.
    pub(super) fn poll_changes(&mut self, now: Instant, is_authenticated: bool) -> Option<Changes> {
        if self.poll_timeout().is_none_or(|due| now < due) {
            return None;
        }
        let (mut upserts, mut removals) = (Vec::new(), Vec::new());
        for name in std::mem::take(&mut self.pending) {
            let Some(peer) = self.peers.get_mut(&name) else { continue };
            peer.is_pending = false;
            let (mut node, interval) = (peer.node.clone(), peer.interval);
            // A member list must not revive an incarnation that the daemon knows to be dead.
            if peer.record_hash.is_none() && peer.is_daemon() {
                node = node.with_lease(interval.saturating_mul(LISTED_INTERVALS));
            }
            if !is_authenticated {
                node = node.with_unauthenticated();
            }
            match (is_watcher(&name), peer.has_left) {
                (true, _) => {}
                (false, true) => removals.push(node),
                // The rare heartbeats of one node must not delay the report of another one.
                (false, false) => upserts.push(node.with_ttl(self.timeout(interval))),
            }
        }
        self.has_change = false;
        self.reported_at = Some(now);
        self.remove_silent(now);
        let ttl = self.timeout(self.interval(false));
        Some(Changes::default().with_ttl(ttl).with_upserts(upserts).with_removals(removals))
    }

    /// Returns the nodes with rare heartbeats that have sent none since a time.
    pub(super) fn rare_and_silent(&self, since: Instant) -> Vec<Node> {
        let is_rare = |peer: &Peer| peer.is_monitored && self.is_rare(peer.interval, self.members());
        let silent =
            self.peers.values().filter(|peer| peer.is_daemon() && is_rare(peer) && peer.received_at < since);
        silent.map(|peer| peer.node.clone()).collect()
    }

    /// Returns when to call [`Peers::poll_changes`] next.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let newest = self.pending.last()?;
        let renewal_interval = RENEWAL_INTERVAL_MAX.min(self.heartbeat_timeout / 8);
        let wait = if self.has_change { CHANGE_INTERVAL } else { renewal_interval };
        // Before the first report, the time starts with the last heartbeat.
        let received_at = || self.peers.get(newest).map(|peer| peer.received_at);
        self.reported_at.map(|at| at + wait).or_else(received_at)
    }

    // Changes of the table

    fn put(&mut self, mut peer: Peer) {
        let name = peer.node.name().clone();
        let was_pending = self.peers.get(&name).is_some_and(|before| before.is_pending);
        self.remove(&name);
        if !was_pending {
            self.pending.push(name.clone());
        }
        peer.is_pending = true;
        self.has_change = true;
        self.has_had_node |= !peer.has_left && !is_watcher(&name);
        self.left += usize::from(peer.has_left);
        let known = self.names.insert(self.hasher.hash_one(&name), peer.incarnation);
        if peer.is_daemon() && known != Some(peer.incarnation) {
            self.newest = peer.incarnation;
        }
        if !peer.from.is_loopback() {
            self.hosts.entry(peer.from).or_default().push(name.clone());
        }
        self.peers.insert(name, peer);
    }

    fn remove(&mut self, name: &NodeName) {
        let Some(peer) = self.peers.remove(name) else { return };
        self.left -= usize::from(peer.has_left);
        if let Some(names) = self.hosts.get_mut(&peer.from) {
            names.retain(|other| other != name);
            if names.is_empty() {
                self.hosts.remove(&peer.from);
            }
        }
    }

    /// Makes room for a new name. It first replaces a node on the same machine that has left or is silent.
    fn make_room(&mut self, now: Instant, name: &NodeName, from: Ipv4Addr) -> Result<(), PeerUpdate> {
        if self.names.len() >= self.names_max && !self.names.contains_key(&self.hasher.hash_one(name)) {
            return Err(PeerUpdate::OverNamesMax);
        }
        if self.peers.len() >= PEERS_MAX {
            self.remove_silent(now);
            if self.peers.len() >= PEERS_MAX {
                return Err(PeerUpdate::OverNamesMax);
            }
        }
        let names = self.hosts.get(&from).filter(|names| names.len() >= HOST_NAMES_MAX);
        if let Some(names) = names {
            let is_over = |name: &&NodeName| {
                self.peers.get(*name).is_none_or(|peer| peer.has_left || self.is_silent(peer, now))
            };
            let Some(over) = names.iter().find(is_over).cloned() else {
                return Err(PeerUpdate::OverHostMax);
            };
            self.remove(&over);
        }
        Ok(())
    }

    fn remove_silent(&mut self, now: Instant) {
        if self.searched_at.is_some_and(|at| now.saturating_duration_since(at) < SEARCH_INTERVAL) {
            return;
        }
        self.searched_at = Some(now);
        let silence = |peer: &Peer| now.saturating_duration_since(peer.received_at);
        let is_over = |peer: &Peer| silence(peer) > self.timeout(peer.interval).max(EARLIER_IGNORED_FOR);
        let over: Vec<_> =
            self.peers.iter().filter(|(_, peer)| is_over(peer)).map(|(name, _)| name.clone()).collect();
        for name in &over {
            self.remove(name);
        }
    }
}

impl Peer {
    /// Whether a message of this incarnation is ignored, because it may have arrived late.
    fn is_late(&self, now: Instant, incarnation: Option<u64>) -> bool {
        let (Some(latest), Some(incarnation)) = (self.latest, incarnation) else { return false };
        let is_over =
            incarnation < latest.incarnation || (incarnation == latest.incarnation && latest.has_left);
        is_over && now.saturating_duration_since(latest.at) < EARLIER_IGNORED_FOR
    }

    /// Whether the heartbeats come from the daemon of a node, not from libcluster or a watcher.
    fn is_daemon(&self) -> bool {
        self.incarnation.is_some() && !self.has_left && !is_watcher(self.node.name())
    }
}

/// Returns the node to report: with the incarnation of the message, and only with addresses that `allow`
/// accepts. If a daemon has a host name, the failure detector also needs the address `from`.
fn reported(node: &Node, incarnation: Option<u64>, from: Ipv4Addr, allow: &Allow) -> Node {
    let node = allowed(node, incarnation, allow);
    let has_host_name = incarnation.is_some() && node.name().host().parse::<IpAddr>().is_err();
    if has_host_name { node.with_source(from.into()) } else { node }
}

fn allowed(node: &Node, incarnation: Option<u64>, allow: &Allow) -> Node {
    let is_clean = !node.has_left()
        && node.incarnation().is_none()
        && (allow.is_everything() || node.addresses().all(|address| allow.address(address)));
    if is_clean {
        return with_incarnation(node.clone(), incarnation);
    }
    let mut clean = Node::new(node.name().clone());
    for address in node.addresses().filter(|address| allow.address(address)) {
        clean = clean.address(address);
    }
    clean = clean.with_attributes(node.attributes());
    if let Some(failure) = node.failure() {
        clean = clean.with_failure(failure);
    }
    with_incarnation(if node.is_leaving() { clean.with_leaving() } else { clean }, incarnation)
}

fn with_incarnation(node: Node, incarnation: Option<u64>) -> Node {
    match incarnation {
        Some(incarnation) => node.with_incarnation(incarnation),
        None => node,
    }
}

/// Returns the size of a node in a page.
fn record_bytes(node: &Node) -> usize {
    6 + node.name().as_str().len() + node.entry_bytes().len() + LastHeartbeat::BYTES
}

#[cfg(test)]
mod tests;
