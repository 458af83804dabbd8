//! Asks the other daemons which secrets they hold, so that an operator can verify a rotation.
//!
//! Watchers are in no member list. Each member names those that watch it, and they are asked in turn.

use std::{collections::BTreeMap, net::SocketAddr};

use crate::{
    Detector,
    datagram::PeerAddress,
    message::{Body, ITEMS_MAX, Message, Secrets},
    route::as_seen_from,
};

/// Maximum number of daemons in a survey.
const DAEMONS_MAX: usize = 100_000;

/// Asks other daemons which secrets they hold, and answers when they ask. It does no I/O.
#[derive(Debug, Clone, Default)]
pub struct SecretSurvey {
    /// The local daemon's [fingerprints](crate::Sessions::fingerprints).
    pub own: Vec<u32>,
    /// The fingerprints of the daemon at each address, once it has answered.
    pub reports: BTreeMap<SocketAddr, Option<Vec<u32>>>,
}

impl SecretSurvey {
    /// Discards the earlier answers.
    pub(crate) fn begin(&mut self, detector: &Detector) {
        let watchers = detector.subscribers().map(|watcher| watcher.address);
        self.reports = detector.addresses().chain(watchers).map(|address| (address, None)).collect();
    }

    /// Whether some daemons haven't answered yet.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.reports.values().any(Option::is_none)
    }

    /// Asks those daemons.
    pub(crate) fn ask(&self, detector: &mut Detector) {
        let waiting = self.reports.iter().filter(|(_, report)| report.is_none());
        let to = detector.destinations_at(waiting.map(|(address, _)| *address));
        detector.send(to, Body::SecretsRequest);
    }

    /// Handles the messages that belong to a survey.
    pub(crate) fn handle_message(&mut self, detector: &mut Detector, from: PeerAddress, message: &Message) {
        match &message.body {
            // If we're a watcher, the members name us too, and we end up asking ourselves. Drop that entry.
            Some(Body::SecretsRequest) if detector.is_own(message) => {
                self.reports.remove(&from.address);
            }
            Some(Body::SecretsRequest) => {
                let mut watchers = Vec::from_iter(detector.subscribers().map(|it| it.address));
                // If they don't fit in a datagram, each member names other ones.
                fastrand::Rng::with_seed(detector.id().0).shuffle(&mut watchers);
                watchers.truncate(ITEMS_MAX);
                detector
                    .send(vec![from], Body::Secrets(Secrets { fingerprints: self.own.clone(), watchers }));
            }
            Some(Body::Secrets(Secrets { fingerprints, watchers })) => {
                let Some(report) = self.reports.get_mut(&from.address) else { return };
                *report = Some(fingerprints.clone());
                for watcher in watchers.iter().take(DAEMONS_MAX.saturating_sub(self.reports.len())) {
                    self.reports.entry(as_seen_from(*watcher, from.address)).or_default();
                }
            }
            _ => {}
        }
    }
}
