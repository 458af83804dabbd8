//! The evidence about a member that doesn't belong to any topology: the failure detector's results, and the node's
//! latest description of itself.
//!
//! A node describes itself through two channels, its heartbeats and its answers to the failure detector. They can
//! disagree, and around a restart they can even come from different incarnations. The [`Record`] picks the description
//! to believe, and keeps the detector's results tied to that incarnation.
//!
//! `docs/reference/membership.md` has the rules, and the [crate documentation](crate#terms) defines the terms.

use std::time::{Duration, Instant};

use cluster_types::{Node, NodeName, Now, internal::later};

use super::{damping::Damping, evidence::Verdict, paths::Paths};
use crate::{
    connections::ConnectionVerdict,
    discovery::{LiveIncarnation, ReportedNode},
    members::member::Member,
    membership::observation::{Liveness, Observation},
};

/// How long after a restart a member's saved incarnation takes precedence over an earlier one.
/// Gossip waits as long for an incarnation that has become silent.
const SAVED_INCARNATION_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Record {
    /// Newest description. [`Record::describe`] chooses it.
    description: Option<Node>,
    /// Description in the heartbeats, while they arrive.
    heartbeat: Option<Node>,
    /// Description in the answers to the failure detector, while they arrive. They may be of another incarnation.
    answer: Option<Node>,
    /// The failure detector's last result for the incarnation in `description`. A current answer overrides it.
    last: LastVerdict,
    /// When the failure detector last reported a departure. Heartbeats from before then are out of date.
    departed_at: Option<Instant>,
    damping: Damping,
    /// Until when the incarnation saved before the restart counts as alive.
    saved_until: Option<Instant>,
    /// Whether the heartbeats are ignored until then, because they come from an earlier incarnation.
    ignores_heartbeats: bool,
    pub(super) paths: Paths,
    /// The name of the daemon that answers at the node's address instead of it.
    pub(super) name_at_address: Option<NodeName>,
}

/// What the failure detector last found out about the current incarnation.
#[derive(Debug, Clone, Copy, Default)]
enum LastVerdict {
    /// There is no result yet, or the failure detector doesn't watch the member.
    #[default]
    None,
    /// The incarnation has never answered.
    Unanswered,
    /// The incarnation has answered, in this run of the daemon or in the previous one.
    Answered,
    /// It answered before the daemon restarted, but has missed the first probe since.
    UnansweredSinceRestart,
    /// It has stopped answering, and was first found dead at `since`.
    Dead { liveness: Liveness, since: Now },
}

impl Record {
    /// Restores the record of a member after a restart of the daemon. If it `is_unanswered`, it had missed its first
    /// probe.
    pub(super) fn restore(saved: &Member, description: Node, is_unanswered: bool, now: Now) -> Self {
        let last = match saved.evidence.liveness {
            Some(liveness) => LastVerdict::Dead { liveness, since: now },
            None if saved.evidence.answered => LastVerdict::Answered,
            None => LastVerdict::None,
        };
        let saved_until = saved.is_up().then(|| later(now.instant, SAVED_INCARNATION_MAX));
        let mut record = Self { description: Some(description), last, saved_until, ..Self::default() };
        record.paths = Paths::restore(&saved.evidence);

        if is_unanswered {
            record.handle_unanswered();
        }
        record
    }

    pub(super) fn description(&self) -> Option<&Node> {
        self.description.as_ref()
    }

    /// Returns the description in the answers to the failure detector, while they arrive.
    pub(super) fn answer(&self) -> Option<&Node> {
        self.answer.as_ref()
    }

    /// Chooses the newest description. `heartbeat` is the one in the current heartbeats.
    ///
    /// The failure detector is the better channel: it repairs lost updates, and notices sooner when an incarnation
    /// ends. So while the node answers, a heartbeat only counts if it's the first to show a later incarnation. Each
    /// channel has already chosen between overlapping incarnations (the return rule).
    pub(super) fn describe(&mut self, heartbeat: Option<&ReportedNode>) {
        let is_outdated = heartbeat.is_some_and(|report| self.predates_departure(report));
        let mut heartbeat = match heartbeat {
            Some(report) if !self.defers(report) => Some(&report.node),
            _ => None,
        };

        // Just after a restart, the saved incarnation gets a chance to be heard before an earlier one replaces it.
        let heard = heartbeat.and_then(Node::incarnation);
        self.ignores_heartbeats = self.saved_until.is_some() && heard.is_some() && heard < self.incarnation();
        if self.ignores_heartbeats {
            heartbeat = None;
        }

        // An unchanged or outdated heartbeat must not undo what the failure detector has told us since.
        let has_changed = heartbeat != self.heartbeat.as_ref() && !is_outdated;
        self.heartbeat = heartbeat.cloned();
        let current = if has_changed || self.heartbeat == self.description { heartbeat } else { None };

        // The last heartbeat of a dead incarnation does not keep out an earlier one that answers (the return rule).
        let is_dead = matches!(self.last, LastVerdict::Dead { .. }) && !has_changed;
        match (self.answer.clone(), current) {
            (Some(answer), Some(heartbeat)) if heartbeat.incarnation() > answer.incarnation() && !is_dead => {
                self.adopt(heartbeat.clone());
            }
            // A daemon that has just restarted doesn't know its node's incarnation yet. Adopting its answer would look
            // like a change of incarnation.
            (Some(answer), _) if answer.incarnation().is_none() && self.incarnation().is_some() => {}
            (Some(answer), _) => self.adopt(answer),
            (None, Some(heartbeat)) => self.adopt(heartbeat.clone()),
            (None, None) => {}
        }

        if self.answers() {
            self.last = LastVerdict::Answered;
        }
    }

