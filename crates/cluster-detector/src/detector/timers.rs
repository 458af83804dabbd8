//! What happens as time passes.

use std::time::Instant;

use super::{
    Detector, Interval,
    backlog::{DatagramBacklog, QueuedDatagrams},
    context::Context,
    observing::{Choice, Observing},
    probing::Purpose,
};
use crate::{
    message::{Body, NodeId},
    timing::PROBE_INTERVAL,
};

/// How many first acks in one interval show that the cluster is still forming.
const FORMING_NEWCOMERS_MIN: usize = 3;

impl Detector {
    /// Returns when to call [`Detector::handle_timeout`] next.
    pub(crate) fn poll_timeout(&self) -> Instant {
        if let Some(goodbye) = &self.leaving.goodbye {
            return goodbye.poll_timeout();
        }
        self.round_ends_at
            .into_iter()
            .chain(self.news.poll_timeout())
            .fold(self.interval.ends_at, Instant::min)
    }

    /// Call this instead of [`Detector::handle_timeout`] after a batch of `datagrams` that has more queued behind it.
    pub(crate) fn handle_backlog(&mut self, datagrams: usize, now: Instant) -> QueuedDatagrams {
        let backlog = self.backlog.get_or_insert_with(|| DatagramBacklog::new(now));
        if backlog.is_hopeless(self.context.options.timeout, now) {
            self.probing.handle_discard(&self.context);
            self.handle_timeout(now);
            return QueuedDatagrams::Discard;
        }

        // A probe's ack may be among the queued datagrams, so the deadlines wait for those, but only while a probe
        // runs.
        let has_waited_enough = backlog.add(datagrams);
        if has_waited_enough || self.probing.is_idle() || self.has_left() {
            self.handle_deadlines(now);
        }
        QueuedDatagrams::Read
    }

    /// Handles all deadlines that have passed. Pass any queued datagrams to [`Detector::handle_message`] first, or use
    /// [`Detector::handle_backlog`].
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.backlog = None;
        self.handle_deadlines(now);
    }

    fn handle_deadlines(&mut self, now: Instant) {
        if let Some(goodbye) = &mut self.leaving.goodbye {
            return goodbye.handle_timeout(&mut self.context, &self.news, now);
        }

        if self.round_ends_at.is_some_and(|at| at <= now) {
            self.round_ends_at = None;
            self.run_round(now);
        }
        if self.interval.ends_at <= now {
            self.run_interval(now);
        }
        self.news.handle_timeout(&mut self.context, now);
        self.finish(now);
    }

    /// Ends the current round of all probes, and starts the next one.
    fn run_round(&mut self, now: Instant) {
        for id in self.probing.end_round() {
            if let Some(verdict) = self.probing.advance(&mut self.context, id, now) {
                self.handle_verdict(id, verdict, now);
            }
        }
        self.news.send_copies(&mut self.context);
    }

    /// Begins the next interval, and does its regular work.
    fn run_interval(&mut self, now: Instant) {
        // While many daemons start together, their member lists differ only for a moment. Repairing the differences
        // would just add to the load, and so would following our successor in the ring, which keeps changing.
        let is_forming = self.interval.newcomers >= FORMING_NEWCOMERS_MIN;
        let number = self.interval.number + 1;
        self.interval = Interval { number, ends_at: now + PROBE_INTERVAL, newcomers: 0 };

        self.probing.handle_interval();
        self.news.subscribers.expire(now);
        self.namesakes.expire(&self.context.peers, now);
        self.leaving.departures.expire(now);

        let timeout = self.probing.timeout(&self.context);
        self.observing.check_observer(&mut self.context, timeout);
        // Our successor keeps changing while peers return, too, and each change costs a message to every member.
        if !is_forming && !self.leaving.is_inquiring() {
            self.choose_observer(Observing::choose_observer);
        }
        for id in self.observing.take_due(&mut self.context, now) {
            self.probe(id, now);
        }

        for id in self.machines.take_due(&mut self.context, number, now) {
            self.test_machine(id, now);
        }

        let partner = self.repair.take_disagreement(&self.context);
        if let Some(partner) = partner
            && !is_forming
        {
            self.find_differences(partner, now);
        }
        for id in self.repair.take_unwatched(&self.context) {
            self.probing.ask_opinion(id);
        }

        self.search.handle_interval(&mut self.context, now);
        self.leaving.ask_about_departures(&mut self.context, number, now);
    }

    fn test_machine(&mut self, id: NodeId, now: Instant) {
        let Some(peer) = self.peers().get(id) else { return };
        // One attempt can show that a machine is back, but it takes a whole probe to show that it's gone.
        if peer.is_unreachable() {
            self.test_port_of_unreachable(id, peer.connection());
        } else if !self.probing.is_running(id) {
            self.probing.start(&mut self.context, id, Purpose::Machine, now);
        }
    }

    /// Handles digests that differ in several peers.
    fn find_differences(&mut self, partner: NodeId, now: Instant) {
        for id in self.repair.take_alive(&self.context) {
            self.probe(id, now);
        }
        self.send(self.destinations([&partner]), Body::DeadPeersRequest);
    }

    /// Runs after every input: replaces a lost observer, starts queued probes, and schedules the next round.
    pub(super) fn finish(&mut self, now: Instant) {
        let observer = self.context.local.description.observer;
        if observer.is_some_and(|id| !self.peers().ring().contains(&id)) {
            self.choose_observer(Observing::choose_observer);
        }
        self.probing.flush(&mut self.context, now);

        let is_busy = !self.probing.is_idle() || self.news.has_copies();
        // Prompt replies shorten a stretched round again.
        let latest = now + self.probing.round_time(&self.context);
        let ends_at = self.round_ends_at.map_or(latest, |at| at.min(latest));
        self.round_ends_at = is_busy.then_some(ends_at);
    }

    /// Chooses an observer by this rule, and announces a new one.
    ///
    /// One copy of that news is enough: a subscriber that misses it either still gets the alert, or pings us itself.
    pub(super) fn choose_observer(&mut self, rule: fn(&mut Observing, &mut Context) -> Choice) {
        match rule(&mut self.observing, &mut self.context) {
            Choice::Changed => self.news.send_description(&mut self.context),
            Choice::Unchanged => {}
        }
    }
}
