//! Changes the failure detector's secrets, and notices the members that this has cut off.

use std::{
    collections::BTreeSet,
    fmt,
    time::{Duration, Instant},
};

use cluster_core::{Liveness, NodeName};
use cluster_detector::Protocol;
use tracing::info;

/// How long after the detector's timeout a lost member is still put down to the change. A daemon whose port is open gets
/// a few seconds more, and a large cluster is lost a few members at a time.
const LOSS_WITHIN: Duration = Duration::from_secs(30);

/// The secrets in use.
pub(super) struct SecretsInUse {
    values: Vec<String>,
    last_change: Option<SecretRemoval>,
    /// The members that stopped answering after a change had ended our session with them.
    lost: BTreeSet<NodeName>,
}

/// A change that has removed a secret. In a correct rotation, the sessions that it ended begin again at once.
struct SecretRemoval {
    /// The members whose sessions it ended.
    interrupted: BTreeSet<NodeName>,
    blamed_until: Instant,
}

impl SecretsInUse {
    pub(super) fn new(values: Vec<String>) -> Self {
        Self { values, last_change: None, lost: BTreeSet::new() }
    }

    pub(super) fn matches(&self, values: &[String]) -> bool {
        self.values == values
    }

    /// Switches the protocol to these secrets, if they are new. `timeout` is the detector's.
    pub(super) fn apply(
        &mut self,
        values: Vec<String>,
        protocol: &mut Protocol,
        timeout: Duration,
        now: Instant,
    ) {
        if values == self.values {
            return;
        }

        let added = values.iter().filter(|value| !self.values.contains(value)).count();
        let removed = self.values.iter().filter(|value| !values.contains(value)).count();
        info!(added, removed, "secret changed");

        let mut interrupted =
            BTreeSet::from_iter(protocol.watched().filter(|name| is_heard(protocol, name)).cloned());
        protocol.set_secrets(&values);
        interrupted.retain(|name| !has_session(protocol, name));

        self.values = values;
        // Members that have been removed get no further verdict.
        self.lost = protocol.watched().filter(|name| self.lost.contains(*name)).cloned().collect();
        if !interrupted.is_empty() {
            self.last_change = Some(SecretRemoval { interrupted, blamed_until: now + timeout + LOSS_WITHIN });
        }
    }

    /// Handles the detector's verdict on a member. Returns whether [`SecretsInUse::lost`] has changed.
    pub(super) fn handle_verdict(
        &mut self,
        name: &NodeName,
        liveness: Liveness,
        protocol: &Protocol,
        now: Instant,
    ) -> bool {
        // A daemon with another secret is silent. One that refuses connections has stopped, whatever its secret.
        if !matches!(liveness, Liveness::Frozen | Liveness::Unreachable) {
            return self.lost.remove(name);
        }

        let is_interrupted = self
            .last_change
            .as_ref()
            .is_some_and(|it| now < it.blamed_until && it.interrupted.contains(name));
        // A new session proves that the member has one of the new secrets.
        if !is_interrupted || has_session(protocol, name) {
            return false;
        }

        self.lost.insert(name.clone())
    }

    /// Returns the members that stopped answering soon after a change, and haven't answered since.
    pub(super) fn lost(&self) -> &BTreeSet<NodeName> {
        &self.lost
    }
}

impl fmt::Debug for SecretsInUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").field("lost", &self.lost).finish_non_exhaustive()
    }
}

fn is_heard(protocol: &Protocol, name: &NodeName) -> bool {
    protocol.detector().is_some_and(|detector| detector.is_alive(name)) && has_session(protocol, name)
}

fn has_session(protocol: &Protocol, name: &NodeName) -> bool {
    let address = protocol.detector().and_then(|detector| detector.address(name));
    address.is_some_and(|address| protocol.sessions().version(address).is_some())
}
