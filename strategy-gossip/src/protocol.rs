//! Gossip protocol without I/O. Inputs are datagrams and the time. Outputs are datagrams and changes of
//! nodes.
//!
//! ```text
//! datagram  -> protection -> message -> peers -> changes     received
//! heartbeats, pages of the member list -> protection -> datagrams        sent
//! ```

mod destinations;
mod fetch;
mod member_list;
mod monitoring;
mod peers;
mod received;
mod schedule;
mod watcher;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
    num::NonZeroU16,
    time::{Duration, Instant},
};

use cluster_datagram::{Freshness, Neighbours, ReplyTo};
use cluster_sdk::{Changes, LocalNode, Node, NodeName, Now};

pub use self::received::Received;
pub(crate) use self::received::{ALL, Tally};
use self::{
    destinations::Destinations,
    fetch::{FETCH_INTERVAL_MIN, Fetch},
    monitoring::Monitoring,
    peers::{EARLIER_IGNORED_FOR, PeerUpdate, Peers},
    schedule::Schedule,
    watcher::is_watcher,
};
pub use crate::protection::Protection;
use crate::{
    config::Config,
    message::{Content, Heartbeat, Message},
    probe::is_probe,
    protection::{Opened, Stamp},
    record::{TooLarge, record},
    timestamps::{ReplayError, ReplayGuard},
};

/// Maximum number of other clusters that are logged. All of their datagrams are counted.
const OTHER_CLUSTERS_MAX: usize = 32;
/// Name of a BEAM node without distribution. libcluster sends it, but no node can connect to it.
const NAMELESS: &str = "nonode@nohost";
/// Maximum delay of the answer to a new node. The delay is random, so that the answers do not arrive at the
/// same time.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(20);
/// First wait for the answer of a seed. It doubles with each repetition.
const JOIN_WAIT_MIN: Duration = Duration::from_millis(400);

/// Datagram to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transmit {
    /// Content of the datagram.
    pub datagram: Vec<u8>,
    /// Its receivers.
    pub to: Recipients,
}

/// Receivers of a datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recipients {
    /// The multicast groups, the seeds, and these further addresses.
    Configured(Vec<SocketAddrV4>),
    /// The multicast groups, and these addresses. Only a group reaches all daemons that share a port.
    Groups(Vec<SocketAddrV4>),
    /// Only these addresses.
    Addresses(Vec<SocketAddrV4>),
    /// One daemon, for a challenge or its answer.
    Daemon(ReplyTo),
}

/// Gossip of the local node.
///
/// After each call of another method, [`Protocol::poll_transmit`] may have datagrams, and
/// [`Protocol::poll_timeout`] may have changed.
#[derive(Debug)]
pub struct Protocol {
    local: LocalNode,
    /// The local node, as in its heartbeats. `None` if it has no name, or is not part of the cluster.
    record: Option<Node>,
    /// Protection of the datagrams. `None` until the secret has been read.
    protection: Option<Protection>,
    peers: Peers,
    /// Protection against recorded datagrams of daemons, and of nodes with libcluster.
    neighbours: Neighbours,
    replays: ReplayGuard<NodeName>,
    /// Port of the configuration, and the one at which others reach the local node.
    port: NonZeroU16,
    advertised_port: NonZeroU16,
    /// Whether the local node has seeds. Then it uses unicast for all daemons.
    has_seeds: bool,
    is_loopback_only: bool,
    /// Whether the daemon has sent [`Content::Listening`] to all.
    has_sent_listening: bool,
    /// Time of the last heartbeat of libcluster. It may have the name of a daemon that has crashed.
    libcluster_at: Option<Instant>,
    destinations: Destinations,
    schedule: Schedule,
    monitoring: Monitoring,
    started_at: Instant,
    /// Time from the start to the next repetition of the first heartbeat.
    join_wait: Duration,
    /// Current request for the member list.
    fetch: Option<Fetch>,
    fetched_at: Option<Instant>,
    fetch_interval: Duration,
    /// Requested pages: the name and the address of the requesting node, and the last name before the page.
    requested_pages: Vec<(NodeName, SocketAddrV4, String)>,
    /// Start of the current second, and the number of pages that were sent in it.
    sent_pages: (Instant, u32),
    other_clusters: BTreeSet<String>,
    random: fastrand::Rng,
    buffer: Vec<u8>,
}

