//! The vote on closing the connections to unreachable nodes.
//!
//! When an Erlang node closes a connection, it reports the loss to its peers, and such reports can split healthy nodes.
//! So the survivors must close together or not at all, which is the [guard](super)'s vote rule. One daemon, the
//! *leader*, polls the others. Each answers with its group, and if all groups match, the leader orders them to close.
//!
//! A node's *group* is the node itself plus the visible nodes that it would stay connected to. If every node in a group
//! has that same group, then after the closing no connection leads out of it, and so no report of a loss can get in. A
//! node that is frozen or has no guard doesn't answer, and thereby blocks the closing.
//! Each node only agrees once its own `disconnect_after` has passed, so if their values differ, the longest applies.
//!
//! If the unreachable node returns at that very moment, it sees the leader's TCP reset, and reports that loss to the
//! others. The order to close still arrives first, because it crosses the network once, while the reset and the report
//! cross it twice. The Erlang package adds a margin for busy nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_core::{Liveness, NodeName, Reason};
use tracing::debug;

use super::{
    output::GuardOutput,
    poll::{Ballot, ConnectionTest, Poll},
    roster::Roster,
};
use crate::{
    detector::Detector,
    message::{Group, NodeId},
    peer::Peer,
    peers::Peers,
};

const UNGUARDED_HELP: &str = "set `disconnect_after` on all nodes, and start other nodes as hidden";
/// If votes go on for longer than this, another node must disagree. Until then, two votes may simply have overlapped.
/// That's two polls with the default timeout. It only decides when to log the disagreement.
const AGREEMENT_TIME_MAX: Duration = Duration::from_secs(2);

/// This daemon's part in the votes, whether it leads them or answers another daemon.
#[derive(Debug)]
pub(super) struct Vote {
    disconnect_after: Duration,
    unreachable: BTreeMap<NodeId, Unreachable>,
    /// We start no vote before this time, so that votes don't overlap.
    postponed_until: Option<Instant>,
    /// Our last ballot in favor of closing. It stays valid if a node returns, because others may have closed.
    cast: Option<Ballot>,
}

#[derive(Debug)]
struct Unreachable {
    name: NodeName,
    /// When the connection may be closed.
    due: Instant,
    connection: ConnectionFate,
}

/// The connection to an unreachable node. The last two states only end when the node answers.
#[derive(Debug, PartialEq, Eq)]
enum ConnectionFate {
    /// No vote has been held yet.
    Open,
    /// This daemon has agreed in every vote since this time, but no order to close has arrived.
    Voted(Instant),
    /// The last vote has failed, for this reason.
    Kept(Reason),
    /// A vote has passed, and we have closed the connection.
    Closed,
    /// A test found no visible connection.
    Absent,
}

impl Vote {
    pub(super) fn new(disconnect_after: Duration) -> Self {
        Self { disconnect_after, unreachable: BTreeMap::new(), postponed_until: None, cast: None }
    }

    /// Follows the results of the detector. If the local node `is_cut_off`, its living peers count as
    /// unreachable too, unless their machines answer.
    pub(super) fn follow(&mut self, detector: &Detector, is_cut_off: bool, now: Instant) {
        let peers = detector.peers();
        let is_lost =
            |id: &NodeId| is_cut_off && peers.alive().contains(id) && !detector.has_reached_machine(*id);
        let unreachable = |id: &NodeId| peers.get(*id).filter(|peer| peer.is_unreachable() || is_lost(id));

        // This runs after every input, so it skips the living peers unless they can matter.
        let alive = if is_cut_off { peers.alive() } else { &BTreeSet::new() };
        for id in peers.dead().iter().chain(alive) {
            let Some(peer) = unreachable(id) else { continue };
            self.unreachable.entry(*id).or_insert_with(|| Unreachable {
                name: peer.name.clone(),
                due: now + self.disconnect_after,
                connection: ConnectionFate::Open,
            });
        }

        self.unreachable.retain(|id, _| unreachable(id).is_some());
    }

    /// Whether the last vote about an unreachable node has failed.
    pub(super) fn is_kept(&self, id: NodeId) -> bool {
        self.unreachable.get(&id).is_some_and(|node| matches!(node.connection, ConnectionFate::Kept(_)))
    }

    /// Returns the earliest time of the next vote.
    pub(super) fn due(&self) -> Option<Instant> {
        let due = self.unreachable.values().filter(|node| node.is_open()).map(|node| node.due).min()?;
        Some(self.postponed_until.map_or(due, |until| until.max(due)))
    }

    pub(super) fn postpone(&mut self, until: Instant) {
        self.postponed_until = Some(until);
    }

    /// Returns the nodes whose connections should be closed by now.
    pub(super) fn overdue(&self, now: Instant) -> impl Iterator<Item = NodeId> {
        self.unreachable.iter().filter(move |(_, node)| node.is_overdue(now)).map(|(id, _)| *id)
    }

