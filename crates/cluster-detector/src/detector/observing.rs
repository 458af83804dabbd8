//! Sends the regular pings, and chooses who observes the local node.
//!
//! Each node names one *observer*, which pings it in every interval and alerts the others if it dies. We ping the peers
//! that [`observers`](crate::observers) picks, and replace our own observer if its pings stop. Now and then we also
//! ping the peers that don't list us, to renew our subscription to their news. The [crate documentation](crate#terms)
//! defines these terms.

use std::time::{Duration, Instant};

use tracing::debug;

use super::{Detector, PROBE_INTERVAL};
use crate::{
    message::{Body, NodeId},
    observers::{is_between_observers, observed_by},
    peer::{Peer, Subscription},
    peers::around,
    probe::ROUNDS,
};

/// Maximum number of observed peers pinged in one interval. Any more take turns.
const OBSERVED_MAX: usize = 64;
/// How many daemons, on average, ping a peer that has no observer in each interval.
const SUBSTITUTES: usize = 6;
/// Intervals in which all subscriptions are renewed. Linux's connection tracking drops an idle UDP flow after 30 s.
const RENEWAL_INTERVALS: usize = 40;
/// Shortest time between renewals at a peer that only answers through witnesses.
const INDIRECT_RENEWAL: Duration = Duration::from_secs(10);
/// Maximum number of renewals in one interval.
const RENEWALS_MAX: usize = 16;
/// After this many intervals without a ping, our observer has missed one.
const MISSED_INTERVALS: u32 = 2;
/// For how many intervals we keep pinging a peer that has named another observer. By the last of them, it has told
/// that observer a second time.
const HANDOVER_INTERVALS: u32 = 2;

impl Detector {
    /// Pings the observed peers, and renews some subscriptions.
    pub(super) fn ping_regularly(&mut self, now: Instant) {
        if self.peers.take_change() {
            self.observed = observed_by(self.id, &self.peers);
        }

        let renewed = self.peers.renewed();
        // Subscribing only works over UDP. Without it, a peer that doesn't list us can't send us its news, so we fetch
        // that by pinging in every interval.
        let intervals = if self.uses_tcp() { 1 } else { RENEWAL_INTERVALS };
        let mut due = self.turns.observed.take(&self.observed, OBSERVED_MAX);
        // Every daemon covers for a peer that has lost its observer, so thin the pings out at random.
        due.retain(|id| {
            !is_between_observers(*id, &self.peers)
                || self.random.usize(..self.peers.ring().len()) < SUBSTITUTES
        });

        // A peer across a broken link only answers through witnesses. That costs extra messages and doesn't subscribe
        // us, so we ping it less often.
        let is_due = |id| {
            self.peers.get(id).is_some_and(|it| {
                it.witness.is_none()
                    || it.route.may_lack_udp()
                    || it.answered_at < now.checked_sub(INDIRECT_RENEWAL)
            })
        };
        due.extend(self.turns.renewed.take_if(
            renewed,
            renewed.len().div_ceil(intervals).min(RENEWALS_MAX),
            is_due,
        ));

        self.handovers.retain(|id, _| self.peers.get(*id).is_some_and(|it| it.is_alive() && !it.has_left));
        for (id, intervals) in &mut self.handovers {
            due.push(*id);
            *intervals -= 1;
        }
        self.handovers.retain(|_, intervals| *intervals > 0);

        for id in due {
            self.probe(id, now);
        }
    }

    /// Handles a peer that has replaced us with another observer. If it died before that one heard the news, each of us
    /// would rely on the other, and nobody would ever report it.
    pub(super) fn begin_handover(&mut self, id: NodeId) {
        self.handovers.insert(id, HANDOVER_INTERVALS);
    }

    /// Reminds an observer that has stopped pinging us, and eventually replaces it. It may be paused, or behind a
    /// broken link.
    pub(super) fn check_observer(&mut self) {
        let Some(observer) = self.local.observer else { return };
        self.unobserved_intervals += 1;
        let missed = self.unobserved_intervals.checked_sub(MISSED_INTERVALS);
        match missed.map(|missed| PROBE_INTERVAL * missed) {
            Some(time) if time > self.round_time() * ROUNDS => {
                // This takes it out of the ring, so that the next peer becomes our observer.
                self.peers.set_subscription(observer, Subscription::Inactive);
            }
            Some(_) => {
                let to = self.endpoints([&observer]);
                self.send(to, Body::Description(self.local.clone()));
            }
            None => {}
        }
    }

    /// Names our successor in the ring as our observer.
    ///
    /// One copy of that news is enough: a subscriber that misses it either still gets the alert, or pings us itself.
    pub(super) fn choose_observer(&mut self) {
        // If our observer is still on its first probe, it isn't in the ring yet. Wait for that instead of replacing it,
        // which would cost a message to every member.
        if !self.local.observer.and_then(|id| self.peers.get(id)).is_some_and(Peer::is_awaited) {
            let successor = around(self.peers.ring(), self.id).next();
            self.set_observer(successor);
        }
    }

    /// Names the successor among the members that will probably answer, before the first ack goes out. Otherwise, a new
    /// daemon would have to tell every member about its observer a moment later.
    pub(super) fn choose_first_observer(&mut self) {
        let can_observe =
            |id: &NodeId| self.peers.ring().contains(id) || self.peers.get(*id).is_some_and(Peer::is_awaited);
        let successor = self.peers.ids().filter(can_observe).min_by_key(|id| id.0.wrapping_sub(self.id.0));
        self.set_observer(successor);
    }

    fn set_observer(&mut self, observer: Option<NodeId>) {
        if observer != self.local.observer {
            debug!(?observer, "observer changed");

            // The observer may miss this copy, so the next interval repeats it.
            self.local.observer = observer;
            self.unobserved_intervals = MISSED_INTERVALS - 1;
            self.local.revision.advance();
            self.send_news(Body::Description(self.local.clone()));
        }
    }
}
