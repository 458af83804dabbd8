//! Says goodbye, and learns of the goodbyes of others.
//!
//! A *goodbye* is a node's last description. Whoever receives it remembers the *departure*, and tells any daemon that
//! asks about the node as a witness. That daemon passes it on, in case others have missed the goodbye too. Such
//! second-hand news never takes a member down: it only applies to a peer that doesn't answer our own probe, and turns
//! its death into a departure. The [crate documentation](crate#terms) defines the other terms.

use std::time::{Duration, Instant};

use cluster_core::Observation;
use tracing::debug;

use super::{
    Detector, PROBE_INTERVAL,
    broadcasts::{BROADCAST_COPIES, Goodbye},
};
use crate::{
    departures::Inquiry,
    message::{Body, Departure, Description, ITEMS_MAX, Nack, NodeId, Opinion, Target},
    output::Output,
    peer::{Peer, Subscription},
    peers::around,
};

/// Time between two copies of the goodbye. The process is waiting to exit, so it's shorter than a round. It's still
/// long enough for a handshake on a local network.
const GOODBYE_INTERVAL: Duration = Duration::from_millis(10);
/// How many silent peers get the goodbye too. They may only be paused, and in a pair, no witness could tell them later.
const SILENT_RECEIVERS_MAX: usize = 32;
/// Probe intervals between two questions about silent peers, while nothing suggests that we've missed a goodbye.
const QUESTION_INTERVALS: u64 = 20;
/// Probe intervals with such a question after a peer has returned, or after an answer has brought news.
const INQUIRY_INTERVALS: u8 = 3;

impl Detector {
    /// Says goodbye. From now on, the detector only sends the remaining copies, and must be given no more messages.
    pub(crate) fn leave(&mut self, now: Instant) {
        self.local.node = self.local.node.clone().with_left();
        self.local.revision.advance();
        self.goodbye = Some(Goodbye { copies_left: BROADCAST_COPIES, due: now });
        self.send_goodbye(now);
    }

    pub(crate) fn has_left(&self) -> bool {
        self.goodbye.is_some()
    }

    /// Whether some copies of the goodbye have yet to go out.
    pub(crate) fn is_saying_goodbye(&self) -> bool {
        self.goodbye.as_ref().is_some_and(|goodbye| goodbye.copies_left > 0)
    }

    /// Sends the next copy of the goodbye, if it's due.
    pub(super) fn send_goodbye(&mut self, now: Instant) {
        let Some(goodbye) = self.goodbye.as_mut().filter(|goodbye| goodbye.due <= now) else { return };
        if goodbye.copies_left == 0 {
            // The daemon may keep running for a copy over TCP, and a deadline in the past would make it spin.
            goodbye.due = now + PROBE_INTERVAL;
            return;
        }
        goodbye.copies_left -= 1;
        goodbye.due = now + GOODBYE_INTERVAL;

        let body = Body::Description(self.local.clone());
        self.send_news(body.clone());

        let lists_us = |peer: &Peer| peer.subscription != Subscription::None && !peer.has_left;
        let silent =
            around(self.peers.dead(), self.id).filter(|id| self.peers.get(*id).is_some_and(lists_us));
        let silent = Vec::from_iter(silent.take(SILENT_RECEIVERS_MAX));
        self.send(self.endpoints(&silent), body);
    }

    /// Handles a node's own goodbye.
    pub(super) fn handle_goodbye(&mut self, description: Description, now: Instant) {
        let id = description.id();
        let peer = self.peers.get(id);
        // A daemon that has just restarted may not know its node's incarnation yet.
        let incarnation = description.node.incarnation().or_else(|| peer?.incarnation);
        let is_current = peer.is_some_and(|peer| peer.accepts_news(&description));

        // Another channel, such as gossip, may have removed the peer already. We can still be a witness.
        self.departures.insert(id, Departure { incarnation }, now);
        if is_current {
            self.describe(description);
        } else {
            self.handle_departure(id, Departure { incarnation }, now);
        }
    }