    /// Whether a heartbeat is older than the departure of its incarnation.
    ///
    /// A departure expires the heartbeats of gossip and seeds, but not a registry's entry. That entry then takes their
    /// place, and would look like news.
    fn predates_departure(&self, heartbeat: &ReportedNode) -> bool {
        heartbeat.node.incarnation() == self.incarnation()
            && self.departed_at.is_some_and(|departed_at| heartbeat.reported_at <= departed_at)
    }

    /// Whether to ignore a heartbeat for now, because it shows a later incarnation that the answers contradict.
    ///
    /// That incarnation may be real. Since we don't remember the heartbeat, it counts as news once the answers end.
    fn defers(&self, heartbeat: &ReportedNode) -> bool {
        self.overrules(heartbeat)
            && self.answer.as_ref().is_none_or(|answer| heartbeat.node.incarnation() > answer.incarnation())
    }

    /// Replaces the description. Results about one incarnation don't carry over to another.
    fn adopt(&mut self, description: Node) {
        if self.description.is_some() && self.incarnation() != description.incarnation() {
            tracing::debug!(node = %description.name(), incarnation = description.incarnation(), "incarnation changed");
            self.damping = Damping::default();
            if !matches!(self.last, LastVerdict::None) {
                self.last = LastVerdict::Unanswered;
            }
        }
        self.description = Some(description);
    }

    /// Handles a result of the failure detector. Call [`Record::describe`] afterwards.
    pub(super) fn handle_observation(&mut self, observation: Observation, now: Now) {
        let answered = self.answers();
        self.answer = None;
        // A real answer or verdict replaces what we saved. A missed first probe doesn't.
        if observation != Observation::Unanswered {
            self.saved_until = None;
        }
        match observation {
            Observation::Alive(answer) => {
                if answered && answer.incarnation().is_some() {
                    // The detector has already chosen this incarnation over the last one, whatever the heartbeats say.
                    self.adopt(answer.clone());
                }
                self.answer = Some(answer);
                self.name_at_address = None;
                self.damping.handle_answer(now.instant);
            }
            // The verdict is about another incarnation than the one that sends heartbeats, so it must not take that one
            // down. The sender may simply have no failure detector.
            Observation::Dead { incarnation, .. }
                if self.heartbeat == self.description
                    && self.heartbeat.is_some()
                    && incarnation.is_some_and(|dead| Some(dead) != self.incarnation()) =>
            {
                self.handle_unanswered();
            }
            Observation::Dead { liveness, .. } => {
                match liveness {
                    // Flap damping is for bad networks, so only a lost machine counts toward it. A daemon that stops or
                    // freezes resets it.
                    Liveness::Unreachable if answered => self.damping.handle_loss(now.instant),
                    Liveness::Unreachable => {}
                    _ => self.damping = Damping::default(),
                }

                // A changed verdict doesn't restart the time until the member is removed.
                let since = if let LastVerdict::Dead { since, .. } = self.last { since } else { now };
                self.last = LastVerdict::Dead { liveness, since };
            }
            Observation::Left { incarnation } => self.handle_departure(incarnation, now),
            Observation::Unanswered => self.handle_unanswered(),
        }
    }

    /// Handles the goodbye of an incarnation that no longer answers. It says nothing about a later one, or about a node
    /// that we only know by name, which may be running without a daemon.
    fn handle_departure(&mut self, incarnation: Option<u64>, now: Now) {
        let is_identified = self.has_answered() || self.incarnation().is_some();
        if !is_identified || self.incarnation() > incarnation {
            return;
        }

        self.description = self.description.take().map(Node::with_left);
        self.departed_at = Some(now.instant);
        self.damping = Damping::default();
        if !matches!(self.last, LastVerdict::Dead { .. }) {
            self.last = LastVerdict::Dead { liveness: Liveness::Stopped, since: now };
        }
    }

