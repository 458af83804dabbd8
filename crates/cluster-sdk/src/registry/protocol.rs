//! Decides when to use the store, and what its entries mean. There is no I/O, and no clock is read.
//!
//! ```text
//!  inputs   handle_connected  handle_list  handle_announced  handle_withdrawn  handle_failure   results of the steps
//!           handle_local  handle_change                                                        notifications
//!  outputs  poll_operation    next operation of the store
//!           poll_report  next report for the daemon
//!  time     poll_timeout when to call both again
//! ```
//!
//! The nodes of each list are reported with a time to live, so the membership decides when a node is silent.
//! In an outage, the reports have no time to live: no node can renew its entry, and so no node is silent.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use cluster_core::{Backoff, Changes, Node, NodeName, Report, View};

/// Time for which the mark of a node that left is kept. A crashed node stays a member for the same time.
const LEFT_TTL: Duration = Duration::from_secs(3_600);
/// Longest duration of an operation.
pub(super) const OPERATION_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that a report may need to reach the membership.
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// Time between two lists that notifications cause.
const CHANGE_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of lists in [`BURST_PERIOD`] that notifications cause. When hundreds of nodes start at the
/// same time, each would read the list for each other.
const BURST_LISTS_MAX: u32 = 10;
const BURST_PERIOD: Duration = Duration::from_secs(1);

/// Intervals after which an entry expires.
const INTERVALS_MAX: u32 = 2;

/// Next operation of the store.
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
    connection: Connection,
    /// Failures since everything worked.
    failures: u32,
    health: StoreHealth,
    /// Entry of the local node, while the node is part of the cluster.
    local: Option<Node>,
    /// Local node as the store has it.
    announced: Option<Node>,
    /// Local node under its previous name, which the store still has.
    former: Option<Node>,
    /// Other incarnation of the local node, whose entry has priority.
    rival: Option<u64>,
    /// Nodes of recent lists, each with the time of the last list that contained it.
    peers: BTreeMap<NodeName, (Node, Instant)>,
    /// Time to live of the last report.
    reported_ttl: Option<Duration>,
    reports: VecDeque<Report>,
    burst: Burst,
}

/// Lists since a time.
#[derive(Debug, Clone, Copy)]
struct Burst {
    since: Instant,
    lists: u32,
    /// Whether a notification has arrived since the last one.
    is_changed: bool,
}

#[derive(Debug, Clone, Copy)]
enum Connection {
    /// Until the next attempt.
    Closed { retry_at: Instant },
    /// Connected. An operation that fails or exceeds its time-out closes the connection.
    Open { list_at: Instant, announce_at: Instant, listed_at: Option<Instant> },
}

/// Whether a missing entry shows that its node is silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StoreHealth {
    /// Until the first list.
    Starting,
    /// A missing entry counts. Until an outage, or until the next list is late.
    Working { listed_at: Instant },
    /// Until a list follows an announcement that succeeded. Without a local node, until any list.
    Outage,
    /// Until all nodes had the time to notice the outage, to connect again, and to renew their entries.
    Recovering { until: Instant },
}