    /// Handles the departures in a witness's reply to a request that we sent at this time.
    pub(super) fn handle_witnessed_departures(
        &mut self,
        witness: NodeId,
        nack: &Nack,
        sent_at: Instant,
        now: Instant,
    ) {
        // After a partition, our whole side is asking already. Otherwise, the others may be minutes from finding out.
        let tells_others = self.inquiry.is_none();

        for &Opinion { target, departure, .. } in &nack.opinions {
            let (Some(departure), Some(peer)) = (departure, self.peers.get(target)) else { continue };
            // If the peer has answered since we asked, the witness's news is out of date.
            if peer.answered_at >= Some(sent_at) {
                continue;
            }

            if peer.is_silent() && peer.accepts_departure(departure) {
                // Where we have missed one goodbye, there may be more.
                self.begin_inquiry(witness);
                if tells_others {
                    self.broadcasts.departures.add((target, departure));
                }
            }
            self.handle_departure(target, departure, now);
        }
    }

    /// Handles the departures that another daemon has only just learned of.
    pub(super) fn handle_departures(&mut self, departures: Vec<(NodeId, Departure)>, now: Instant) {
        for (id, departure) in departures {
            self.broadcasts.departures.cancel_unsent((id, departure));
            self.handle_departure(id, departure, now);
        }
    }

    /// Applies a departure to a silent peer at once, and to any other only if it fails a probe.
    fn handle_departure(&mut self, id: NodeId, departure: Departure, now: Instant) {
        let Some(peer) = self.peers.get(id).filter(|peer| peer.accepts_departure(departure)) else { return };
        if peer.is_silent() {
            return self.depart(id, departure, now);
        }

        self.probe(id, now);
        if let Some(probe) = self.probes.get_mut(&id) {
            probe.departure = Some(departure);
        }
    }

    /// Records and reports the departure of a peer that doesn't answer.
    pub(super) fn depart(&mut self, id: NodeId, departure: Departure, now: Instant) {
        self.peers.update(id, |peer| peer.depart(departure, now));
        self.departures.insert(id, departure, now);
        self.report_departure(id);
    }

    pub(super) fn report_departure(&mut self, id: NodeId) {
        if let Some(Peer { name, incarnation, .. }) = self.peers.get(id) {
            debug!(node = %name, incarnation, "peer has left");
            let observation = Observation::Left { incarnation: *incarnation };
            self.outputs.push_back(Output::Observed(name.clone(), observation));
        }
    }

    /// Returns the departure that we can vouch for as a witness. If another incarnation of the node still answers us,
    /// there is none.
    pub(super) fn departure(&self, id: NodeId) -> Option<Departure> {
        let answers = self.peers.get(id).is_some_and(|peer| peer.is_alive() && !peer.has_left);
        if answers { None } else { self.departures.get(id) }
    }

    /// Asks a peer about our silent ones in the next few intervals.
    pub(super) fn begin_inquiry(&mut self, witness: NodeId) {
        self.inquiry = Some(Inquiry { witness, intervals: 0 });
    }

    /// Asks whether any of our silent peers have left. They are in no digest, so nothing else would reveal that.
    pub(super) fn ask_about_departures(&mut self, now: Instant) {
        let mut witnesses = Vec::new();
        if let Some(inquiry) = &mut self.inquiry {
            if inquiry.intervals > 0 {
                witnesses.push(inquiry.witness);
            }
            inquiry.intervals += 1;
        }
        self.inquiry.take_if(|inquiry| inquiry.intervals > INQUIRY_INTERVALS);

        let is_due = self.intervals.is_multiple_of(QUESTION_INTERVALS) && self.takes_part_in_search();
        if witnesses.is_empty() && !is_due {
            return;
        }

        let is_open = |id| self.peers.get(id).is_some_and(|peer| !peer.has_left);
        let mut ids = self.turns.inquired_dead.take_if(self.peers.dead(), ITEMS_MAX, is_open);
        ids.extend(self.turns.inquired_unanswered.take_if(self.peers.unanswered(), ITEMS_MAX, is_open));
        let targets = Vec::from_iter(ids.into_iter().map(|id| Target { id, address: None }));

        // The peer that has returned may have joined after the goodbye, so the others take turns at being asked too.
        witnesses.extend(self.turns.inquiry_witness.take(self.peers.alive(), 1));
        witnesses.dedup();
        for witness in witnesses {
            self.send_request(witness, &targets, now);
        }
    }
}
