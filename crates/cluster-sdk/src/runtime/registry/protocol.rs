//! Decides when to use the store and what its entries mean, without doing I/O or reading the clock.
//!
//! ```text
//!  inputs   handle_connected  handle_list  handle_announced  handle_withdrawn  handle_failure   results of the steps
//!           handle_local  handle_change                                                        notifications
//!  outputs  poll_operation    next operation of the store
//!           poll_report  next report for the daemon
//!  time     poll_timeout when to call both again
//! ```
//!
//! The nodes in each list are reported with a TTL, so it's the membership that decides when a node has gone silent.
//! During an outage, reports carry no TTL: nobody can renew their entry, so nobody should count as silent.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use cluster_types::{Backoff, Changes, Node, NodeName, Report, View};

/// How long to keep the tombstone of a node that left. A crashed node stays a member for just as long.
const LEFT_TTL: Duration = Duration::from_secs(3_600);
/// How long a report may take to reach the membership.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// The minimum gap between lists that are triggered by notifications.
const CHANGE_INTERVAL: Duration = Duration::from_millis(20);
/// The most lists that notifications can trigger per [`BURST_PERIOD`]. Otherwise, when hundreds of nodes start at once,
/// each would reread the list for every other node.
const BURST_LISTS_MAX: u32 = 10;
const BURST_PERIOD: Duration = Duration::from_secs(1);

/// How many intervals an entry lasts before it expires.
const INTERVALS_MAX: u32 = 2;

/// The next operation to perform on the store.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub enum StoreOperation {
    Connect,
    List,
    Announce(Node, Duration),
    Withdraw(Node, Duration),
}

#[derive(Debug)]
#[doc(hidden)]
pub struct Protocol {
    interval: Duration,
    /// The time limit for each store operation.
    timeout: Duration,
    connection: Connection,
    /// How many failures there have been since everything last worked.
    failures: u32,
    health: StoreHealth,
    /// The local node's entry, while it is part of the cluster.
    local: Option<Node>,
    /// The local node as last written to the store.
    announced: Option<Node>,
    /// The local node's entry under its previous name, which is still in the store.
    former: Option<Node>,
    /// Another incarnation of the local node, whose entry takes priority.
    rival: Option<u64>,
    /// The nodes from recent lists, and when each was last listed.
    peers: BTreeMap<NodeName, (Node, Instant)>,
    /// The TTL of the last report.
    reported_ttl: Option<Duration>,
    reports: VecDeque<Report>,
    burst: Burst,
}

/// Counts the lists read since a point in time.
#[derive(Debug, Clone, Copy)]
struct Burst {
    since: Instant,
    lists: u32,
    /// Whether a notification has arrived since the last list.
    is_changed: bool,
}

#[derive(Debug, Clone, Copy)]
enum Connection {
    /// Disconnected until the next attempt.
    Closed { retry_at: Instant },
    /// Connected, until an operation fails or times out.
    Open { list_at: Instant, announce_at: Instant, listed_at: Option<Instant> },
}

/// Whether a missing entry can be taken to mean that its node is silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StoreHealth {
    /// Lasts until the first list.
    Starting,
    /// Missing entries count. Lasts until there is an outage or the next list is late.
    Working { listed_at: Instant },
    /// Lasts until a list follows a successful announcement. Without a local node, any list will do.
    Outage,
    /// Lasts until every node has had time to notice the outage, reconnect and renew its entry.
    Recovering { until: Instant },
}

#[doc(hidden)]
impl Protocol {
    pub fn new(interval: Duration, timeout: Duration, now: Instant) -> Self {
        Self {
            interval: interval.max(Duration::from_millis(1)),
            timeout,
            connection: Connection::Closed { retry_at: now },
            failures: 0,
            health: StoreHealth::Starting,
            local: None,
            announced: None,
            former: None,
            rival: None,
            peers: BTreeMap::new(),
            reported_ttl: None,
            reports: VecDeque::new(),
            burst: Burst { since: now, lists: 0, is_changed: false },
        }
    }

    /// Whether we have a list, and have recovered from the last failure.
    pub(super) fn works(&self) -> bool {
        self.failures == 0 && self.health != StoreHealth::Starting
    }

    /// If a later incarnation has written the local node's entry, returns the node's name and that incarnation.
    pub(super) fn rival(&self) -> Option<(&NodeName, u64)> {
        self.local.as_ref().map(Node::name).zip(self.rival)
    }

    /// Whether a notification has arrived since the last list.
    pub(super) fn is_changed(&self) -> bool {
        self.burst.is_changed
    }

    /// Handles a change to the local node, which is `None` while it isn't part of the cluster.
    pub fn handle_local(&mut self, local: Option<Node>, now: Instant) {
        if let Some(local) = &local {
            let is_other = |node: &mut Node| node.name() != local.name();
            let former = self.announced.take_if(is_other).or_else(|| self.former.take());
            self.former = former.filter(|former| former.name() != local.name());
        }
        if let Connection::Open { announce_at, .. } = &mut self.connection
            && self.announced != local
        {
            *announce_at = now;
        }
        self.local = local;
    }

