//! Picks the peers for the regular pings, and chooses who observes the local node.
//!
//! Each node names one *observer*, which pings it in every interval and alerts the others if it dies. We ping the peers
//! that [`observers`] picks, and replace our own observer if its pings stop. Now and then we also ping the peers that
//! don't list us, to renew our subscription to their news. The [crate documentation](crate#terms) defines these terms.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use tracing::debug;

use self::observers::{is_between_observers, observed_by};
use super::{context::Context, turn::Turn};
use crate::{
    message::NodeId,
    peer::{Peer, Subscription},
    peers::around,
    timing::{INDIRECT_RENEWAL, PROBE_INTERVAL, RENEWAL_INTERVALS},
};

mod observers;

/// Maximum number of observed peers pinged in one interval. Any more take turns, so each further batch of this size
/// delays our reports by one interval.
const OBSERVED_MAX: usize = 64;
/// How many daemons, on average, ping a peer that has no observer in each interval.
const SUBSTITUTES: usize = 6;
/// How long a new peer gets to find its first observer. That's two polls of most sources.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Maximum number of renewals in one interval.
const RENEWALS_MAX: usize = 16;
/// After this many intervals without a ping, our observer has missed one.
const MISSED_INTERVALS: u32 = 2;
/// For how many intervals we keep pinging a peer that has named another observer. By the last of them, it has told
/// that observer a second time.
const HANDOVER_INTERVALS: u32 = MISSED_INTERVALS;

#[derive(Debug)]
pub(super) struct Observing {
    /// The peers that we ping in every interval.
    observed: BTreeSet<NodeId>,
    /// Peers that have just replaced us with another observer, and for how many more intervals we ping them.
    handovers: BTreeMap<NodeId, u32>,
    /// Intervals since our own observer last pinged us.
    unobserved_intervals: u32,
    observed_turn: Turn,
    settling_turn: Turn,
    renewed_turn: Turn,
}

/// The choice of an observer for the local node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "a new observer is news"]
pub(super) enum Choice {
    Unchanged,
    /// The local description names another observer now.
    Changed,
}

impl Observing {
    pub(super) fn new(local: NodeId) -> Self {
        Self {
            observed: BTreeSet::new(),
            handovers: BTreeMap::new(),
            unobserved_intervals: 0,
            observed_turn: Turn::new(local),
            settling_turn: Turn::new(local),
            renewed_turn: Turn::new(local),
        }
    }

    pub(super) fn observed(&self) -> &BTreeSet<NodeId> {
        &self.observed
    }

    /// Returns the peers to probe in this interval.
    pub(super) fn take_due(&mut self, context: &mut Context, now: Instant) -> Vec<NodeId> {
        let mut due = self.take_observed(context, now);
        due.extend(self.take_renewals(context, now));
        due.extend(self.take_handovers(context));
        due
    }

    fn take_observed(&mut self, context: &mut Context, now: Instant) -> Vec<NodeId> {
        let Context { local, peers, random, .. } = context;
        if peers.take_change() {
            self.observed = observed_by(local.id, peers);
        }

        // Until their lists agree, daemons that have started together would all ping each other in every interval.
        let is_settling = |id| {
            let added_at = peers.get(id).filter(|it| it.observer().is_none()).and_then(|it| it.added_at);
            added_at.is_some_and(|at| now < at + SETTLE_TIME)
        };
        let mut due = self.observed_turn.take_if(&self.observed, OBSERVED_MAX, |id| !is_settling(id));
        due.extend(self.settling_turn.take_if(&self.observed, SUBSTITUTES, is_settling));
        // Every daemon covers for a peer that has lost its observer, so thin the pings out at random.
        due.retain(|id| {
            !is_between_observers(*id, peers) || random.usize(..peers.ring().len()) < SUBSTITUTES
        });
        due
    }

