//! Counters for the metrics that cannot be computed from the current members, such as events and reloads.

use std::{
    array,
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::SystemTime,
};

use cluster_core::{Event, EventKind, membership::Dials};
use cluster_detector::SuspicionEvent;
use cluster_plugin::PluginRegistry;

/// How many connectors get their own counter, since reloads can add any number of names.
const CONNECTORS_MAX: usize = 64;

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
    events: [AtomicU64; EVENT_KINDS.len()],
    datagrams: [AtomicU64; DATAGRAM_RESULTS.len()],
    suspicions: [AtomicU64; SuspicionEvent::ALL.len()],
    queries: [AtomicU64; QUERY_RESULTS.len()],
    /// How many member host names the DNS interface cannot resolve.
    pub(crate) unresolved_hosts: AtomicU64,
    /// Whether a client has requested endpoints. Only then does the daemon test the members' addresses.
    pub(crate) serves_endpoints: AtomicBool,
    connected: AtomicU64,
    connect_failed: AtomicU64,
    reloads_applied: AtomicU64,
    reloads_refused: AtomicU64,
    /// Whether the last reload was refused.
    pub(crate) is_refused: AtomicBool,
    /// Whether the last search for restart risks found any.
    pub(crate) is_restart_at_risk: AtomicBool,
    lists: Mutex<Lists>,
}

#[derive(Debug, Default)]
struct Lists {
    connector_restarts: BTreeMap<String, u64>,
    plugins: Plugins,
    /// A description of each node name that two running daemons use.
    name_conflicts: Vec<String>,
}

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
            events: array::from_fn(|_| AtomicU64::new(0)),
            datagrams: array::from_fn(|_| AtomicU64::new(0)),
            suspicions: array::from_fn(|_| AtomicU64::new(0)),
            queries: array::from_fn(|_| AtomicU64::new(0)),
            serves_endpoints: AtomicBool::new(false),
            unresolved_hosts: AtomicU64::new(0),
            connected: AtomicU64::new(0),
            connect_failed: AtomicU64::new(0),
            reloads_applied: AtomicU64::new(0),
            reloads_refused: AtomicU64::new(0),
            is_refused: AtomicBool::new(false),
            is_restart_at_risk: AtomicBool::new(false),
            lists: Mutex::default(),
        }
    }

    /// Counts published events.
    pub(crate) fn published(&self, events: &[Event]) {
        for event in events {
            let kinds = EVENT_KINDS.iter().zip(&self.events);
            for (_, count) in kinds.filter(|(kind, _)| **kind == event.kind) {
                count.fetch_add(1, Relaxed);
            }
        }
    }

    /// Sets the number of successful and failed connection attempts.
    pub(crate) fn dialled(&self, dials: Dials) {
        self.connected.store(dials.connected, Relaxed);
        self.connect_failed.store(dials.failed, Relaxed);
    }

    /// Counts a connector restart.
    pub(crate) fn connector_restarted(&self, name: &str) {
        let restarts = &mut self.lists().connector_restarts;
        if let Some(count) = restarts.get_mut(name) {
            *count = count.saturating_add(1);
        } else if restarts.len() < CONNECTORS_MAX {
            restarts.insert(name.to_owned(), 1);
        }
    }

    /// Counts a failure detector datagram.
    pub(crate) fn datagram(&self, result: DatagramResult) {
        if let Some(count) = self.datagrams.get(result as usize) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn datagrams(&self) -> impl Iterator<Item = (&'static str, u64)> {
        DATAGRAM_RESULTS.into_iter().zip(self.datagrams.iter().map(|count| count.load(Relaxed)))
    }

    /// Counts a suspicion being raised, refuted or confirmed.
    pub(crate) fn suspicion(&self, event: SuspicionEvent) {
        if let Some(count) = self.suspicions.get(event as usize) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn suspicions(&self) -> impl Iterator<Item = (SuspicionEvent, u64)> {
        SuspicionEvent::ALL.into_iter().zip(self.suspicions.iter().map(|count| count.load(Relaxed)))
    }

    /// Counts a DNS query.
    pub(crate) fn query(&self, result: QueryResult) {
        if let Some(count) = self.queries.get(result as usize) {
            count.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn queries(&self) -> impl Iterator<Item = (&'static str, u64)> {
        QUERY_RESULTS.into_iter().zip(self.queries.iter().map(|count| count.load(Relaxed)))
    }

    /// Counts a reload that was applied or refused.
    pub(crate) fn reloaded(&self, applied: bool) {
        let count = if applied { &self.reloads_applied } else { &self.reloads_refused };
        count.fetch_add(1, Relaxed);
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
        self.lists().plugins = plugins;
    }

    pub(crate) fn events(&self) -> impl Iterator<Item = (EventKind, u64)> {
        EVENT_KINDS.into_iter().zip(self.events.iter().map(|count| count.load(Relaxed)))
    }

    pub(crate) fn dials(&self) -> [(&'static str, u64); 2] {
        [("connected", self.connected.load(Relaxed)), ("failed", self.connect_failed.load(Relaxed))]
    }

    pub(crate) fn reloads(&self) -> [(&'static str, u64); 2] {
        [("applied", self.reloads_applied.load(Relaxed)), ("rejected", self.reloads_refused.load(Relaxed))]
    }

    pub(crate) fn connector_restarts(&self) -> BTreeMap<String, u64> {
        self.lists().connector_restarts.clone()
    }

    pub(crate) fn plugin_files(&self) -> Plugins {
        self.lists().plugins.clone()
    }

    pub(crate) fn name_conflicts(&self) -> Vec<String> {
        self.lists().name_conflicts.clone()
    }

    /// Sets the name conflicts, and returns the previous ones.
    pub(crate) fn replace_name_conflicts(&self, conflicts: Vec<String>) -> Vec<String> {
        std::mem::replace(&mut self.lists().name_conflicts, conflicts)
    }

    fn lists(&self) -> MutexGuard<'_, Lists> {
        self.lists.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
