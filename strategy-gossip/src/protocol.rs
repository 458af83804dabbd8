//! Gossip protocol without I/O. Inputs are datagrams and the time. Outputs are datagrams and changes of
//! nodes.
//!
//! ```text
//! datagram  -> protection -> message -> peers -> changes     received
//! heartbeats, pages of the member list -> protection -> datagrams        sent
//! ```

mod destinations;
mod fetch;
mod peers;
mod received;
mod schedule;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
    num::NonZeroU16,
    time::{Duration, Instant},
};

use cluster_sdk::{
    Changes, LocalNode, Node, NodeName, Now,
    datagram::{ReplayError, ReplayGuard},
};

pub use self::received::Received;
pub(crate) use self::received::{ALL, Tally};
use self::{
    destinations::Destinations,
    fetch::Fetch,
    peers::{PeerUpdate, Peers},
    schedule::Schedule,
};
pub use crate::protection::Protection;
use crate::{
    config::Config,
    message::{Content, Heartbeat, Message, Page, Request},
    probe::is_probe,
    protection::{DATAGRAM_BYTES_MAX, Opened},
    record::{TooLarge, protection_bytes_max, record},
};

/// Maximum number of other clusters that are logged. All of their datagrams are counted.
const OTHER_CLUSTERS_MAX: usize = 32;
/// Name of a BEAM node without distribution. libcluster sends it, but no node can connect to it.
const NAMELESS: &str = "nonode@nohost";
/// Maximum delay of the answer to a new node. The delay is random, so that the answers do not arrive at the
/// same time.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(20);
/// Maximum number of pages of the member list that are sent per second.
const PAGES_PER_SECOND_MAX: u32 = 500;
/// Time after which a node requests the member list again, if other nodes still know more members.
const FETCH_INTERVAL: Duration = Duration::from_secs(60);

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
    /// Senders by name, and by whether they are a daemon or libcluster next to it.
    replays: ReplayGuard<(NodeName, bool)>,
    /// Port of the local node.
    port: NonZeroU16,
    /// Whether the local node has seeds. Then it uses unicast for all daemons.
    has_seeds: bool,
    destinations: Destinations,
    schedule: Schedule,
    /// Current request for the member list.
    fetch: Option<Fetch>,
    fetched_at: Option<Instant>,
    /// Requested pages: the name of the requesting node, and the last name before the page.
    requested_pages: Vec<(NodeName, String)>,
    /// Start of the current second, and the number of pages that were sent in it.
    sent_pages: (Instant, u32),
    other_clusters: BTreeSet<String>,
    random: fastrand::Rng,
    buffer: Vec<u8>,
}

impl Protocol {
    /// Creates the protocol for a node without a name. It cannot read datagrams until the protection is set.
    #[must_use]
    pub fn new(config: &Config, seed: u64, now: Now) -> Self {
        Self {
            local: LocalNode::default(),
            record: None,
            protection: None,
            peers: Peers::new(config),
            replays: ReplayGuard::new(config.max_clock_skew.get(), now.wall),
            port: config.port,
            has_seeds: !config.unicast.is_empty(),
            destinations: Destinations::default(),
            schedule: Schedule::new(now.instant),
            fetch: None,
            fetched_at: None,
            requested_pages: Vec::new(),
            sent_pages: (now.instant, 0),
            other_clusters: BTreeSet::new(),
            random: fastrand::Rng::with_seed(seed),
            buffer: Vec::new(),
        }
    }