    /// Handles a new connection. An incarnation that has left and stopped can't have opened it, so a later one must be
    /// running without a daemon.
    pub(super) fn handle_handshake(&mut self) {
        let has_ended = matches!(self.last, LastVerdict::Dead { .. }) && self.heartbeat.is_none();
        self.description.take_if(|description| has_ended && description.has_left());
    }

    fn handle_unanswered(&mut self) {
        self.last = match self.last {
            LastVerdict::None => LastVerdict::Unanswered,
            LastVerdict::Answered => LastVerdict::UnansweredSinceRestart,
            last => last,
        };
    }

    /// Whether the member became unreachable at or after this time.
    pub(super) fn is_lost_since(&self, time: Instant) -> bool {
        matches!(self.last, LastVerdict::Dead { liveness: Liveness::Unreachable, since } if since.instant >= time)
    }

    /// Ends flap damping, and forgets how often the member was unreachable. Returns whether it was damped.
    pub(super) fn end_damping(&mut self) -> bool {
        std::mem::take(&mut self.damping).is_damped()
    }

    /// Forgets the results of the failure detector, because it no longer watches the member.
    pub(super) fn unwatch(&mut self) {
        self.answer = None;
        self.last = LastVerdict::None;
        self.damping = Damping::default();
        self.paths = Paths::default();
    }

    /// Handles a member without heartbeats. Unless it has answered the failure detector, nothing could keep its
    /// description current, so we drop it.
    pub(super) fn drop_heartbeats(&mut self) {
        if !self.has_answered() {
            self.description = None;
        }
    }

    /// Returns whether flap damping has just run out, so that the member must answer once more.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        self.saved_until.take_if(|until| *until <= now);
        self.damping.handle_timeout(now)
    }

    /// Returns when flap damping ends, or when an earlier incarnation may replace the saved one.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let saved_until = if self.ignores_heartbeats { self.saved_until } else { None };
        self.damped_until().into_iter().chain(saved_until).min()
    }

    /// Returns when flap damping lets the member be up again.
    pub(super) fn damped_until(&self) -> Option<Instant> {
        self.damping.poll_timeout()
    }

    /// Returns the result of the failure detector for a member that it watches.
    pub(super) fn verdict(&self) -> Verdict {
        let is_damped = self.damping.is_damped();
        if self.answers() {
            return Verdict::Alive { is_damped };
        }

        match self.last {
            LastVerdict::None | LastVerdict::Answered => Verdict::Pending,
            LastVerdict::Unanswered => Verdict::Unanswered,
            LastVerdict::UnansweredSinceRestart => Verdict::UnansweredSinceRestart,
            LastVerdict::Dead { liveness, since } => Verdict::Dead { liveness, since, is_damped },
        }
    }

    /// Returns which incarnation answers, or was last seen on a machine that is unreachable now.
    pub(super) fn connection_verdict(&self) -> Option<ConnectionVerdict> {
        match (&self.answer, self.last) {
            (Some(answer), _) => answer.incarnation().map(ConnectionVerdict::Answers),
            (None, LastVerdict::Dead { liveness: Liveness::Unreachable, .. }) => {
                self.incarnation().map(ConnectionVerdict::Unreachable)
            }
            _ => None,
        }
    }

    /// Whether only the saved state supports this incarnation, although heartbeats arrive.
    pub(super) fn is_only_saved(&self) -> bool {
        self.ignores_heartbeats && !self.answers()
    }

    /// Whether the current incarnation has answered the failure detector at some time.
    pub(super) fn has_answered(&self) -> bool {
        !matches!(self.last, LastVerdict::None | LastVerdict::Unanswered)
    }

    /// Returns the evidence that the member is alive, which protects it from outdated or forged leave messages.
    pub(super) fn live_incarnation(&self, now: Instant) -> LiveIncarnation {
        let lives = self.answers() || self.saved_until.is_some_and(|until| now < until);
        LiveIncarnation {
            incarnation: if lives { self.incarnation() } else { None },
            is_protected: self.is_protected(),
        }
    }

    /// Whether to ignore a report, because any machine could have sent it and the member's own answers take precedence.
    ///
    /// So if two running nodes share a name under plain `gossip`, a daemon may keep the earlier one for as long as it
    /// answers.
    pub(super) fn overrules(&self, report: &ReportedNode) -> bool {
        report.is_unauthenticated && self.is_protected()
    }

    /// Whether the member answers, or did before the restart and is still on its first probe.
    fn is_protected(&self) -> bool {
        self.answer.as_ref().map_or(matches!(self.last, LastVerdict::Answered), |answer| !answer.has_left())
    }

    fn answers(&self) -> bool {
        let is_current = |answer: &Node| answer.incarnation().is_none_or(|it| Some(it) == self.incarnation());
        self.answer.as_ref().is_some_and(is_current)
    }

    pub(super) fn incarnation(&self) -> Option<u64> {
        self.description.as_ref()?.incarnation()
    }
}
