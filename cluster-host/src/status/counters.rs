//! Counters for the metrics that cannot be computed from the current members, such as events and reloads.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant, SystemTime},
};

use cluster_core::{Event, EventKind, membership::Dials};
use cluster_detector::SuspicionEvent;
use cluster_plugin::PluginRegistry;
use parking_lot::Mutex;

use crate::clock;

/// How many connectors get their own counter, since reloads can add any number of names.
const CONNECTORS_MAX: usize = 64;

/// How long `status` shows an incomplete DNS answer.
const INCOMPLETE_ANSWER_TIME: Duration = Duration::from_mins(5);
/// Advice for a service that is too large for a DNS message.
pub(crate) const INCOMPLETE_ANSWER_HELP: &str = "each answer has a random part of the instances; to get all of them, split the service by tags, or use /v1/endpoints";

/// All event kinds, in counter order.
pub(crate) const EVENT_KINDS: [EventKind; 7] = [
    EventKind::NodeDiscovered,
    EventKind::NodeUp,
    EventKind::NodeDown,
    EventKind::NodeLeft,
    EventKind::NodeUpdated,
    EventKind::ConnectFailed,
    EventKind::TopologyChanged,
];

/// The labels for [`DatagramResult`], in variant order.
const DATAGRAM_RESULTS: [&str; 9] = [
    "sent",
    "unsent",
    "accepted",
    "handshake",
    "unreadable",
    "duplicate",
    "unknown_session",
    "unknown_message",
    "unsupported_version",
];

/// The result of sending or receiving a failure detector datagram.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DatagramResult {
    Sent,
    Unsent,
    Accepted,
    Handshake,
    Unreadable,
    Duplicate,
    UnknownSession,
    UnknownMessage,
    UnsupportedVersion,
}

/// The labels for [`QueryResult`], in variant order.
const QUERY_RESULTS: [&str; 6] = ["noerror", "nxdomain", "servfail", "refused", "malformed", "dropped"];

/// The result of a DNS query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryResult {
    NoError,
    NxDomain,
    ServFail,
    Refused,
    Malformed,
    /// A response could not be sent, or a connection was closed to make room.
    Dropped,
}

/// A host's counters.
#[derive(Debug)]
pub struct Counters {
    pub(crate) started: SystemTime,
    pub(crate) cluster: String,
    pub(crate) events: Tally,
    pub(crate) datagrams: Tally,
    pub(crate) suspicions: Tally,
    pub(crate) queries: Tally,
    /// The applied reloads, then the refused ones.
    pub(crate) reloads: Tally,
    /// How many member host names the DNS interface cannot resolve.
    pub(crate) unresolved_hosts: AtomicU64,
    /// Whether a client has requested endpoints. Only then does the daemon test the members' addresses.
    pub(crate) serves_endpoints: AtomicBool,
    dials: Mutex<Dials>,
    /// Whether the last reload was refused.
    pub(crate) is_refused: AtomicBool,
    /// Whether the last search for restart risks found any.
    pub(crate) is_restart_at_risk: AtomicBool,
    pub(crate) connector_restarts: Mutex<BTreeMap<String, u64>>,
    pub(crate) plugin_files: Mutex<Plugins>,
    /// A description of each node name that two running daemons use.
    pub(crate) name_conflicts: Mutex<Vec<String>>,
    /// The last DNS answer that left out instances even over TCP: its description, and when it was sent.
    incomplete_answer: Mutex<Option<(String, Instant)>>,
}