impl Protocol {
    /// Creates the protocol for a node without a name. It cannot read datagrams until the protection is set.
    /// No other start may have the same `seed`.
    #[must_use]
    pub fn new(config: &Config, seed: u64, now: Now) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        Self {
            local: LocalNode::default(),
            record: None,
            protection: None,
            is_loopback_only: config.is_loopback_only(),
            peers: Peers::new(config),
            neighbours: Neighbours::new(random.u64(..), now.instant),
            replays: ReplayGuard::new(config.max_clock_skew.get(), now.wall),
            port: config.port,
            advertised_port: config.advertised_port.unwrap_or(config.port),
            has_seeds: !config.unicast.is_empty(),
            has_sent_listening: false,
            libcluster_at: None,
            destinations: Destinations::default(),
            schedule: Schedule::new(now.instant),
            monitoring: Monitoring::default(),
            started_at: now.instant,
            join_wait: JOIN_WAIT_MIN,
            fetch: None,
            fetched_at: None,
            fetch_interval: FETCH_INTERVAL_MIN,
            requested_pages: Vec::new(),
            sent_pages: (now.instant, 0),
            other_clusters: BTreeSet::new(),
            random,
            buffer: Vec::new(),
        }
    }

    /// Replaces the local node. If it is not part of the cluster, it is not announced. A node that stops being
    /// part of the cluster sends no leave message, because it may return with the same incarnation. Without a
    /// name, the daemon is a [`watcher`].
    ///
    /// # Errors
    /// [`TooLarge`] if addresses and attributes do not fit in a datagram. Then they are left out.
    pub(crate) fn try_set_local(&mut self, mut local: LocalNode, now: Instant) -> Result<(), TooLarge> {
        if local.name.is_none() && local.present {
            local.name = self.local.name.clone().filter(is_watcher).or_else(watcher::random_name);
        }
        self.monitoring.set(local.monitored, now, self.peers.timeout(self.peers.interval(false)));
        let was_monitored = std::mem::replace(&mut self.local.monitored, local.monitored);
        if self.local != local || was_monitored == local.monitored {
            self.schedule.request(now);
        }
        self.local = local;
        let record = if self.local.present { record(&self.local) } else { Ok(None) };
        let bare = || self.local.clone().with_addresses(Vec::new()).with_attributes(BTreeMap::new());
        self.record = record.clone().unwrap_or_else(|_too_large| bare().description());
        record.map(drop)
    }

    /// Replaces the local node. Addresses and attributes are left out if they do not fit in a datagram.
    pub fn set_local(&mut self, local: LocalNode, now: Instant) {
        self.try_set_local(local, now).unwrap_or_default();
    }

    /// Replaces the protection of all datagrams, because the secret was read or has changed.
    pub fn set_protection(&mut self, protection: Protection, now: Instant) {
        self.protection = Some(protection);
        self.schedule.request(now);
    }

    /// Requests a heartbeat, because the destinations have changed.
    pub fn request_heartbeat(&mut self, now: Instant) {
        self.schedule.request(now);
    }

    /// Whether heartbeats are sent.
    pub(crate) fn is_announced(&self) -> bool {
        self.record.is_some() && self.protection.is_some()
    }

    /// Whether the daemon is a watcher that has not found any node yet.
    pub(crate) fn awaits_first_node(&self) -> bool {
        self.is_watcher() && !self.peers.has_had_node
    }

    fn is_watcher(&self) -> bool {
        self.local.name.as_ref().is_some_and(is_watcher)
    }

    /// Returns the maximum time until the next heartbeat.
    pub(crate) fn interval(&self) -> Duration {
        self.peers.interval(self.is_rare())
    }

    fn is_authenticated(&self) -> bool {
        self.protection.as_ref().is_some_and(Protection::is_authenticated)
    }

    fn is_rare(&self) -> bool {
        self.monitoring.is_announced() && self.schedule.is_settled()
    }

    fn has_libcluster(&self, now: Instant) -> bool {
        self.libcluster_at
            .is_some_and(|at| now.saturating_duration_since(at) <= self.peers.timeout(Duration::ZERO))
    }

    /// Sets the port of the socket that no other process shares.
    pub fn set_private_port(&mut self, port: u16) {
        self.neighbours.set_private_port(port);
    }

    // Received datagrams

    /// Handles a received datagram.
    pub fn handle_datagram(&mut self, now: Now, from: SocketAddrV4, datagram: &[u8]) -> Received {
        if self.is_loopback_only && !from.ip().is_loopback() {
            return Received::NotAllowed;
        }
        if is_probe(datagram) {
            return Received::Probe;
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let opened = self.protection.as_ref().and_then(|protection| protection.open(datagram, &mut buffer));
        let received = opened.map_or(Received::Unreadable, |opened| self.handle_message(now, from, &opened));
        self.buffer = buffer;
        received
    }

    fn handle_message(&mut self, now: Now, source: SocketAddrV4, opened: &Opened<'_>) -> Received {
        let Message { sender, cluster, incarnation, content } = &opened.message;
        if *content == Content::ForLibcluster {
            return Received::ForLibcluster;
        }
        if let Some(cluster) = cluster.as_ref().filter(|cluster| **cluster != self.local.cluster) {
            self.note_other_cluster(cluster);
            return Received::OtherCluster;
        }
        if *content == Content::Unknown {
            return Received::Unknown;
        }
        if let Err(received) = self.check_freshness(now, source, opened) {
            // The challenge that follows is a heartbeat.
            if let (Received::Unproven, Content::Heartbeat(heartbeat)) = (received, content) {
                self.keep_frequent_for(now.instant, heartbeat);
            }
            return received;
        }
        if *content == Content::Listening {
            return self.handle_listener(now.instant);
        }
        if self.local.name.as_ref() == Some(sender) {
            let is_other = incarnation.is_some_and(|other| other != self.local.incarnation);
            if is_other {
                // The other nodes accept this incarnation again some time after the other one has ended.
                self.schedule.keep_frequent(now.instant + EARLIER_IGNORED_FOR);
            }
            return if is_other { Received::Namesake } else { Received::Own };
        }
        if sender.as_str() == NAMELESS {
            return Received::Nameless;
        }
        if !self.peers.is_allowed(sender, *source.ip()) {
            return Received::NotAllowed;
        }
        self.handle_content(now.instant, source, opened)
    }

    /// Handles a daemon that announces nothing, which would have to wait for rare heartbeats. With authentication, the
    /// challenge is a heartbeat.
    fn handle_listener(&mut self, now: Instant) -> Received {
        if self.is_authenticated() {
            return Received::Unproven;
        }
        // The random delay also limits the effect of a flood.
        if self.is_announced() && self.is_rare() && !self.schedule.is_requested() {
            self.schedule.request(now + self.peers.interval(false).mul_f64(self.random.f64() / 2.0));
        }
        Received::Probe
    }

    /// Fails if an authenticated message may be a recording.
    fn check_freshness(
        &mut self,
        now: Now,
        source: SocketAddrV4,
        opened: &Opened<'_>,
    ) -> Result<(), Received> {
        let Message { sender, incarnation, content, .. } = &opened.message;
        let header = match opened.stamp {
            None => return Ok(()),
            Some(Stamp::Header(header)) => header,
            Some(Stamp::Time(time)) => {
                return self.replays.check(sender.clone(), time, now.wall).map_err(|error| match error {
                    ReplayError::Duplicate => Received::Duplicate,
                    ReplayError::ClockSkew => Received::ClockSkew,
                });
            }
        };
        let interval = if let Content::Heartbeat(heartbeat) = content { heartbeat.interval } else { None };
        let lifetime = self.peers.timeout(interval.unwrap_or_default());
        match self.neighbours.receive(source, &header, lifetime, now.instant) {
            Freshness::Overtaken if matches!(content, Content::Heartbeat(_)) => Err(Received::Late),
            Freshness::Latest | Freshness::Overtaken => Ok(()),
            Freshness::Duplicate => Err(Received::Duplicate),
            // A node that has left answers no challenge, and another daemon has reported this incarnation as living.
            Freshness::Unproven
                if *content == Content::Leave && self.peers.is_only_listed(sender, *incarnation) =>
            {
                Ok(())
            }
            Freshness::Unproven => Err(Received::Unproven),
            Freshness::Own => Err(Received::Own),
        }
    }

    fn handle_content(&mut self, now: Instant, source: SocketAddrV4, opened: &Opened<'_>) -> Received {
        let (Message { sender, incarnation, content, .. }, from) = (&opened.message, *source.ip());
        let update = match content {
            Content::Heartbeat(heartbeat) => {
                // A fresh heartbeat is not late, even if a wrong clock has made its incarnation an earlier one.
                if self.is_authenticated() && incarnation.is_some() {
                    self.peers.forget_leave(sender);
                }
                let update = self.peers.handle_heartbeat(now, from, *incarnation, heartbeat);
                if matches!(update, PeerUpdate::New | PeerUpdate::Changed | PeerUpdate::Renewed) {
                    let interval = heartbeat.interval.unwrap_or_default();
                    let is_new_address =
                        incarnation.is_some() && self.learn((from, heartbeat.port), interval, now);
                    let mut is_new = update == PeerUpdate::New || is_new_address;
                    if incarnation.is_none() {
                        is_new |= !self.has_libcluster(now);
                        self.libcluster_at = Some(now);
                    }
                    // A daemon that has restarted next to its node knows only itself. A challenge is already an answer.
                    let is_answered =
                        matches!(opened.stamp, Some(Stamp::Header(header)) if header.is_answer());
                    if (is_new || heartbeat.members == 1) && !is_answered {
                        self.answer(now, from, heartbeat);
                    }
                    self.keep_frequent_for(now, heartbeat);
                    if self.record.is_some() {
                        self.fetch_if_behind(now, heartbeat);
                    }
                }
                update
            }
            Content::Leave => {
                let address = self.peers.unshared_address(sender).and_then(|address| self.unicast(address));
                match self.peers.handle_leave(now, from, sender, *incarnation) {
                    PeerUpdate::Changed => {
                        if let Some(address) = address {
                            self.destinations.retire(address, now);
                        }
                        return Received::Leave;
                    }
                    PeerUpdate::Renewed => return Received::Leave,
                    refused => refused,
                }
            }
            Content::Request(request) => {
                self.handle_request(sender, source, request);
                PeerUpdate::Renewed
            }
            Content::Page(page) => {
                self.handle_page(now, page);
                PeerUpdate::Renewed
            }
            Content::ForLibcluster | Content::Listening | Content::Unknown => PeerUpdate::Renewed,
        };
        match update {
            PeerUpdate::New | PeerUpdate::Changed | PeerUpdate::Renewed => Received::Accepted,
            PeerUpdate::Late => Received::Late,
            PeerUpdate::OverHostMax => Received::OverHostMax,
            PeerUpdate::OverNamesMax => Received::OverNamesMax,
        }
    }

    /// Returns the address of a daemon with this machine and [`Heartbeat::port`], if it or the local node uses
    /// unicast.
    fn unicast(&self, (host, port): (Ipv4Addr, Option<NonZeroU16>)) -> Option<SocketAddrV4> {
        let port = port.or_else(|| self.has_seeds.then_some(self.port))?;
        self.peers.is_allowed_address(host).then(|| SocketAddrV4::new(host, port.get()))
    }

    /// Adds such an address to the destinations. Returns whether it is new.
    fn learn(&mut self, address: (Ipv4Addr, Option<NonZeroU16>), interval: Duration, now: Instant) -> bool {
        let timeout = self.peers.timeout(interval);
        self.unicast(address).is_some_and(|address| self.destinations.learn(address, timeout, now))
    }

    /// Answers a new node. With unicast, each daemon answers only that node. With multicast, a few answer all nodes.
    fn answer(&mut self, now: Instant, from: Ipv4Addr, heartbeat: &Heartbeat) {
        let Some(local) = self.record.as_ref().map(Node::name) else { return };
        let is_chosen = self.peers.is_answered_by(local, heartbeat.node.name());
        match self.unicast((from, heartbeat.port)) {
            Some(address) if heartbeat.interval.is_some() => self.destinations.introduce(address, is_chosen),
            _ if is_chosen => self.schedule.request(now + ANSWER_DELAY_MAX.mul_f64(self.random.f64())),
            _ => {}
        }
    }

    /// Keeps the heartbeats frequent for a daemon whose failure detector does not watch all members.
    fn keep_frequent_for(&mut self, now: Instant, heartbeat: &Heartbeat) {
        if let (Some(interval), false) = (heartbeat.interval, heartbeat.monitored) {
            let interval = interval.max(self.peers.interval(false));
            self.schedule.keep_frequent(now + self.peers.timeout(interval).min(2 * interval));
        }
    }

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

    // Sent datagrams

    /// Returns the datagrams to send now.
    pub fn poll_transmit(&mut self, now: Now) -> Vec<Transmit> {
        let mut transmits = Vec::new();
        if self.has_libcluster(now.instant) {
            self.monitoring.end_delay(now.instant);
        }
        if self.monitoring.handle_timeout(now.instant) && self.schedule.is_settled() {
            // The other daemons must end their rare heartbeats too.
            self.schedule.request(now.instant);
        }
        while let Some((to, header)) = self.neighbours.poll_transmit(now.instant) {
            transmits.extend(self.stamped_heartbeat(Recipients::Daemon(to), Stamp::Header(header)));
        }
        if !self.is_announced() {
            // Heartbeats can be rare. This datagram makes each daemon send one.
            if self.protection.is_some()
                && !self.has_seeds
                && !std::mem::replace(&mut self.has_sent_listening, true)
            {
                let stamp = self.next_stamp(now, &Content::Listening);
                transmits.extend(self.stamped_heartbeat(Recipients::Configured(Vec::new()), stamp));
            }
            return transmits;
        }
        let mut messages = Vec::new();
        // While the members are monitored, each has a daemon. Only a new node may need the copy for libcluster.
        let has_only_daemons = self.monitoring.is_announced()
            && !self.schedule.is_initial()
            && !self.has_libcluster(now.instant);
        let has_copy = (!has_only_daemons || self.schedule.is_requested()) && !self.is_watcher();
        self.schedule.expire(now.instant);
        if self.schedule.handle_timeout(
            now.instant,
            self.interval(),
            self.monitoring.is_announced(),
            &mut self.random,
        ) {
            let learned = self.destinations.for_heartbeat(now.instant);
            messages.push((self.heartbeat(), Recipients::Configured(learned)));
            messages.extend(has_copy.then(|| (Content::ForLibcluster, Recipients::Configured(Vec::new()))));
        }
        if let Some((addresses, has_groups)) = self.destinations.take_introductions() {
            let to =
                if has_groups { Recipients::Groups(addresses) } else { Recipients::Addresses(addresses) };
            messages.push((self.heartbeat(), to));
        }
        if self.join_retry_at().is_some_and(|at| at <= now.instant) {
            self.join_wait *= 2;
            messages.push((self.heartbeat(), Recipients::Configured(Vec::new())));
        }
        messages.extend(self.poll_request(now.instant));
        for (to, source, after) in std::mem::take(&mut self.requested_pages) {
            let is_unicast =
                self.has_seeds || self.peers.address(&to).is_some_and(|(_, port)| port.is_some());
            let source = Some(source).filter(|it| is_unicast && self.peers.is_allowed_address(*it.ip()));
            messages.extend(
                self.page(now.instant, &to, after)
                    .map(|page| (page, Recipients::Groups(Vec::from_iter(source)))),
            );
        }
        transmits.extend(messages.into_iter().filter_map(|(content, to)| self.seal(now, content, to)));
        transmits
    }

    /// Returns when the first heartbeat is repeated, because no node has answered. The seeds may be starting too.
    fn join_retry_at(&self) -> Option<Instant> {
        let is_joining =
            self.has_seeds && !self.peers.has_had_node && self.join_wait < self.peers.interval(false);
        is_joining.then(|| self.started_at + self.join_wait)
    }

    /// Returns the leave message of the local node, if it has a name. It is sent several times, because
    /// datagrams can be lost.
    pub fn leave_message(&mut self, now: Now) -> Option<Transmit> {
        self.seal(now, Content::Leave, Recipients::Configured(self.destinations.current(now.instant)))
    }

    fn heartbeat(&self) -> Content<'static> {
        let (interval, members) = (Some(self.interval()), self.peers.members());
        let port = self.has_seeds.then_some(self.advertised_port);
        let monitored = self.monitoring.is_announced();
        // Frequent heartbeats repair a missed join by themselves.
        let newest = if self.is_rare() { self.peers.newest } else { None };
        let heartbeat =
            |node| Content::Heartbeat(Heartbeat { node, interval, members, port, monitored, newest });
        self.record.clone().map_or(Content::Listening, heartbeat)
    }

    /// Returns a heartbeat with a stamp. Unlike other messages, it needs no name of the local node.
    fn stamped_heartbeat(&self, to: Recipients, stamp: Stamp) -> Option<Transmit> {
        let sender = self.local.name.clone().or_else(|| NAMELESS.parse().ok())?;
        let (cluster, incarnation) =
            (Some(Cow::Borrowed(&*self.local.cluster)), Some(self.local.incarnation));
        let message = Message { sender, cluster, incarnation, content: self.heartbeat() };
        let datagram = self.protection.as_ref()?.seal(&message, stamp);
        Some(Transmit { datagram, to })
    }

    fn seal(&mut self, now: Now, content: Content<'_>, to: Recipients) -> Option<Transmit> {
        let stamp = self.next_stamp(now, &content);
        let datagram = self.protection.as_ref()?.seal(&Message::of(&self.local, content)?, stamp);
        Some(Transmit { datagram, to })
    }

    fn next_stamp(&mut self, now: Now, content: &Content<'_>) -> Stamp {
        if self.is_authenticated() && *content != Content::ForLibcluster {
            Stamp::Header(self.neighbours.next_header())
        } else {
            Stamp::Time(self.replays.next_timestamp(now.wall))
        }
    }

    // Time and reports

    /// Returns the changes to report now.
    pub fn poll_changes(&mut self, now: Instant) -> Option<Changes> {
        if let Some(since) = self.monitoring.take_deadline(now)
            && self.is_announced()
        {
            return Some(Changes::default().with_silent(self.peers.rare_and_silent(since)));
        }
        self.peers.poll_changes(now, self.is_authenticated())
    }

    /// Returns when to call [`Protocol::poll_transmit`] and [`Protocol::poll_changes`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let fetch = self.fetch.as_ref().map(|fetch| fetch.due);
        let sent =
            [Some(self.schedule.poll_timeout()), fetch, self.join_retry_at()].into_iter().flatten().min();
        let sent = if self.is_announced() { sent } else { None };
        [sent, self.peers.poll_timeout(), self.neighbours.poll_timeout(), self.monitoring.poll_timeout()]
            .into_iter()
            .flatten()
            .min()
    }
}

#[cfg(test)]
mod tests;
