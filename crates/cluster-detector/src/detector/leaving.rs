//! Says goodbye, and learns of the goodbyes of others.
//!
//! A *goodbye* is a node's last description. Whoever receives it remembers the *departure*, and tells any daemon that
//! asks about the node as a witness. That daemon passes it on, in case others have missed the goodbye too. Such
//! second-hand news never takes a member down: it only applies to a peer that doesn't answer our own probe, and turns
//! its death into a departure. After all, the witness may have missed the node's return. The
//! [crate documentation](crate#terms) defines the other terms.
//!
//! If no running daemon has heard a goodbye, the departure looks like a crash. If only one has, the questions can take
//! over a minute to reach it.

use std::time::Instant;

use cluster_core::Observation;
use tracing::debug;

use self::departures::Departures;
use super::{context::Context, goodbye::Goodbye, search, turn::Turn};
use crate::{
    message::{Departure, ITEMS_MAX, NodeId, Target},
    output::Output,
};

mod departures;

/// Probe intervals between two questions about silent peers, while nothing suggests that we've missed a goodbye.
const QUESTION_INTERVALS: u64 = 20;
/// Probe intervals with such a question after a peer has returned, or after an answer has brought news.
const INQUIRY_INTERVALS: u8 = 3;

#[derive(Debug)]
pub(super) struct Leaving {
    /// Set once the local node has left.
    pub(super) goodbye: Option<Goodbye>,
    pub(super) departures: Departures,
    /// Set for a moment after a silent peer has returned, because it may know of departures that we missed.
    inquiry: Option<Inquiry>,
    witness_turn: Turn,
    dead_turn: Turn,
    unanswered_turn: Turn,
}

/// A series of questions to a peer that may know of departures that we've missed.
#[derive(Debug, Clone, Copy)]
struct Inquiry {
    witness: NodeId,
    /// Intervals since it began. The first has no question, because a healing partition would only be slowed down by
    /// questions about peers that are about to answer.
    intervals: u8,
}

impl Leaving {
    pub(super) fn new(local: NodeId) -> Self {
        let turn = Turn::new(local);
        Self {
            goodbye: None,
            departures: Departures::default(),
            inquiry: None,
            witness_turn: turn,
            dead_turn: turn,
            unanswered_turn: turn,
        }
    }

    /// Records and reports the departure of a peer that doesn't answer.
    pub(super) fn depart(&mut self, context: &mut Context, id: NodeId, departure: Departure, now: Instant) {
        context.peers.update(id, |peer| peer.depart(departure, now));
        self.departures.insert(id, departure, now);
        report_departure(context, id);
    }

    /// Returns the departure that we can vouch for as a witness. If another incarnation of the node still answers us,
    /// there is none.
    pub(super) fn departure(&self, context: &Context, id: NodeId) -> Option<Departure> {
        let answers = context.peers.get(id).is_some_and(|peer| peer.is_alive() && !peer.has_left());
        if answers { None } else { self.departures.get(id) }
    }

    /// Asks a peer about our silent ones in the next few intervals.
    pub(super) fn begin_inquiry(&mut self, witness: NodeId) {
        self.inquiry = Some(Inquiry { witness, intervals: 0 });
    }

    /// Whether a silent peer has returned, or news of a departure has arrived, in the last few intervals.
    pub(super) fn is_inquiring(&self) -> bool {
        self.inquiry.is_some()
    }

    /// Asks whether any of our silent peers have left, if that's due in the interval with this number. They are in no
    /// digest, so nothing else would reveal it.
    pub(super) fn ask_about_departures(&mut self, context: &mut Context, interval: u64, now: Instant) {
        let mut witnesses = Vec::new();
        if let Some(inquiry) = &mut self.inquiry {
            if inquiry.intervals > 0 {
                witnesses.push(inquiry.witness);
            }
            inquiry.intervals += 1;
        }
        self.inquiry.take_if(|inquiry| inquiry.intervals > INQUIRY_INTERVALS);

        let is_due = interval.is_multiple_of(QUESTION_INTERVALS) && search::takes_part(context);
        if witnesses.is_empty() && !is_due {
            return;
        }

        let peers = &context.peers;
        let is_open = |id| peers.get(id).is_some_and(|peer| !peer.has_left());
        let mut ids = self.dead_turn.take_if(peers.dead(), ITEMS_MAX, is_open);
        ids.extend(self.unanswered_turn.take_if(peers.unanswered(), ITEMS_MAX, is_open));
        let targets = Vec::from_iter(ids.into_iter().map(|id| Target { id, address: None }));

        // The peer that has returned may have joined after the goodbye, so the others take turns at being asked too.
        witnesses.extend(self.witness_turn.take(peers.alive(), 1));
        witnesses.dedup();
        for witness in witnesses {
            context.ask_witness(witness, &targets, now);
        }
    }
}

/// Tells the membership that a peer has left.
pub(super) fn report_departure(context: &mut Context, id: NodeId) {
    let Some(peer) = context.peers.get(id) else { return };
    let incarnation = peer.incarnation();
    debug!(node = %peer.name, incarnation, "peer has left");
    context.outputs.push_back(Output::Observed(peer.name.clone(), Observation::Left { incarnation }));
}