/// One counter for each of a fixed list of labels.
#[derive(Debug)]
pub(crate) struct Tally(Vec<(&'static str, AtomicU64)>);

/// Plugin file counts from the last scan.
#[derive(Debug, Clone, Default)]
pub(crate) struct Plugins {
    pub(crate) usable: u64,
    /// Rejected file counts, by reason label.
    pub(crate) refused: BTreeMap<&'static str, u64>,
}

impl Counters {
    /// Creates the counters for a host in the cluster named `cluster`.
    #[must_use]
    pub fn new(started: SystemTime, cluster: &str) -> Self {
        Self {
            started,
            cluster: cluster.to_owned(),
            events: Tally::new(&EVENT_KINDS.map(EventKind::as_str)),
            datagrams: Tally::new(&DATAGRAM_RESULTS),
            suspicions: Tally::new(&SuspicionEvent::ALL.map(SuspicionEvent::as_str)),
            queries: Tally::new(&QUERY_RESULTS),
            reloads: Tally::new(&["applied", "rejected"]),
            serves_endpoints: AtomicBool::new(false),
            unresolved_hosts: AtomicU64::new(0),
            dials: Mutex::default(),
            is_refused: AtomicBool::new(false),
            is_restart_at_risk: AtomicBool::new(false),
            connector_restarts: Mutex::default(),
            plugin_files: Mutex::default(),
            name_conflicts: Mutex::default(),
            incomplete_answer: Mutex::default(),
        }
    }

    /// Counts published events.
    pub(crate) fn published(&self, events: &[Event]) {
        for event in events {
            if let Some(index) = EVENT_KINDS.iter().position(|kind| *kind == event.kind) {
                self.events.add(index);
            }
        }
    }

    /// Sets the number of successful and failed connection attempts.
    pub(crate) fn dialled(&self, dials: Dials) {
        *self.dials.lock() = dials;
    }

    /// Counts a connector restart.
    pub(crate) fn connector_restarted(&self, name: &str) {
        let mut restarts = self.connector_restarts.lock();
        if let Some(count) = restarts.get_mut(name) {
            *count = count.saturating_add(1);
        } else if restarts.len() < CONNECTORS_MAX {
            restarts.insert(name.to_owned(), 1);
        }
    }

    /// Counts a failure detector datagram.
    pub(crate) fn datagram(&self, result: DatagramResult) {
        self.datagrams.add(result as usize);
    }

    /// Counts a suspicion being raised, refuted or confirmed.
    pub(crate) fn suspicion(&self, event: SuspicionEvent) {
        self.suspicions.add(event as usize);
    }

    /// Counts a DNS query.
    pub(crate) fn query(&self, result: QueryResult) {
        self.queries.add(result as usize);
    }

    /// Counts a reload that was applied or refused.
    pub(crate) fn reloaded(&self, applied: bool) {
        self.reloads.add(usize::from(!applied));
        self.is_refused.store(!applied, Relaxed);
    }

    /// Counts the usable and rejected plugin files that a scan found.
    pub(crate) fn plugins(&self, registry: &PluginRegistry) {
        let mut plugins = Plugins::default();
        for file in registry.files() {
            match &file.result {
                Ok(_) => plugins.usable += 1,
                Err(rejected) => *plugins.refused.entry(rejected.reason.label()).or_default() += 1,
            }
        }
        *self.plugin_files.lock() = plugins;
    }

    pub(crate) fn dials(&self) -> [(&'static str, u64); 2] {
        let dials = *self.dials.lock();
        [("connected", dials.connected), ("failed", dials.failed)]
    }

    /// Describes a recent DNS answer that left out instances even over TCP, if there was one.
    pub(crate) fn incomplete_answer(&self) -> Option<String> {
        let (details, at) = self.incomplete_answer.lock().clone()?;
        (clock::now().instant < at + INCOMPLETE_ANSWER_TIME).then_some(details)
    }

    /// Records such an answer, and logs it unless there was another recent one.
    pub(crate) fn set_incomplete_answer(&self, details: String) {
        if self.incomplete_answer().is_none() {
            tracing::warn!(details, help = INCOMPLETE_ANSWER_HELP, "DNS answer truncated");
        }
        *self.incomplete_answer.lock() = Some((details, clock::now().instant));
    }

    /// Sets the name conflicts, and returns the previous ones.
    pub(crate) fn replace_name_conflicts(&self, conflicts: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut *self.name_conflicts.lock(), conflicts)
    }
}

impl Tally {
    fn new(labels: &[&'static str]) -> Self {
        Self(labels.iter().map(|label| (*label, AtomicU64::new(0))).collect())
    }

    /// Counts one for the label at `index`.
    fn add(&self, index: usize) {
        if let Some((_, count)) = self.0.get(index) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(label, count)| (*label, count.load(Relaxed)))
    }
}
