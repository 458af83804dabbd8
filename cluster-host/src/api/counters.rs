//! Counts API requests and subscribers.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

/// The API's request and subscriber counters.
#[derive(Debug, Default)]
pub(crate) struct ApiCounters {
    /// Revision of the last event that each subscriber received. The subscriber owns it, so it expires when that ends.
    subscribers: Mutex<Vec<Weak<AtomicU64>>>,
    requests: Mutex<BTreeMap<RequestOutcome, u64>>,
}

/// The outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequestOutcome {
    /// The request succeeded.
    Succeeded,
    /// The request was invalid, or referred to something that doesn't exist.
    Rejected,
    /// The client was denied access.
    Denied,
    /// The daemon was overloaded or failed.
    Failed,
}

/// Keeps a subscriber registered until dropped.
#[derive(Debug)]
pub(super) struct SubscriberGuard {
    revision: Arc<AtomicU64>,
    _permit: OwnedSemaphorePermit,
}

impl ApiCounters {
    /// Returns the number of event subscribers.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn subscribers(&self) -> usize {
        self.subscribers.lock().iter().filter_map(Weak::upgrade).count()
    }

    /// Returns how many events the slowest subscriber lags behind `revision`.
    #[must_use]
    pub(crate) fn lag_max(&self, revision: u64) -> u64 {
        let slowest = self
            .subscribers
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .map(|sent| sent.load(Ordering::Relaxed))
            .min();
        slowest.map_or(0, |slowest| revision.saturating_sub(slowest))
    }

    /// Returns the number of requests by outcome.
    #[must_use]
    pub(crate) fn requests(&self) -> [(RequestOutcome, u64); RequestOutcome::ALL.len()] {
        let requests = self.requests.lock();
        RequestOutcome::ALL.map(|outcome| (outcome, requests.get(&outcome).copied().unwrap_or_default()))
    }

    /// Registers a subscriber that has received all events up to `revision`.
    pub(super) fn subscribe(&self, revision: u64, permit: OwnedSemaphorePermit) -> SubscriberGuard {
        let revision = Arc::new(AtomicU64::new(revision));
        let mut subscribers = self.subscribers.lock();
        subscribers.retain(|subscriber| subscriber.strong_count() > 0);
        subscribers.push(Arc::downgrade(&revision));
        SubscriberGuard { revision, _permit: permit }
    }

    pub(super) fn count(&self, status: StatusCode) {
        *self.requests.lock().entry(RequestOutcome::of(status)).or_default() += 1;
    }
}

impl RequestOutcome {
    /// All outcomes.
    pub(crate) const ALL: [Self; 4] = [Self::Succeeded, Self::Rejected, Self::Denied, Self::Failed];

    /// Returns the metric label.
    #[must_use]
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Rejected => "rejected",
            Self::Denied => "denied",
            Self::Failed => "failed",
        }
    }

    fn of(status: StatusCode) -> Self {
        if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            Self::Denied
        } else if status.is_server_error() {
            Self::Failed
        } else if status.is_client_error() {
            Self::Rejected
        } else {
            Self::Succeeded
        }
    }
}

impl SubscriberGuard {
    /// Records that the subscriber has received all events up to `revision`.
    pub(super) fn sent(&self, revision: u64) {
        self.revision.store(revision, Ordering::Relaxed);
    }
}
