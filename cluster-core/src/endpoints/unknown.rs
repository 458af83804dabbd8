//! Tells a list that is really empty from one that the daemon doesn't know yet.
//!
//! A proxy that receives an empty list removes all its servers, whereas after an error it keeps them. So a daemon that
//! has just started or is cut off must answer with an error. See `docs/reference/membership.md`.

use std::time::Instant;

use cluster_types::{NodeName, TopologyName};

use crate::{
    endpoints::never_answered::Group, endpoints::outage::OutageKind,
    endpoints::reachability::LOSS_SPREAD_MAX, members::member::Member, members::snapshot::Snapshot,
};

/// Why members may be up although the daemon doesn't show them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unknown {
    /// The strategy of a topology has not reported its nodes.
    #[error("topology {0} has not answered yet")]
    Unanswered(TopologyName),
    /// More members may answer in a moment.
    #[error("the first probes or connection attempts are still in flight")]
    Pending,
    /// The daemon reaches no other machine.
    #[error("no other member answers, so this machine may be cut off")]
    Isolated,
    /// A listed node has never answered, and may be the only one that matches.
    #[error("{0} has never answered, so its attributes are unknown")]
    NeverAnswered(NodeName),
    /// The local node has left or crashed, so it no longer follows the cluster.
    #[error("this node has stopped")]
    Stopped,
}

/// Describes the list of members that a client has asked for.
#[expect(missing_debug_implementations, reason = "it consists of closures")]
pub struct Scope<'a> {
    /// The members that the list selects, whatever their state.
    pub members: &'a [&'a Member],
    /// Whether the list has entries that can be relied on. It then counts as complete, except while the members return
    /// one after the other.
    pub has_answer: bool,
    /// Whether the list draws on a topology.
    pub is_source: &'a dyn Fn(&TopologyName) -> bool,
    /// Whether a member could be selected because of attributes that it hasn't sent yet.
    pub may_match: &'a dyn Fn(&Member) -> bool,
}

impl Scope<'_> {
    /// Returns why the list may lack members that are up, or `None` if it can be trusted.
    #[must_use]
    pub fn unknown(&self, snapshot: &Snapshot, now: Instant) -> Option<Unknown> {
        self.unknown_among(|_| true, snapshot, now)
    }

    /// Like [`unknown`](Self::unknown), but of the members that have never answered, only reads the groups that `may_join`
    /// the list.
    pub(crate) fn unknown_among(
        &self,
        may_join: impl Fn(&Group) -> bool,
        snapshot: &Snapshot,
        now: Instant,
    ) -> Option<Unknown> {
        let reach = &snapshot.reach;
        if self.has_answer && !reach.is_settling(now) {
            return None;
        }

        let mut sources = snapshot.topologies.iter().filter(|(name, _)| (self.is_source)(name));
        if let Some((name, _)) = sources.find(|(_, status)| !status.answered) {
            return Some(Unknown::Unanswered(name.clone()));
        }
        let is_cut_off = snapshot.is_isolated || reach.unjoined.iter().any(self.is_source);
        if is_cut_off && self.members.is_empty() {
            return Some(Unknown::Isolated);
        }

        // A node that has never answered hasn't told us its attributes, so it could still turn out to match.
        let is_relevant = |group: &Group| may_join(group) && group.topologies.iter().any(self.is_source);
        let groups = Vec::from_iter(reach.never_answered.groups().filter(|(group, _)| is_relevant(group)));
        let matching = |names| snapshot.named(names).filter(|member| (self.may_match)(member));

        // With lasting contact to other machines, only these two kinds of outage can leave a doubt.
        let has_lasting_contact = reach.reaches_remote && !reach.is_settling(now);
        let doubtful = groups.iter().filter(|(group, _)| {
            !has_lasting_contact || matches!(group.outage, OutageKind::Awaited | OutageKind::Silent)
        });
        let never_answered = doubtful.flat_map(|(_, names)| matching(*names));
        for outage in self.members.iter().copied().chain(never_answered).filter_map(|it| reach.outage(it)) {
            // It answers, so we know all about it.
            if outage.kind == OutageKind::Recovering {
                continue;
            }
            if outage.kind == OutageKind::Awaited || reach.is_returning(outage, now) {
                return Some(Unknown::Pending);
            }

            // Heartbeats time out one by one, so a silent member may be the first sign of an isolation.
            let has_just_gone_silent =
                outage.kind == OutageKind::Silent && now < outage.since + LOSS_SPREAD_MAX;
            if reach.is_cut_off_from(outage) || has_just_gone_silent {
                return Some(Unknown::Isolated);
            }
        }

        // A daemon's node can be up, by its heartbeats or from the saved state, before its services are known.
        let mut awaited = reach.awaited_services.iter().filter(|(_, until)| now < *until);
        if !self.has_answer && awaited.any(|(name, _)| (self.is_source)(name)) {
            return Some(Unknown::Pending);
        }

        if !self.members.is_empty() {
            return None;
        }
        let firsts = groups.iter().filter_map(|(_, names)| matching(*names).next());
        firsts.map(|member| &member.name).min().cloned().map(Unknown::NeverAnswered)
    }
}
