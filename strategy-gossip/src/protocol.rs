//! The gossip protocol as a state machine without I/O. It takes datagrams and the time, and produces
//! datagrams and changes to nodes.
//!
//! ```text
//! received    datagram -> protection -> message -> peers -> changes
//! sent        schedule -> message -> protection -> datagram, to all multicast groups
//! ```
//!
//! # Terms
//!
//! - Members are *monitored* while the daemon's failure detector watches all of them. Heartbeats then only
//!   have to find new nodes, so they become *rare*. Otherwise they are also the sign of life, and stay
//!   *frequent*.
//! - A node is *silent* once its heartbeats have been missing for its timeout.
//! - An *answer* is an extra heartbeat that lets a new node hear of us without waiting for the next regular
//!   one.
//! - A *recording* is an old datagram that someone sends again, in a replay attack.
//! - A *namesake* is another sender that uses our node's name.

mod monitoring;
mod peers;
mod received;
mod schedule;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use cluster_sdk::{Changes, LocalNode, Node, NodeName, Now};

pub use self::received::Received;
use self::{
    monitoring::Monitoring,
    peers::{EARLIER_IGNORED_FOR, PeerUpdate, Peers},
    schedule::Schedule,
};
pub use crate::protection::Protection;
use crate::{
    config::Config,
    message::{Content, Message, Sender},
    probe::is_probe,
    protection::Opened,
    record::{TooLarge, record},
    timestamps::{ReplayError, ReplayGuard},
};

/// Maximum number of other clusters that are logged. All of their datagrams are counted.
const OTHER_CLUSTERS_MAX: usize = 32;
/// Name of a BEAM node without distribution. libcluster sends it, but no node can connect to it.
const NAMELESS: &str = "nonode@nohost";
/// The answers to a new node are spread over this time per answering daemon. That limits the number of answers per
/// second while many nodes start.
const ANSWER_SPACING: Duration = Duration::from_millis(10);
/// Longest delay of an answer, so that a new node hears all members within a second, however many there are.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(500);
/// Mean number of daemons that answer a new node if it doesn't need to hear from all of them.
const ANSWERS: u32 = 4;

/// One topology's gossip state.
///
/// After calling any other method, check [`Protocol::poll_transmit`] and [`Protocol::poll_timeout`] again.
#[derive(Debug)]
pub struct Protocol {
    topology: String,
    local: LocalNode,
    /// The local node, as in its heartbeats. `None` if it has no name, or is not part of the cluster.
    record: Option<Node>,
    /// Protection of the datagrams. `None` until the secret has been read.
    protection: Option<Protection>,
    /// The protection before the secret last changed. It only serves to explain unreadable datagrams.
    previous_protection: Option<Protection>,
    peers: Peers,
    replays: ReplayGuard<NodeName>,
    is_loopback_only: bool,
    /// When we last heard a libcluster node. It may have taken over the name of a daemon that crashed.
    libcluster_at: Option<Instant>,
    schedule: Schedule,
    monitoring: Monitoring,
    other_clusters: BTreeSet<String>,
    random: fastrand::Rng,
    buffer: Vec<u8>,
}

impl Protocol {
    /// Creates the protocol of a topology, for a daemon without a node. It can't read or send datagrams until the
    /// protection is set. `seed` is for the random delays, and should differ between daemons.
    #[must_use]
    pub fn new(topology: &str, config: &Config, seed: u64, now: Now) -> Self {
        Self {
            topology: topology.to_owned(),
            local: LocalNode::default(),
            record: None,
            protection: None,
            previous_protection: None,
            is_loopback_only: config.is_loopback_only(),
            peers: Peers::new(config, now.instant),
            replays: ReplayGuard::new(config.max_clock_skew.get(), now.wall),
            libcluster_at: None,
            schedule: Schedule::new(now.instant),
            monitoring: Monitoring::default(),
            other_clusters: BTreeSet::new(),
            random: fastrand::Rng::with_seed(seed),
            buffer: Vec::new(),
        }
    }