    /// Casts and returns the local node's ballot. It also notes which overdue connections turn out not to exist.
    pub(super) fn ballot(
        &mut self,
        detector: &Detector,
        roster: &Roster,
        test: &ConnectionTest,
        now: Instant,
    ) -> Ballot {
        for node in self.unreachable.values_mut() {
            if node.is_overdue(now) && !test.connected.contains(&node.name) {
                node.connection = ConnectionFate::Absent;
            }
        }

        // While a node without a guard is connected, `gate.rs` lets every dial through, so nothing would delay a
        // reconnect after the closing. We therefore veto it, even if the leader believes that this node has a guard.
        let has_veto = self.outsider(roster, test, now).is_some();
        let is_closing = |name: &NodeName| {
            !has_veto && self.is_overdue(name, now) && objection(detector, roster, name, test).is_none()
        };

        let (closing, voters): (Vec<_>, Vec<_>) = test.connected.iter().cloned().partition(is_closing);
        // A veto is a group that consists of us alone, which can't match anyone else's.
        let others = if has_veto { &[] } else { voters.as_slice() };
        let group = Group::of(others.iter().map(NodeId::of).chain([detector.id()]));
        let ballot = Ballot { closing, voters, group };

        if !ballot.closing.is_empty() {
            self.cast = Some(ballot.clone());
        } else if self.cast.as_ref().is_some_and(|earlier| earlier.group == group) {
            // We've changed our mind, so an order for this group must no longer close anything.
            self.cast = None;
        }
        ballot
    }