    /// Replaces the local node. If it has no name, or is not part of the cluster, nothing is sent. A node
    /// that stops being part of the cluster sends no leave message, because it may return with the same
    /// incarnation.
    ///
    /// # Errors
    /// [`TooLarge`] if addresses and attributes do not fit in a datagram. Then they are left out.
    pub(crate) fn try_set_local(&mut self, local: LocalNode, now: Instant) -> Result<(), TooLarge> {
        let is_monitored = std::mem::replace(&mut self.local.monitored, local.monitored);
        if self.local != local || is_monitored == local.monitored {
            self.schedule.request(now);
        }
        self.local = local;
        let record = if self.local.present { record(&self.local) } else { Ok(None) };
        let bare = || LocalNode { addresses: Vec::new(), attributes: BTreeMap::new(), ..self.local.clone() };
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

    /// Returns the maximum time until the next heartbeat.
    pub(crate) fn interval(&self) -> Duration {
        self.peers.interval(self.local.monitored && self.schedule.is_settled())
    }

    /// Returns the addresses that receive each datagram in addition to the configured ones.
    pub fn destinations(&mut self, now: Instant) -> Vec<SocketAddrV4> {
        self.destinations.current(now)
    }

    // Received datagrams

    /// Handles a received datagram.
    pub fn handle_datagram(&mut self, now: Now, from: Ipv4Addr, datagram: &[u8]) -> Received {
        if is_probe(datagram) {
            return Received::Probe;
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let opened = self.protection.as_ref().and_then(|protection| protection.open(datagram, &mut buffer));
        let received = opened.map_or(Received::Unreadable, |opened| self.handle_message(now, from, &opened));
        self.buffer = buffer;
        received
    }

    fn handle_message(&mut self, now: Now, from: Ipv4Addr, opened: &Opened<'_>) -> Received {
        let Message { sender, cluster, incarnation, content } = &opened.message;
        if *content == Content::ForLibcluster {
            return Received::ForLibcluster;
        }
        if let Some(cluster) = cluster.as_ref().filter(|cluster| **cluster != self.local.cluster) {
            self.note_other_cluster(cluster);
            return Received::OtherCluster;
        }
        if let Some(timestamp) = opened.timestamp {
            match self.replays.check((sender.clone(), incarnation.is_some()), timestamp, now.wall) {
                Ok(()) => {}
                Err(ReplayError::Duplicate) => return Received::Duplicate,
                Err(ReplayError::ClockSkew) => return Received::ClockSkew,
            }
        }
        if self.local.name.as_ref() == Some(sender) {
            let is_other = incarnation.is_some_and(|other| other != self.local.incarnation);
            if is_other {
                // The other nodes accept this start again some time after the other one has ended.
                self.schedule.unsettle(now.instant);
            }
            return if is_other { Received::Namesake } else { Received::Own };
        }
        if sender.as_str() == NAMELESS {
            return Received::Nameless;
        }
        if !self.peers.is_allowed(sender) {
            return Received::NotAllowed;
        }
        let update = match content {
            Content::Heartbeat(heartbeat) => {
                let update = self.peers.handle_heartbeat(now.instant, from, *incarnation, heartbeat);
                if matches!(update, PeerUpdate::New | PeerUpdate::Changed | PeerUpdate::Renewed) {
                    let is_new_address =
                        incarnation.is_some() && self.learn(from, heartbeat.port, now.instant);
                    self.handle_heartbeat(
                        now.instant,
                        heartbeat,
                        update == PeerUpdate::New || is_new_address,
                    );
                }
                update
            }
            Content::Leave => match self.peers.handle_leave(now.instant, from, sender, *incarnation) {
                PeerUpdate::Changed | PeerUpdate::Renewed => return Received::Leave,
                refused => refused,
            },
            Content::Request(request) => {
                self.handle_request(sender, request);
                PeerUpdate::Renewed
            }
            Content::Page(page) => {
                self.handle_page(now.instant, page);
                PeerUpdate::Renewed
            }
            Content::ForLibcluster => return Received::ForLibcluster,
        };
        match update {
            PeerUpdate::New | PeerUpdate::Changed | PeerUpdate::Renewed => Received::Accepted,
            PeerUpdate::Late => Received::Late,
            PeerUpdate::OverHostMax => Received::OverHostMax,
            PeerUpdate::OverNamesMax => Received::OverNamesMax,
        }
    }

    /// Adds the address of a daemon to the destinations, if it or the local node uses unicast. Returns
    /// whether it is new.
    fn learn(&mut self, host: Ipv4Addr, port: Option<NonZeroU16>, now: Instant) -> bool {
        let port = port.or_else(|| self.has_seeds.then_some(self.port));
        port.filter(|_| self.peers.is_allowed_address(host))
            .is_some_and(|port| self.destinations.learn(SocketAddrV4::new(host, port.get()), now))
    }

    /// Answers a new node, and requests the member list if the sender knows more members.
    fn handle_heartbeat(&mut self, now: Instant, heartbeat: &Heartbeat, is_new: bool) {
        let Some(local) = self.record.as_ref().map(Node::name) else { return };
        // A daemon that has restarted next to its node knows only itself. With unicast, only its seeds
        // receive that.
        let is_alone = heartbeat.members == 1;
        let has_only_seeds = heartbeat.port.is_some() && heartbeat.members < self.peers.members();
        let is_chosen = || self.peers.is_answered_by(local, heartbeat.node.name());
        if (is_new || is_alone) && (has_only_seeds || is_chosen()) {
            self.schedule.request(now + ANSWER_DELAY_MAX.mul_f64(self.random.f64()));
        }
        let is_recent = |at: Instant| now.saturating_duration_since(at) < FETCH_INTERVAL;
        if self.fetch.is_none()
            && self.knows_fewer(heartbeat.members)
            && !self.fetched_at.is_some_and(is_recent)
        {
            self.fetch = Some(Fetch::new(now, heartbeat.members, &mut self.random));
        }
    }

    /// Whether the local node knows clearly fewer members than another one.
    fn knows_fewer(&self, members: u32) -> bool {
        let own = self.peers.members();
        // Nodes that are missing send their own heartbeats soon, unless they do not know the address of this
        // node.
        let is_exact = self.has_seeds || self.fetched_at.is_none() && self.local.monitored;
        members > own.saturating_add(if is_exact { 0 } else { own / 10 })
    }

    fn handle_request(&mut self, sender: &NodeName, request: &Request<'_>) {
        let is_recipient = self.record.as_ref().is_some_and(|node| node.name().as_str() == request.to);
        if is_recipient && self.requested_pages.len() < OTHER_CLUSTERS_MAX {
            self.requested_pages.push((sender.clone(), request.after.clone().into_owned()));
        }
    }

    fn handle_page(&mut self, now: Instant, page: &Page<'_>) {
        let mut last = None;
        for (record, heartbeat) in page.nodes.iter().zip(&page.heartbeats) {
            let Ok(node) = record.to_node() else { return };
            if self.local.name.as_ref() != Some(node.name()) {
                self.peers.handle_listed(now, &node, *heartbeat);
                let is_daemon = node.incarnation().is_some() && self.peers.is_allowed(node.name());
                if is_daemon && self.learn(heartbeat.from, heartbeat.port, now) {
                    self.schedule.request(now);
                }
            }
            last = Some(node);
        }
        let Some(fetch) = &mut self.fetch else { return };
        let is_own_request = self.local.name.as_ref().is_some_and(|name| name.as_str() == page.to);
        if let Some(last) = last {
            let names = (&*page.after, last.name().as_str());
            fetch.handle_page(now, names, is_own_request, &mut self.random);
        }
        if page.rest == 0 {
            self.fetch = None;
            self.fetched_at = Some(now);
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

    /// Returns the datagrams to send now, each to all destinations.
    pub fn poll_transmit(&mut self, now: Now) -> Vec<Vec<u8>> {
        let mut contents = Vec::new();
        let Some(record) = self.record.clone().filter(|_| self.protection.is_some()) else {
            return Vec::new();
        };
        let interval = self.interval();
        if self.schedule.handle_timeout(now.instant, interval, &mut self.random) {
            let members = self.peers.members();
            let port = self.has_seeds.then_some(self.port);
            let heartbeat = Heartbeat { node: record, interval: Some(interval), members, port };
            contents.extend([Content::Heartbeat(heartbeat), Content::ForLibcluster]);
        }
        contents.extend(self.poll_request(now.instant));
        for (to, after) in std::mem::take(&mut self.requested_pages) {
            contents.extend(self.page(now.instant, &to, after));
        }
        contents.iter().filter_map(|content| self.seal(now, content)).collect()
    }

    /// Returns the leave message of the local node, if it has a name. It is sent several times, because
    /// datagrams can be lost.
    pub fn leave_message(&mut self, now: Now) -> Option<Vec<u8>> {
        self.seal(now, &Content::Leave)
    }

    fn seal(&mut self, now: Now, content: &Content<'_>) -> Option<Vec<u8>> {
        let message = Message::of(&self.local, content.clone())?;
        Some(self.protection.as_ref()?.seal(&message, self.replays.next_timestamp(now.wall)))
    }

    /// Returns a request for the next page of the member list, if one is due.
    fn poll_request(&mut self, now: Instant) -> Option<Content<'static>> {
        let fetch = self.fetch.as_mut().filter(|fetch| now >= fetch.due)?;
        let (members, is_over) = (fetch.members, !fetch.attempt(now));
        let after = fetch.after.clone();
        // Heartbeats may have arrived from all other members in the meantime.
        if is_over || (after.is_empty() && !self.knows_fewer(members)) {
            self.fetch = None;
            self.fetched_at = is_over.then_some(now).or(self.fetched_at);
            return None;
        }
        let to = self.peers.any_daemon(&mut self.random)?.as_str().to_owned();
        Some(Content::Request(Request { to: to.into(), after: after.into() }))
    }

    /// Returns a page of the member list, unless too many were sent in this second.
    fn page(&mut self, now: Instant, to: &NodeName, after: String) -> Option<Content<'static>> {
        let (second, sent) = &mut self.sent_pages;
        if now.saturating_duration_since(*second) >= Duration::from_secs(1) {
            (*second, *sent) = (now, 0);
        }
        *sent += 1;
        if *sent > PAGES_PER_SECOND_MAX {
            return None;
        }
        let mut page = Page {
            to: Cow::Owned(to.as_str().to_owned()),
            after: after.into(),
            nodes: [].into_iter().collect(),
            heartbeats: Vec::new(),
            rest: 0,
        };
        let mut empty = Vec::new();
        Message::of(&self.local, Content::Page(page.clone()))?.encode(&mut empty);
        let bytes = DATAGRAM_BYTES_MAX.saturating_sub(empty.len() + protection_bytes_max());
        let (nodes, rest) = self.peers.page(now, &page.after, bytes);
        page.heartbeats = nodes.iter().map(|(_, heartbeat)| *heartbeat).collect();
        page.nodes = nodes.into_iter().map(|(node, _)| node).collect();
        page.rest = rest;
        Some(Content::Page(page))
    }

    // Time and reports

    /// Returns the changes to report now.
    pub fn poll_changes(&mut self, now: Instant) -> Option<Changes> {
        self.peers.poll_changes(now)
    }

    /// Returns when to call [`Protocol::poll_transmit`] and [`Protocol::poll_changes`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let fetch = self.fetch.as_ref().map(|fetch| fetch.due);
        let sent = [Some(self.schedule.poll_timeout()), fetch].into_iter().flatten().min();
        let sent = sent.filter(|_| self.is_announced());
        sent.into_iter().chain(self.peers.poll_timeout()).min()
    }
}

#[cfg(test)]
mod tests;