    /// Replaces the local node, which is only announced while it's part of the cluster. Dropping out sends no
    /// leave message, because the node may come back with the same incarnation.
    ///
    /// # Errors
    /// [`TooLarge`] if addresses and attributes do not fit in a datagram. Then they are left out.
    pub(crate) fn try_set_local(&mut self, local: LocalNode, now: Instant) -> Result<(), TooLarge> {
        self.monitoring.set(local.monitored, now, self.peers.timeout(self.peers.interval(false)));

        // Announce any change at once, except one to `monitored` alone: `Monitoring` decides when the others
        // hear of that.
        let has_monitored_changed = self.local.monitored != local.monitored;
        self.local.monitored = local.monitored;
        if self.local != local || !has_monitored_changed {
            self.schedule.request(now);
        }
        self.local = local;

        let record = if self.local.present { record(&self.local) } else { Ok(None) };
        self.record = match &record {
            Ok(record) => record.clone(),
            // A bare name still lets the others find us.
            Err(_too_large) => {
                self.local.clone().with_addresses(Vec::new()).with_attributes(BTreeMap::new()).description()
            }
        };
        record.map(drop)
    }

    /// Replaces the local node. Addresses and attributes are left out if they do not fit in a datagram.
    pub fn set_local(&mut self, local: LocalNode, now: Instant) {
        self.try_set_local(local, now).unwrap_or_default();
    }

    /// Replaces the protection of all datagrams, because the secret was read or has changed.
    pub fn set_protection(&mut self, protection: Protection, now: Instant) {
        self.previous_protection = self.protection.replace(protection);
        self.schedule.request(now);
    }

    /// Requests a heartbeat, because the socket was opened again.
    pub(crate) fn request_heartbeat(&mut self, now: Instant) {
        self.schedule.request(now);
    }

    /// Whether the daemon is a watcher that has not found any node yet.
    pub(crate) fn awaits_first_node(&self) -> bool {
        self.local.name.is_none() && self.local.present && !self.peers.has_had_node
    }

    /// Whether another node has ever been found.
    pub(crate) fn has_had_node(&self) -> bool {
        self.peers.has_had_node
    }

    /// Returns the maximum time until the next heartbeat.
    pub(crate) fn interval(&self) -> Duration {
        self.peers.interval(self.is_rare())
    }

    fn is_authenticated(&self) -> bool {
        self.protection.as_ref().is_some_and(Protection::is_authenticated)
    }

    /// Whether heartbeats may slow down, because failure detectors have taken over watching the members.
    fn is_rare(&self) -> bool {
        self.monitoring.is_announced() && self.schedule.is_settled()
    }

    /// Whether a libcluster node has been heard within the heartbeat timeout.
    fn has_libcluster(&self, now: Instant) -> bool {
        self.libcluster_at
            .is_some_and(|at| now.saturating_duration_since(at) <= self.peers.timeout(Duration::ZERO))
    }

    /// Handles a received datagram.
    pub fn handle_datagram(&mut self, now: Now, from: Ipv4Addr, datagram: &[u8]) -> Received {
        if self.is_loopback_only && !from.is_loopback() {
            return Received::NotAllowed;
        }
        if is_probe(datagram) {
            return Received::Probe;
        }

        // The opened message borrows the buffer, so move that out of `self` while we handle it.
        let mut buffer = std::mem::take(&mut self.buffer);
        let opened = self.protection.as_ref().and_then(|protection| protection.open(datagram, &mut buffer));
        let received = opened.map_or(Received::Unreadable, |opened| self.handle_message(now, from, &opened));
        self.buffer = buffer;
        received
    }

    /// Returns the node that sent an unreadable datagram, if it's one of this cluster and still has our previous secret.
    pub(crate) fn sender_with_previous_secret(&mut self, datagram: &[u8]) -> Option<NodeName> {
        let Message { sender, cluster, .. } =
            self.previous_protection.as_ref()?.open(datagram, &mut self.buffer)?.message;
        // Our own last heartbeat may still be on its way back.
        let is_own = self.local.name.as_ref() == Some(&sender) || sender.as_str() == NAMELESS;
        let is_other_cluster = cluster.is_some_and(|cluster| cluster != self.local.cluster);
        (!is_own && !is_other_cluster).then_some(sender)
    }