    /// Returns the nodes that died before the local daemon started. Only an older daemon knows whether they had a
    /// guard, and so must lead the vote.
    pub(super) fn unknown<'a>(&self, peers: &'a Peers) -> impl Iterator<Item = &'a NodeName> {
        let open = self.unreachable.iter().filter(|(_, node)| node.is_open());
        open.filter_map(|(id, _)| peers.get(*id)).filter(|peer| !peer.is_described()).map(|peer| &peer.name)
    }

    /// Returns the ballot of the local node, if all its voters agree.
    pub(super) fn count<'a>(&self, roster: &Roster, poll: &'a Poll, now: Instant) -> Option<&'a Ballot> {
        let (_, ballot) = poll.local.as_ref()?;

        // A node may have returned since we cast the ballot. And while a voter can assume that a node it has never
        // heard from has a guard, the leader must know it, or that node could reconnect without waiting.
        let may_close = |name| self.is_overdue(name, now) && roster.is_guarded(name);
        if ballot.closing.is_empty() || !ballot.closing.iter().all(may_close) {
            return None;
        }

        let agrees = |voter| poll.answer(voter).is_some_and(|summary| summary.group == ballot.group);
        ballot.voters.iter().all(agrees).then_some(ballot)
    }

    /// Closes the connections on our own ballot, provided that it was for this group.
    pub(super) fn close(&mut self, group: Group) -> Option<GuardOutput> {
        let Ballot { closing, .. } = self.cast.take_if(|ballot| ballot.group == group)?;
        for node in self.unreachable.values_mut().filter(|node| closing.contains(&node.name)) {
            node.connection = ConnectionFate::Closed;
        }
        debug!(nodes = ?closing, "closing connections after a vote");
        Some(GuardOutput::Close(closing))
    }

    /// Handles a vote that we led and that closed nothing.
    pub(super) fn handle_failure(
        &mut self,
        detector: &Detector,
        roster: &Roster,
        poll: &Poll,
        now: Instant,
    ) -> Vec<GuardOutput> {
        let Some((test, ballot)) = &poll.local else {
            return self
                .record_vote(now, |_| Some("the local node did not test its connections in time".into()));
        };

        let dissent = ballot.voters.iter().find_map(|voter| match poll.answer(voter) {
            Some(summary) if summary.group == ballot.group => None,
            Some(_) => Some(format!("{voter} disagrees about which connections to keep; its log says why")),
            None => Some(format!("{voter} did not answer the vote")),
        });

        let cause = self.blocker(roster, test, now).or_else(|| dissent.map(Reason::new));
        self.record_vote(now, |node| {
            let cause = objection(detector, roster, &node.name, test).or_else(|| cause.clone());
            if cause.is_none() && !roster.is_guarded(&node.name) {
                return Some(
                    "no connected daemon is old enough to know that it has `disconnect_after`".into(),
                );
            }
            cause
        })
    }

    /// Handles another daemon's vote. Only that `leader` sees the answers, so we can only infer that it has failed.
    pub(super) fn handle_poll(
        &mut self,
        detector: &Detector,
        roster: &Roster,
        leader: NodeId,
        test: &ConnectionTest,
        now: Instant,
    ) -> Vec<GuardOutput> {
        let blocker = self.blocker(roster, test, now);
        let leader = detector.peers().get(leader).map_or("another node", |peer| peer.name.as_str());
        let dissent = Reason::new(format!("the connected nodes do not agree; {leader}'s log says why"));
        self.record_vote(now, |node| {
            let own_reason = objection(detector, roster, &node.name, test).or_else(|| blocker.clone());
            let has_failed = match &node.connection {
                ConnectionFate::Voted(since) => now >= *since + AGREEMENT_TIME_MAX,
                // Once we've inferred a failure, further polls only confirm it.
                connection => *connection == ConnectionFate::Kept(dissent.clone()),
            };
            own_reason.or_else(|| has_failed.then(|| dissent.clone()))
        })
    }

    /// Returns what will happen to the connection of a node that doesn't answer, as a sentence.
    pub(super) fn explain(&self, peers: &Peers, id: NodeId, now: Instant) -> Option<String> {
        let Some(Unreachable { due, connection, .. }) = self.unreachable.get(&id) else {
            let peer = peers.get(id)?;
            let cause = match peer.liveness()? {
                _ if peer.is_frozen() => "its machine answers",
                Liveness::Unanswered => "it has not answered since this daemon started",
                _ => return None,
            };
            return Some(format!("its connection is not closed early, because {cause}"));
        };
        Some(match connection {
            ConnectionFate::Open | ConnectionFate::Voted(_) => {
                let seconds = due.saturating_duration_since(now).as_secs_f64().ceil();
                format!("any connection to it will be closed in {seconds}s, if all connected nodes agree")
            }
            ConnectionFate::Kept(reason) => {
                let help = reason.help().map(|help| format!("; {help}")).unwrap_or_default();
                format!("its connection is not closed early: {reason}{help}")
            }
            ConnectionFate::Closed => {
                "its connection was closed, because all connected nodes agreed".to_owned()
            }
            ConnectionFate::Absent => "it has no visible connection to close".to_owned(),
        })
    }

    /// Returns why no vote can pass, if our own test shows a connected node that can't take part.
    fn blocker(&self, roster: &Roster, test: &ConnectionTest, now: Instant) -> Option<Reason> {
        let mut voters = test.connected.iter().filter(|name| !self.is_overdue(name, now));
        if let Some(name) = self.outsider(roster, test, now) {
            let reason =
                format!("{name} is connected, and has no daemon that answers with `disconnect_after`");
            return Some(Reason::new(reason).with_help(UNGUARDED_HELP));
        }
        let silent = voters.find(|name| test.silent.contains(name))?;
        Some(Reason::new(format!("{silent} does not answer either, and may be paused")))
    }

    /// Returns a connected node that is not known to have a guard.
    fn outsider<'a>(&self, roster: &Roster, test: &'a ConnectionTest, now: Instant) -> Option<&'a NodeName> {
        test.connected.iter().find(|name| !self.is_overdue(name, now) && !roster.is_guarded(name))
    }

    /// Records a vote that has closed nothing so far. An overdue connection is `Kept` if there is a `reason`, and
    /// `Voted` otherwise. Returns the reasons that are new.
    fn record_vote(
        &mut self,
        now: Instant,
        reason: impl Fn(&Unreachable) -> Option<Reason>,
    ) -> Vec<GuardOutput> {
        let mut changes = Vec::new();
        for node in self.unreachable.values_mut().filter(|node| node.is_overdue(now)) {
            let since = if let ConnectionFate::Voted(since) = node.connection { since } else { now };
            let next = reason(node).map_or(ConnectionFate::Voted(since), ConnectionFate::Kept);
            if let ConnectionFate::Kept(reason) = &next
                && next != node.connection
            {
                changes.push(GuardOutput::Kept(node.name.clone(), reason.clone()));
            }
            node.connection = next;
        }
        changes
    }

    fn is_overdue(&self, name: &NodeName, now: Instant) -> bool {
        self.unreachable.get(&NodeId::of(name)).is_some_and(|node| node.is_overdue(now))
    }
}

impl Unreachable {
    fn is_open(&self) -> bool {
        !matches!(self.connection, ConnectionFate::Closed | ConnectionFate::Absent)
    }

    fn is_overdue(&self, now: Instant) -> bool {
        self.is_open() && self.due <= now
    }
}

/// Returns why the connection to an unreachable node must stay, regardless of what the other nodes find.
fn objection(detector: &Detector, roster: &Roster, name: &NodeName, test: &ConnectionTest) -> Option<Reason> {
    let peer = detector.peers().named(name);
    if !test.silent.contains(name) {
        let help = "allow the failure detector's port for UDP and TCP";
        Some(Reason::new("the node answers over this connection").with_help(help))
    } else if detector.has_reached_machine(NodeId::of(name)) {
        Some("its machine answers again, so the node may be paused".into())
    } else if peer.is_some_and(Peer::has_ended) {
        Some("its daemon had ended before, so the node could connect again without waiting".into())
    } else if !peer.is_some_and(|peer| roster.may_be_guarded(peer)) {
        // A node without a guard would connect again without waiting for the gate.
        Some(Reason::new("the node runs without `disconnect_after`").with_help(UNGUARDED_HELP))
    } else if roster.is_reconnected(name) {
        Some("the node has just connected, and may run without `disconnect_after`".into())
    } else {
        None
    }
}