    pub fn handle_connected(&mut self, now: Instant) {
        self.connection = Connection::Open { list_at: now, announce_at: now, listed_at: None };
    }

    /// Handles a failed operation or a lost connection. As everywhere, `random` is between 0 and 1.
    ///
    /// Returns whether the store is having an outage. A single failure doesn't count unless it's a timeout, because
    /// servers and proxies close idle connections.
    pub fn handle_failure(&mut self, is_timeout: bool, now: Instant, random: f64) -> bool {
        let is_outage = is_timeout || !self.works();
        self.failures = self.failures.saturating_add(1);
        let first = Backoff::default().first.min(self.interval);
        let wait = Backoff { first, cap: self.interval }.wait(self.failures, random);
        self.connection = Connection::Closed { retry_at: now + wait };
        if is_outage {
            self.begin_outage();
        }
        is_outage
    }

    /// Handles the store throttling an operation, which is an outage. The next attempt waits for at least the interval.
    pub(super) fn handle_throttling(&mut self, retry_after: Duration, now: Instant, random: f64) {
        self.handle_failure(true, now, random);
        let wait = self.interval.max(retry_after).mul_f64(1.0 + 0.1 * random.clamp(0.0, 1.0));
        self.connection = Connection::Closed { retry_at: now + wait };
    }

    pub fn handle_announced(&mut self, node: Node, now: Instant, random: f64) {
        self.failures = 0;
        let next = now + self.vary(random);
        if let Connection::Open { announce_at, .. } = &mut self.connection {
            *announce_at = if self.local.as_ref() == Some(&node) { next } else { now };
        }
        self.announced = Some(node);
    }

    pub fn handle_withdrawn(&mut self) {
        self.former = None;
    }

    /// Handles a notification from the store.
    pub(super) fn handle_change(&mut self, now: Instant) {
        self.burst.is_changed = true;
        if let Connection::Open { list_at, listed_at, .. } = &mut self.connection {
            let earliest = if self.burst.lists >= BURST_LISTS_MAX {
                self.burst.since + BURST_PERIOD
            } else {
                listed_at.map_or(now, |listed_at| listed_at + CHANGE_INTERVAL)
            };
            *list_at = earliest.max(now).min(*list_at);
        }
    }

    pub fn handle_list(&mut self, nodes: Vec<Node>, now: Instant, random: f64) {
        let next = now + self.vary(random);
        if let Connection::Open { list_at, listed_at, .. } = &mut self.connection {
            (*list_at, *listed_at) = (next, Some(now));
        }
        let is_over = now.saturating_duration_since(self.burst.since) >= BURST_PERIOD;
        let (since, lists) = if is_over { (now, 0) } else { (self.burst.since, self.burst.lists) };
        self.burst = Burst { since, lists: lists + 1, is_changed: false };
        if self.local.is_none() {
            // With a local node, the store also has to accept its announcement.
            self.failures = 0;
        }
        let is_first = self.health == StoreHealth::Starting;
        self.health = match self.health {
            StoreHealth::Starting | StoreHealth::Outage if self.failures > 0 => StoreHealth::Outage,
            StoreHealth::Outage => {
                StoreHealth::Recovering { until: now + self.timeout + self.grace_period() }
            }
            StoreHealth::Recovering { until } if now < until => self.health,
            StoreHealth::Working { .. } if self.report_at().is_some_and(|at| at <= now) => {
                StoreHealth::Recovering { until: now + self.timeout + self.grace_period() }
            }
            _ => StoreHealth::Working { listed_at: now },
        };
        let is_rival = |node: &&Node| self.local.as_ref().is_some_and(|local| has_priority(node, local));
        self.rival = nodes.iter().find(is_rival).and_then(Node::incarnation);
        let (upserts, removals) = self.compare(nodes, now);
        let ttl = self.ttl(now);
        // Empty changes don't update the TTL, so that takes a view.
        if is_first || (upserts.is_empty() && ttl != self.reported_ttl) {
            // Crashed nodes are missing from the list, and a complete view would remove them.
            let mut view = View::partial(upserts.iter().cloned());
            view.ttl = ttl;
            self.reports.push_back(Report::Reset(view));
        }
        self.reported_ttl = ttl;
        let mut changes = Changes::default().with_upserts(upserts).with_removals(removals);
        changes.ttl = ttl;
        self.reports.push_back(Report::Apply(changes));
    }