#[doc(hidden)]
impl Protocol {
    pub fn new(interval: Duration, now: Instant) -> Self {
        Self {
            interval: interval.max(Duration::from_millis(1)),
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

    /// Whether there is a list, and everything succeeded since the last failure.
    pub(super) fn works(&self) -> bool {
        self.failures == 0 && self.health != StoreHealth::Starting
    }

    /// Returns the name of the local node and the incarnation of its entry, if a later incarnation has written that
    /// entry.
    pub(super) fn rival(&self) -> Option<(&NodeName, u64)> {
        self.local.as_ref().map(Node::name).zip(self.rival)
    }

    /// Whether a notification has arrived since the last list.
    pub(super) fn is_changed(&self) -> bool {
        self.burst.is_changed
    }

    // Inputs

    /// Handles the local node: `None` while it is not part of the cluster.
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

    /// Handles a failed operation, or the loss of the connection. `random` is between 0 and 1, as everywhere.
    ///
    /// Returns whether the store has an outage. A single failure is none, unless it is a time-out: servers
    /// and proxies close idle connections.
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

    /// Handles a notification of the store.
    pub(super) fn handle_change(&mut self, now: Instant) {
        self.burst.is_changed = true;
        if let Connection::Open { list_at, listed_at, .. } = &mut self.connection {
            let earliest = match listed_at {
                _ if self.burst.lists >= BURST_LISTS_MAX => self.burst.since + BURST_PERIOD,
                Some(listed_at) => *listed_at + CHANGE_INTERVAL,
                None => now,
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
            // Otherwise, the store also has to accept the announcement.
            self.failures = 0;
        }
        let is_first = self.health == StoreHealth::Starting;
        self.health = match self.health {
            StoreHealth::Starting | StoreHealth::Outage if self.failures > 0 => StoreHealth::Outage,
            StoreHealth::Outage => {
                StoreHealth::Recovering { until: now + OPERATION_TIMEOUT + self.grace_period() }
            }
            StoreHealth::Recovering { until } if now < until => self.health,
            StoreHealth::Working { .. } if self.report_at().is_some_and(|at| at <= now) => {
                StoreHealth::Recovering { until: now + OPERATION_TIMEOUT + self.grace_period() }
            }
            _ => StoreHealth::Working { listed_at: now },
        };
        let is_rival = |node: &&Node| self.local.as_ref().is_some_and(|local| has_priority(node, local));
        self.rival = nodes.iter().find(is_rival).and_then(Node::incarnation);
        let (upserts, removals) = self.compare(nodes, now);
        let ttl = self.ttl(now);
        // Changes without nodes do not change the time to live.
        if is_first || (upserts.is_empty() && ttl != self.reported_ttl) {
            // The list has no crashed nodes. A complete view would remove them.
            let mut view = View::partial(upserts.iter().cloned());
            view.ttl = ttl;
            self.reports.push_back(Report::Reset(view));
        }
        self.reported_ttl = ttl;
        let mut changes = Changes::default().with_upserts(upserts).with_removals(removals);
        changes.ttl = ttl;
        self.reports.push_back(Report::Apply(changes));
    }

    /// Returns the living nodes of a list, and those that have left since the previous list.
    fn compare(&mut self, nodes: Vec<Node>, now: Instant) -> (Vec<Node>, Vec<Node>) {
        let is_working = matches!(self.health, StoreHealth::Working { .. });
        let (mut living, mut left) = (Vec::new(), Vec::new());
        for node in nodes {
            let known = self.peers.get(node.name());
            // If the entries were lost, the earlier of two processes with one name can write its entry first.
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
                // A store may list an expired entry until the next renewal of another node, as `postgres` does.
                living.push(node.clone().with_lease(self.entry_ttl() + self.interval));
            }
            self.peers.insert(node.name().clone(), (node, now));
        }
        let kept = if is_working { self.grace_period() + REPORT_DELAY } else { LEFT_TTL };
        self.peers.retain(|_, (_, at)| now < *at + kept);
        (living, left)
    }

    /// Returns the time to live of a report: the time from the last renewal of a node until the node is
    /// silent.
    ///
    /// A node is reported until its entry expires. So if an entry is missing, its part of that time is
    /// already over.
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

    // Outputs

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

    /// Returns the next operation of a node that leaves. It connects again only if the store has no outage.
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

    /// Returns when the next list is so late that nodes would soon be silent.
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

    /// Returns the time for which a node may be missing from the lists: enough for an operation that hangs,
    /// and for the next attempt.
    fn grace_period(&self) -> Duration {
        OPERATION_TIMEOUT + self.interval * INTERVALS_MAX
    }

    /// Returns an interval that is up to a fifth shorter, so that nodes do not use the store at the same
    /// time.
    fn vary(&self, random: f64) -> Duration {
        self.interval.mul_f64(0.8 + 0.2 * random.clamp(0.0, 1.0))
    }
}

/// Whether `entry` belongs to a later incarnation of `node`, which has not left.
fn has_priority(entry: &Node, node: &Node) -> bool {
    entry.name() == node.name()
        && !entry.has_left()
        && entry.incarnation().zip(node.incarnation()).is_some_and(|(entry, node)| entry > node)
}
