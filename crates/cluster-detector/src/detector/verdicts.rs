//! What a probe leads to.

use std::time::Instant;

use cluster_core::{Liveness, PortState};
use tracing::debug;

use super::{
    Detector, leaving,
    probing::{ProbeOutcome, Purpose},
    search,
};
use crate::{
    message::{Alert, NodeId, ProbeResult},
    output::{Output, PeerEvent, SuspicionEvent},
    peer::Errand,
};

impl Detector {
    /// Probes a peer, unless a probe is already running.
    pub(super) fn probe(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.peers().get(id) else { return };
        if self.probing.is_running(id) {
            return;
        }

        if peer.is_alive() {
            self.probing.start(&mut self.context, id, Purpose::Check, now);
        } else if peer.has_backlog(now) {
            search::ping_once(&mut self.context, &[id], Errand::Own, now);
        } else {
            self.probing.enqueue(id);
            self.probing.expect(id);
        }
    }

    /// Handles the result of [`Output::Connect`].
    pub(crate) fn handle_port(&mut self, id: NodeId, port: PortState, now: Instant) {
        self.probing.handle_port(id, port);

        if let Some(peer) = self.context.peers.get_mut(id)
            && let Some(liveness) = peer.handle_port(port)
        {
            let incarnation = peer.incarnation();
            self.declare(id, ProbeResult { liveness, incarnation }, now);
        }
        self.finish(now);
    }

    pub(super) fn handle_verdict(&mut self, id: NodeId, verdict: ProbeOutcome, now: Instant) {
        let ProbeOutcome { mut result, is_news, departure, suspicion } = verdict;
        let Some(peer) = self.context.peers.get(id) else { return };
        if is_news {
            self.news.alerts.add(Alert { target: id, result });
        }

        let is_new_death = result.liveness.is_dead() && peer.result() != Some(result);
        if is_new_death {
            let confirmed =
                Output::Suspicion(peer.name.clone(), SuspicionEvent::Confirmed, suspicion.clone());
            self.context.outputs.push_back(confirmed);
        }

        // The membership hears of a departure first, so that the member is never down for another reason.
        if peer.has_left() && !peer.is_silent() {
            leaving::report_departure(&mut self.context, id);
        } else if let Some(departure) = departure.filter(|it| peer.accepts_departure(*it)) {
            self.leaving.depart(&mut self.context, id, departure, now);
            result.incarnation = result.incarnation.max(departure.incarnation);
            // Whoever needs our alert has missed the goodbye too, so pass on the departure as well.
            if is_news {
                self.news.departures.add((id, departure));
            }
        }

        self.declare(id, result, now);
        if is_new_death && let Some(peer) = self.context.peers.get_mut(id) {
            peer.set_suspicion(suspicion);
        }
    }

    /// Records the result for a peer that doesn't answer, and reports it if it's new.
    pub(super) fn declare(&mut self, id: NodeId, result: ProbeResult, now: Instant) {
        let change =
            self.context.peers.update(id, |peer| peer.declare(result, now).then(|| peer.name.clone()));
        let Some(name) = change.flatten() else { return };

        debug!(node = %name, liveness = %result.liveness, "peer does not answer");
        self.context.report(name, result);
        if result.liveness == Liveness::Stopped {
            self.events.push_back((id, PeerEvent::Stopped));
        }
    }
}