    /// Returns the live nodes in a list, and the ones that have left since the previous list.
    fn compare(&mut self, nodes: Vec<Node>, now: Instant) -> (Vec<Node>, Vec<Node>) {
        let is_working = matches!(self.health, StoreHealth::Working { .. });
        let (mut living, mut left) = (Vec::new(), Vec::new());
        for node in nodes {
            let known = self.peers.get(node.name());
            // If the store lost its entries, the older of two processes with the same name may write its entry first.
            let is_displaced = |(known, at): &(Node, Instant)| {
                has_priority(known, &node) && (!is_working || now < *at + self.entry_ttl())
            };
            if known.is_some_and(is_displaced) {
                continue;
            }
            let is_changed = known.is_none_or(|(known, _)| *known != node);
            if node.has_left() {
                left.extend(is_changed.then(|| node.clone()));
            } else {
                // Some stores, such as `postgres`, keep listing an expired entry until another node's next renewal.
                living.push(node.clone().with_lease(self.entry_ttl() + self.interval));
            }
            self.peers.insert(node.name().clone(), (node, now));
        }
        let kept = if is_working { self.grace_period() + REPORT_DELAY } else { LEFT_TTL };
        self.peers.retain(|_, (_, at)| now < *at + kept);
        (living, left)
    }

    /// Returns the TTL for a report: how long after its last renewal a node counts as silent.
    ///
    /// A node keeps being reported until its entry expires, so once an entry is missing, that part of the
    /// time has already passed.
    fn ttl(&self, now: Instant) -> Option<Duration> {
        let has_missing = self.peers.values().any(|(node, at)| !node.has_left() && *at < now);
        let ttl = if has_missing { self.grace_period() } else { self.entry_ttl() + self.grace_period() };
        matches!(self.health, StoreHealth::Working { .. }).then_some(ttl)
    }

    fn begin_outage(&mut self) {
        if self.health != StoreHealth::Starting {
            self.health = StoreHealth::Outage;
        }
        if self.reported_ttl.take().is_some() {
            self.reports.push_back(Report::Reset(View::partial([])));
        }
    }

    pub fn poll_operation(&self, now: Instant) -> Option<StoreOperation> {
        match self.connection {
            Connection::Closed { retry_at } => (retry_at <= now).then_some(StoreOperation::Connect),
            Connection::Open { list_at, .. } if list_at <= now => Some(StoreOperation::List),
            Connection::Open { announce_at, .. } => match (&self.former, &self.local) {
                (Some(former), _) => Some(StoreOperation::Withdraw(former.clone(), LEFT_TTL)),
                (None, Some(local)) if announce_at <= now => {
                    Some(StoreOperation::Announce(local.clone(), self.entry_ttl()))
                }
                _ => None,
            },
        }
    }

    /// Returns the next operation for a node that is leaving. It only reconnects if the store isn't having an outage.
    pub fn leave(&self) -> Option<StoreOperation> {
        let local = self.local.clone().or_else(|| self.announced.clone())?;
        match (self.connection, self.health) {
            (Connection::Open { .. }, _) => Some(StoreOperation::Withdraw(local, LEFT_TTL)),
            (_, StoreHealth::Starting | StoreHealth::Outage) => None,
            (_, StoreHealth::Working { .. } | StoreHealth::Recovering { .. }) => {
                Some(StoreOperation::Connect)
            }
        }
    }

    pub fn poll_report(&mut self, now: Instant) -> Option<Report> {
        if self.report_at().is_some_and(|at| at <= now) {
            self.begin_outage();
        }
        self.reports.pop_front()
    }

    /// Returns the time at which the next list is so overdue that nodes are about to go silent.
    pub(super) fn report_at(&self) -> Option<Instant> {
        let StoreHealth::Working { listed_at } = self.health else { return None };
        Some(listed_at + self.grace_period().saturating_sub(REPORT_DELAY))
    }

    /// Returns when an operation or a report is due.
    pub fn poll_timeout(&self) -> Instant {
        let step_at = match self.connection {
            Connection::Closed { retry_at } => retry_at,
            Connection::Open { list_at, announce_at, .. } if self.local.is_some() => list_at.min(announce_at),
            Connection::Open { list_at, .. } => list_at,
        };
        self.report_at().map_or(step_at, |at| at.min(step_at))
    }

    fn entry_ttl(&self) -> Duration {
        self.interval * INTERVALS_MAX
    }

    /// Returns how long a node may be missing from the list: enough for one hung operation and the next attempt.
    fn grace_period(&self) -> Duration {
        self.timeout + self.interval * INTERVALS_MAX
    }

    /// Returns the interval shortened by up to a fifth, so that nodes don't all hit the store at once.
    fn vary(&self, random: f64) -> Duration {
        self.interval.mul_f64(0.8 + 0.2 * random.clamp(0.0, 1.0))
    }
}

/// Whether `entry` belongs to a later incarnation of `node` that hasn't left.
fn has_priority(entry: &Node, node: &Node) -> bool {
    entry.name() == node.name()
        && !entry.has_left()
        && entry.incarnation().zip(node.incarnation()).is_some_and(|(entry, node)| entry > node)
}