    fn handle_message(&mut self, now: Now, from: Ipv4Addr, opened: &Opened<'_>) -> Received {
        let Message { sender: name, cluster, incarnation, content } = &opened.message;
        if let Some(cluster) = cluster
            && *cluster != self.local.cluster
        {
            self.note_other_cluster(cluster);
            return Received::OtherCluster;
        }

        let (node, sender) = match content {
            Content::ForLibcluster => return Received::ForLibcluster,
            Content::Unknown => return Received::Unknown,
            // This needs no replay check, because a recording of it can only make us send heartbeats.
            Content::Listening(sender) => {
                self.serve(now.instant, Some(*sender), false);
                return Received::Probe;
            }
            Content::Heartbeat(node, sender) => (node.clone(), *sender),
            Content::Leave => (Node::new(name.clone()).with_left(), None),
        };

        if name.as_str() == NAMELESS {
            return Received::Nameless;
        }
        let is_own_name = self.local.name.as_ref() == Some(name);

        let freshness = opened.timestamp.map_or(Ok(()), |at| self.replays.check(name.clone(), at, now.wall));
        let now = now.instant;
        let node = self.peers.describe(&node, *incarnation, from, sender);
        let have_detectors = self.local.detector_port.is_some() && node.daemon().is_some();
        match freshness {
            Ok(()) if is_own_name => self.handle_own_name(now, *incarnation),
            Ok(()) => self.handle_node(now, from, node, sender),
            Err(ReplayError::Duplicate) => Received::Duplicate,
            // The heartbeat is a recording, or one of the two clocks is wrong. The failure detectors can find out
            // which, because their handshake needs no clock.
            Err(_) if have_detectors && !is_own_name => {
                self.peers.handle_candidate(node);
                self.serve(now, sender, false);
                Received::Unproven
            }
            // Only a heartbeat reports a wrong clock. For a leave message, either the node's heartbeats have
            // done so already, or both daemons run the failure detector, which delivers the leave whatever
            // the clocks say.
            Err(ReplayError::ClockSkew) if !node.has_left() => Received::ClockSkew,
            Err(_) => Received::Late,
        }
    }

    fn handle_own_name(&mut self, now: Instant, incarnation: Option<u64>) -> Received {
        // Without an incarnation, it comes from libcluster running on our own node.
        if incarnation.is_none_or(|it| it == self.local.incarnation) {
            return Received::Own;
        }
        // If the namesake has a later incarnation, the others ignore our heartbeats until
        // `EARLIER_IGNORED_FOR` after it stops. Keep ours frequent, so that they hear from us soon after
        // that.
        self.schedule.keep_frequent(now + EARLIER_IGNORED_FOR);
        Received::Namesake
    }

    /// Handles a heartbeat or a leave message that is not a recording.
    fn handle_node(
        &mut self,
        now: Instant,
        from: Ipv4Addr,
        node: Node,
        sender: Option<Sender<'_>>,
    ) -> Received {
        // After a leave message, heartbeats with the same incarnation are normally dropped as delayed. But
        // this one has passed the timestamp check, so it was sent after the leave, and the node really is
        // back.
        if self.is_authenticated() && sender.is_some() {
            self.peers.forget_leave(node.name());
        }
        let name = node.name().clone();
        let has_left = node.has_left();
        let mut is_new = match self.peers.handle_node(now, from, node, sender) {
            Err(refused) => return refused,
            Ok(_) if has_left => {
                tracing::debug!(%name, "a node has announced that it is leaving");
                return Received::Leave;
            }
            Ok(update) => update == PeerUpdate::New,
        };

        if sender.is_none() {
            // Answer the first libcluster node even if we know its name. It may have taken that name over
            // from a daemon, and while we only heard daemons, we may have sent nothing in libcluster's
            // format.
            is_new |= !self.has_libcluster(now);
            self.libcluster_at = Some(now);
        }
        self.serve(now, sender, is_new);
        Received::Accepted
    }

    /// Gives another node the heartbeats that it needs: an answer if it has just started, and frequent ones if its
    /// failure detector doesn't watch all members. `sender` is `None` for libcluster.
    fn serve(&mut self, now: Instant, sender: Option<Sender<'_>>, is_new: bool) {
        if let Some(sender) = sender
            && !sender.is_monitored
        {
            let interval = sender.interval().max(self.peers.interval(false));
            self.schedule.keep_frequent(now + self.peers.timeout(interval).min(2 * interval));
        }

        // A few answers are enough for libcluster, because we connect to it. They are also enough for a daemon
        // whose failure detector fetches the member list from whichever daemon it hears. Each new node causes a short
        // gap in our monitoring, which mustn't make everybody answer the next one.
        let needs_all = sender.is_some_and(|it| !it.is_monitored || !self.monitoring.is_announced());
        let needs_answer = sender.map_or(is_new, |it| it.is_alone || (is_new && needs_all));
        if !needs_answer || self.record.is_none() || self.schedule.is_requested() {
            return;
        }

        // Each daemon answers with a probability that yields `answers` in total, at a random time in the
        // window.
        let members = self.peers.members();
        let answers = if needs_all { members } else { members.min(ANSWERS) };
        if self.random.u32(..members) < answers {
            let window = (ANSWER_SPACING * answers).min(ANSWER_DELAY_MAX);
            self.schedule.request(now + window.mul_f64(self.random.f64()));
        }
    }

