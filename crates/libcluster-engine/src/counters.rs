//! Counters for the metrics that cannot be computed from the current members, such as events and datagrams.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use cluster_core::{Event, EventKind, Instances, membership::Dials};
use cluster_detector::{DatagramResult, SuspicionEvent};
use parking_lot::Mutex;

use crate::{problems::Problems, requested_services::RequestedServices};

/// How many connectors get their own counter, since reloads can add any number of names.
const CONNECTORS_MAX: usize = 64;

/// All event kinds, in counter order.
const EVENT_KINDS: [EventKind; 7] = [
    EventKind::NodeDiscovered,
    EventKind::NodeUp,
    EventKind::NodeDown,
    EventKind::NodeLeft,
    EventKind::NodeUpdated,
    EventKind::ConnectFailed,
    EventKind::TopologyChanged,
];

/// An engine's counters since it started.
#[derive(Debug)]
pub struct Counters {
    /// The published events, by kind.
    pub events: Tally,
    /// The failure detector's datagrams, by result.
    pub datagrams: Tally,
    /// The suspicions that were raised, refuted and confirmed.
    pub suspicions: Tally,
    /// The problems that last.
    pub problems: Problems,
    requested_services: Mutex<RequestedServices>,
    dials: Mutex<Dials>,
    connector_restarts: Mutex<BTreeMap<String, u64>>,
}

/// One counter for each of a fixed list of labels.
#[derive(Debug)]
pub struct Tally(Vec<(&'static str, AtomicU64)>);

impl Default for Counters {
    fn default() -> Self {
        Self {
            events: Tally::new(&EVENT_KINDS.map(EventKind::as_str)),
            datagrams: Tally::new(&DatagramResult::LABELS),
            suspicions: Tally::new(&SuspicionEvent::ALL.map(SuspicionEvent::as_str)),
            requested_services: Mutex::default(),
            dials: Mutex::default(),
            connector_restarts: Mutex::default(),
            problems: Problems::default(),
        }
    }
}

impl Counters {
    /// Records that someone has asked for endpoints. Only then does the engine test the members' addresses.
    pub fn endpoints_requested(&self, instances: Instances<'_>) {
        self.requested_services.lock().add(instances);
    }

    /// Whether anyone has asked for endpoints.
    pub fn serves_endpoints(&self) -> bool {
        *self.requested_services.lock() != RequestedServices::None
    }

    /// Returns which endpoints have been asked for.
    pub fn requested_services(&self) -> RequestedServices {
        self.requested_services.lock().clone()
    }

    /// Returns how often each connector has restarted.
    pub fn connector_restarts(&self) -> BTreeMap<String, u64> {
        self.connector_restarts.lock().clone()
    }

    /// Counts published events.
    pub fn published(&self, events: &[Event]) {
        for event in events {
            if let Some(index) = EVENT_KINDS.iter().position(|kind| *kind == event.kind) {
                self.events.add(index);
            }
        }
    }

    /// Sets the number of successful and failed connection attempts.
    pub fn dialed(&self, dials: Dials) {
        *self.dials.lock() = dials;
    }

    /// Counts a connector restart.
    pub fn connector_restarted(&self, name: &str) {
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

    /// Returns the connection attempts, by result.
    pub fn dials(&self) -> [(&'static str, u64); 2] {
        let dials = *self.dials.lock();
        [("connected", dials.connected), ("failed", dials.failed)]
    }
}

impl Tally {
    /// Creates counters that start at zero.
    pub fn new(labels: &[&'static str]) -> Self {
        Self(labels.iter().map(|label| (*label, AtomicU64::new(0))).collect())
    }

    /// Counts one for the label at `index`.
    pub fn add(&self, index: usize) {
        if let Some((_, count)) = self.0.get(index) {
            count.fetch_add(1, Relaxed);
        }
    }

    /// Returns each label with its count.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(label, count)| (*label, count.load(Relaxed)))
    }
}