    fn take_renewals(&mut self, context: &Context, now: Instant) -> Vec<NodeId> {
        // Subscribing only works over UDP. Without it, a peer that doesn't list us can't send us its news, so we fetch
        // that by pinging in every interval.
        let renewed = context.peers.renewed();
        let has_no_way_to_us = |id: &NodeId| {
            context.peers.get(*id).is_some_and(|peer| peer.route.lacks_udp() && !peer.lists_us())
        };
        let fetches_news = context.is_udp_blocked() || renewed.iter().any(has_no_way_to_us);
        let intervals = if fetches_news { 1 } else { RENEWAL_INTERVALS as usize };

        // A peer across a broken link only answers through witnesses. That costs extra messages and doesn't subscribe
        // us, so we ping it less often.
        let is_due = |peer: &Peer| {
            peer.witness().is_none()
                || peer.route.may_lack_udp()
                || peer.answered_at() < now.checked_sub(INDIRECT_RENEWAL)
        };

        let count = renewed.len().div_ceil(intervals).min(RENEWALS_MAX);
        self.renewed_turn.take_if(renewed, count, |id| context.peers.get(id).is_some_and(is_due))
    }

    fn take_handovers(&mut self, context: &Context) -> Vec<NodeId> {
        self.handovers
            .retain(|id, _| context.peers.get(*id).is_some_and(|it| it.is_alive() && !it.has_left()));
        let due = self.handovers.keys().copied().collect();
        self.handovers.retain(|_, intervals| {
            *intervals -= 1;
            *intervals > 0
        });
        due
    }

    /// Handles a peer that has replaced us with another observer. If it died before that one heard the news, each of us
    /// would rely on the other, and the report would be up to 9 s late.
    pub(super) fn begin_handover(&mut self, id: NodeId) {
        self.handovers.insert(id, HANDOVER_INTERVALS);
    }

    /// Handles a direct ping from a living peer.
    pub(super) fn handle_ping(&mut self, context: &Context, sender: NodeId) {
        if context.local.description.observer == Some(sender) {
            self.unobserved_intervals = 0;
        }
    }

    /// Reminds an observer that has stopped pinging us, and gives up on it after the `timeout`. It may be paused, or
    /// behind a broken link.
    pub(super) fn check_observer(&mut self, context: &mut Context, timeout: Duration) {
        let Some(observer) = context.local.description.observer else { return };
        self.unobserved_intervals += 1;
        let Some(missed) = self.unobserved_intervals.checked_sub(MISSED_INTERVALS) else { return };

        if PROBE_INTERVAL * missed > timeout {
            // This takes it out of the ring, so that the next peer becomes our observer.
            context.peers.set_subscription(observer, Subscription::Inactive);
        } else {
            context.send(context.destinations([&observer]), context.local.news());
        }
    }

    /// Names our successor in the ring as our observer.
    pub(super) fn choose_observer(&mut self, context: &mut Context) -> Choice {
        // If our observer is still on its first probe, it isn't in the ring yet. Wait for that instead of replacing it,
        // which would cost a message to every member.
        let observer = context.local.description.observer.and_then(|id| context.peers.get(id));
        if observer.is_some_and(Peer::is_awaited) {
            return Choice::Unchanged;
        }

        let successor = around(context.peers.ring(), context.local.id).next();
        self.set_observer(context, successor)
    }

    /// Names the successor among the members that will probably answer, before the first ack goes out. Otherwise, a new
    /// daemon would have to tell every member about its observer a moment later.
    pub(super) fn choose_first_observer(&mut self, context: &mut Context) -> Choice {
        let Context { local, peers, .. } = &*context;
        let can_observe =
            |id: &NodeId| peers.ring().contains(id) || peers.get(*id).is_some_and(Peer::is_awaited);
        let successor = peers.ids().filter(can_observe).min_by_key(|id| id.0.wrapping_sub(local.id.0));
        self.set_observer(context, successor)
    }

    fn set_observer(&mut self, context: &mut Context, observer: Option<NodeId>) -> Choice {
        let description = &mut context.local.description;
        if observer == description.observer {
            return Choice::Unchanged;
        }

        debug!(?observer, "observer changed");
        description.observer = observer;
        description.revision.advance();
        // The observer may miss the news, so the next interval repeats it.
        self.unobserved_intervals = MISSED_INTERVALS - 1;
        Choice::Changed
    }
}