    /// Warns once about each foreign cluster.
    fn note_other_cluster(&mut self, cluster: &str) {
        if self.other_clusters.len() >= OTHER_CLUSTERS_MAX || self.other_clusters.contains(cluster) {
            return;
        }

        self.other_clusters.insert(cluster.to_owned());
        let shown: String = cluster.chars().take(80).collect();
        tracing::warn!(
            other_cluster = shown,
            own_cluster = self.local.cluster,
            "heartbeats of another cluster are ignored"
        );
    }

    /// Returns the datagrams to send to the multicast groups now.
    pub fn poll_transmit(&mut self, now: Now) -> Vec<Vec<u8>> {
        let has_libcluster = self.has_libcluster(now.instant);
        if has_libcluster {
            self.monitoring.end_delay(now.instant);
        }
        if self.monitoring.handle_timeout(now.instant) && self.schedule.is_settled() {
            // We have just started asking for frequent heartbeats. Tell the other daemons now, because our
            // next rare heartbeat may be a long way off.
            self.schedule.request(now.instant);
        }

        // Monitored members all have a daemon, so skip the copy in libcluster's format. It's still needed
        // while we start, in case a libcluster node doesn't know us yet, and once we have heard such a node.
        let is_monitored = self.monitoring.is_announced();
        let has_copy =
            self.record.is_some() && (!is_monitored || self.schedule.is_initial() || has_libcluster);
        self.schedule.expire(now.instant);
        if !self.schedule.handle_timeout(now.instant, self.interval(), is_monitored, &mut self.random) {
            return Vec::new();
        }

        let topology = self.topology.clone();
        let sender = Sender {
            interval_ms: self.interval().as_millis().try_into().unwrap_or(u32::MAX),
            is_monitored,
            is_alone: !self.peers.has_had_node,
            detector: self.local.detector_port.map(|port| (port, topology.as_str())),
        };
        let heartbeat = match self.record.clone() {
            Some(node) => Content::Heartbeat(node, Some(sender)),
            // Even without a node we say hello, so that the others answer and keep their heartbeats frequent.
            None => Content::Listening(sender),
        };
        let mut datagrams = Vec::from_iter(self.seal(now, heartbeat));
        if has_copy {
            datagrams.extend(self.seal(now, Content::ForLibcluster));
        }
        datagrams
    }

    /// Returns the local node's leave message, or `None` if it has no name or the protection isn't set yet.
    /// Send it several times, because datagrams can be lost.
    pub fn leave_message(&mut self, now: Now) -> Option<Vec<u8>> {
        self.local.name.as_ref()?;
        self.seal(now, Content::Leave)
    }

    fn seal(&mut self, now: Now, content: Content<'_>) -> Option<Vec<u8>> {
        let name = self.local.name.clone().or_else(|| NAMELESS.parse().ok())?;
        let timestamp = self.replays.next_timestamp(now.wall);
        Some(self.protection.as_ref()?.seal(&Message::of(&self.local, name, content), timestamp))
    }

    /// Returns the changes to report now.
    pub fn poll_changes(&mut self, now: Instant) -> Option<Changes> {
        // Nodes that haven't responded to our request for frequent heartbeats are silent now. Otherwise they
        // would stay up for the long timeout of their last rare heartbeat.
        if let Some(since) = self.monitoring.take_deadline(now) {
            return Some(Changes::default().with_silent(self.peers.rare_and_silent(since)));
        }
        self.peers.poll_changes(now, self.is_authenticated())
    }

    /// Returns when to call [`Protocol::poll_transmit`] and [`Protocol::poll_changes`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let others = [self.peers.poll_timeout(), self.monitoring.poll_timeout()];
        others.into_iter().flatten().fold(self.schedule.poll_timeout(), Instant::min)
    }
}

#[cfg(test)]
mod tests;
