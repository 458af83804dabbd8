//! Counters for the metrics that cannot be computed from the current members, such as DNS queries and reloads.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant, SystemTime},
};

use cluster_loader::PluginRegistry;
use libcluster_engine::Tally;
use parking_lot::Mutex;

use crate::clock;

/// How long `status` shows an incomplete DNS answer.
const INCOMPLETE_ANSWER_TIME: Duration = Duration::from_mins(5);
/// Advice for a service that is too large for a DNS message.
pub(crate) const INCOMPLETE_ANSWER_HELP: &str = "each answer has a random part of the instances; to get all of them, split the service by tags, or use /v1/endpoints";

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
pub(crate) struct Counters {
    pub(crate) started: SystemTime,
    pub(crate) cluster: String,
    pub(crate) engine: Arc<libcluster_engine::Counters>,
    pub(crate) queries: Tally,
    /// The applied reloads, then the refused ones.
    pub(crate) reloads: Tally,
    /// How many member host names the DNS interface cannot resolve.
    pub(crate) unresolved_hosts: AtomicU64,
    /// Whether the last reload was refused.
    pub(crate) is_refused: AtomicBool,
    /// Whether the last search for restart risks found any.
    pub(crate) is_restart_at_risk: AtomicBool,
    /// The errors in the services, as of the start or the last reload.
    pub(crate) service_errors: AtomicU64,
    pub(crate) plugin_files: Mutex<Plugins>,
    /// The last DNS answer that left out instances even over TCP: its description, and when it was sent.
    incomplete_answer: Mutex<Option<(String, Instant)>>,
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
    pub(crate) fn new(started: SystemTime, cluster: &str, engine: Arc<libcluster_engine::Counters>) -> Self {
        Self {
            started,
            cluster: cluster.to_owned(),
            engine,
            queries: Tally::new(&QUERY_RESULTS),
            reloads: Tally::new(&["applied", "rejected"]),
            unresolved_hosts: AtomicU64::new(0),
            is_refused: AtomicBool::new(false),
            is_restart_at_risk: AtomicBool::new(false),
            service_errors: AtomicU64::default(),
            plugin_files: Mutex::default(),
            incomplete_answer: Mutex::default(),
        }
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
}
