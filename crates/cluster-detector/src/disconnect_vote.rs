//! Closes Erlang connections to dead machines early, without healthy nodes losing any of theirs.
//!
//! Erlang keeps a connection to a dead machine open for 45 to 75 s, and calls to it hang meanwhile. The *guard*
//! implements `disconnect_after`, which closes it within seconds (see `docs/guides/dead-machines.md`).
//!
//! Simply closing it isn't safe. A node that loses a connection reports this to all its peers, and their [`global`]
//! disconnects the lost node too. So a node that returns after an outage splits the healthy nodes, if one of them still
//! listens to it. Three rules prevent that:
//!
//! - *The vote rule.* The remaining nodes close together, or not at all: see [`vote`].
//! - *The traffic rule.* Traffic does not open a lost connection. The package for Erlang sets `dist_auto_connect` for
//!   that.
//! - *The gate rule.* Two nodes are connected again only when no report can follow: see [`gate`].
//!
//! The vote and the gate use a *poll*: a daemon requests a [`ConnectionTest`] from its own node and from other daemons.
//! Each daemon answers with a [`Summary`] of a test that began after the request. The rules follow the connections,
//! not the members: see [`participants`].
//!
//! # Limits
//!
//! Healthy nodes can still briefly lose connections in these cases:
//!
//! - A node starts during an outage, and sends a message to a paused machine. The traffic rule only covers connections
//!   that were lost. This can also happen without `disconnect_after`.
//! - An overloaded node closes its connections more than 250 ms after the others, just as the outage ends.
//!
//! A dead machine's connections stay open until Erlang's tick times out if no daemon knows it to have a guard: its
//! daemon had already exited, all daemons restart during the outage, or its daemon was new and hadn't answered yet.
//!
//! [`global`]: https://www.erlang.org/doc/apps/kernel/global.html#prevent_overlapping_partitions

mod gate;
mod output;
mod participants;
mod poll;
mod roster;
mod vote;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use cluster_core::{DisconnectObstacle, Liveness, NodeName};
use tracing::debug;

use self::{gate::Gate, participants::Participants, poll::Poll, roster::Roster, vote::Vote};
pub use self::{output::GuardOutput, participants::Participation, poll::ConnectionTest};
use crate::{
    datagram::PeerAddress,
    detector::Detector,
    message::{Body, GuardMessage, Message, NodeId, Summary},
    output::PeerEvent,
    peer::ConnectionAge,
    timing::PROBE_INTERVAL,
};

/// How many copies of each message are sent. They go out together, because a late copy would describe an earlier state.
const COPIES: usize = 3;
/// Maximum number of daemons waiting for the next test. Any others have to ask again.
const REQUESTS_MAX: usize = 4_096;

/// Decides when the local node closes and opens connections. It uses the results and the messages of a
/// [`Detector`] whose description [`is_guarded`](crate::Description::is_guarded).
///
/// A [`Protocol`](crate::Protocol) drives it. Other crates can only look at it.
#[derive(Debug)]
pub struct Guard {
    vote: Vote,
    gate: Gate,
    participants: Participants,
    roster: Roster,
    /// Our own poll, and the number of the last one.
    poll: Option<Poll>,
    polls: u32,
    /// Earliest time of the next poll for a dial.
    resumes_at: Option<Instant>,
    /// The running test: when it began, and the requests that it will answer.
    test: Option<(Instant, TestRequests)>,
    waiting: TestRequests,
    outputs: VecDeque<GuardOutput>,
}

/// Last request of each daemon, including the local one.
type TestRequests = BTreeMap<NodeId, TestRequest>;

#[derive(Debug, Clone, Copy)]
struct TestRequest {
    /// `None` for the local daemon.
    from: Option<PeerAddress>,
    poll: u32,
    is_vote: bool,
}

impl Guard {
    /// Creates a guard that closes a connection when its node has been unreachable for this time.
    pub(crate) fn new(disconnect_after: Duration) -> Self {
        Self {
            vote: Vote::new(disconnect_after),
            gate: Gate::default(),
            participants: Participants::default(),
            roster: Roster::default(),
            poll: None,
            polls: 0,
            resumes_at: None,
            test: None,
            waiting: TestRequests::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Asks for permission to connect a node. [`GuardOutput::Dial`] follows by the `deadline`. A member that `is_new`
    /// is let through at the deadline, unless there is a sign of an earlier connection.
    pub(crate) fn request_dial(&mut self, name: &NodeName, is_new: bool, deadline: Instant) {
        self.gate.request(name, is_new && self.participation(name) != Some(Participation::Lost), deadline);
    }

    /// Handles a change in one of the detector's peers.
    pub(crate) fn handle_event(&mut self, id: NodeId, event: PeerEvent) {
        self.roster.handle_event(id, event);
    }

    /// Handles a verdict from the detector.
    ///
    /// If another machine has taken a member's address, its daemon shows as `stopped`, and an idle connection would
    /// keep the member up. So that verdict triggers a connection test, whose ping ends the dead connection.
    pub(crate) fn handle_liveness(&mut self, detector: &Detector, liveness: Liveness) {
        if liveness == Liveness::Stopped {
            self.waiting.entry(detector.id()).or_insert(TestRequest {
                from: None,
                poll: self.polls,
                is_vote: false,
            });
        }
    }

    /// Sets the visible connections of the local node, which are the result of `erlang:nodes()`. Call it for each change.
    pub(crate) fn set_connections(
        &mut self,
        detector: &mut Detector,
        names: BTreeSet<NodeName>,
        now: Instant,
    ) {
        if names == *self.participants.connected() {
            return;
        }
        // A new connection may lead to a later incarnation without a guard, so its daemon must answer again.
        for id in names.difference(self.participants.connected()).map(NodeId::of) {
            if let Some(peer) = detector.peers().get(id) {
                self.roster.handle_connection(peer);
                detector.probe_again(id, now);
            }
        }

        self.participants.set_connected(names, now);
        // A vote fails if a node has just joined or left, as in a deployment. The next one need not wait for its end.
        if let Some(poll) = &mut self.poll {
            poll.is_vote = false;
        }
        self.vote.postpone(now + step_time(detector));
    }

    /// Returns why the detector must watch a node, or `None` if the guard does not need it.
    #[must_use]
    pub fn participation(&self, name: &NodeName) -> Option<Participation> {
        self.participants.get(name)
    }

    /// Returns the nodes whose [`Guard::participation`] has changed since the last call.
    pub(crate) fn take_changed_participants(&mut self) -> BTreeSet<NodeName> {
        self.participants.take_changed()
    }

    /// Returns the connected nodes that would prevent a closing now, in the order of their names.
    #[must_use]
    pub fn obstacles(&self, detector: &Detector) -> Vec<DisconnectObstacle> {
        let obstacle = |name| {
            let id = NodeId::of(name);
            participants::obstacle(name, detector.peers().get(id), &self.roster, self.vote.is_kept(id))
        };
        self.participants.connected().iter().filter_map(obstacle).collect()
    }

    /// Ends the wait for a node, because it is connected or no longer a member.
    pub(crate) fn end_wait(&mut self, name: &NodeName) {
        self.outputs.extend(self.gate.end_wait(name));
    }

    /// Returns a sentence about what happens to the connection of a member that doesn't answer, or `None` if there is
    /// nothing to say.
    #[must_use]
    pub fn explain(&self, detector: &Detector, name: &NodeName, now: Instant) -> Option<String> {
        self.vote.explain(detector.peers(), NodeId::of(name), now)
    }

    /// Handles a message. Pass it to the detector too.
    pub(crate) fn handle_message(
        &mut self,
        detector: &Detector,
        from: PeerAddress,
        message: &Message,
        now: Instant,
    ) {
        let (sender, Some(Body::Guard(body))) = (message.sender, &message.body) else { return };
        if sender == detector.id() {
            return;
        }

        match *body {
            GuardMessage::Request { poll, is_vote } => {
                if is_vote {
                    // Another daemon is leading a vote, so defer ours until that one is over.
                    self.vote.postpone(now + poll_time(detector));
                }

                // Requests arrive in several copies. A new one has to wait for a test that begins after it.
                let running = self.test.as_ref().and_then(|(_, requests)| requests.get(&sender));
                if running.is_none_or(|request| request.poll != poll) && self.waiting.len() < REQUESTS_MAX {
                    self.waiting.insert(sender, TestRequest { from: Some(from), poll, is_vote });
                }
            }
            GuardMessage::Answer { poll, summary } => {
                if let Some(current) = self.poll.as_mut().filter(|current| current.number == poll) {
                    current.handle_answer(sender, summary);
                }
            }
            GuardMessage::Close { group } => self.outputs.extend(self.vote.close(group)),
        }
    }

    /// Handles the result of [`GuardOutput::Test`]. `None` means that the test has failed.
    pub(crate) fn handle_test(
        &mut self,
        detector: &mut Detector,
        test: Option<ConnectionTest>,
        now: Instant,
    ) {
        let Some((began, requests)) = self.test.take() else { return };
        // If the node was paused, the result describes the time before the pause.
        if now > began + poll_time(detector) {
            return;
        }
        let Some(test) = test else { return };

        self.vote.follow(detector, is_cut_off(detector, now), now);
        let ballot = self.vote.ballot(detector, &self.roster, &test, now);
        let summary = Summary {
            group: ballot.group,
            clearance: gate::clearance(detector.peers(), &self.roster, &test),
        };

        // Only the leader sees the answers, so the other voters log their own reasons.
        let leader = requests.iter().find(|(_, request)| request.is_vote && request.from.is_some());
        if let Some((leader, _)) = leader {
            self.outputs.extend(self.vote.handle_poll(detector, &self.roster, *leader, &test, now));
        }

        for TestRequest { from, poll, .. } in requests.into_values() {
            match (from, &mut self.poll) {
                (Some(from), _) => {
                    detector.send(vec![from; COPIES], Body::Guard(GuardMessage::Answer { poll, summary }));
                }
                (None, Some(own)) if own.number == poll => own.local = Some((test.clone(), ballot.clone())),
                (None, _) => {}
            }
        }
    }

    /// Catches up with the detector and the clock.
    pub(crate) fn advance(&mut self, detector: &mut Detector, now: Instant) {
        self.vote.follow(detector, is_cut_off(detector, now), now);
        self.participants.expire(detector.peers(), &self.roster, now);
        for name in
            self.gate.decide(detector.peers(), &self.roster, self.poll.as_ref(), now, &mut self.outputs)
        {
            // A refusal is a good moment to check whether the machine is back.
            detector.test_port_of_unreachable(NodeId::of(&name), ConnectionAge::None);
        }

        self.count_votes(detector, now);
        self.end_poll(detector, now);
        self.start_poll(detector, now);

        if let Some(poll) = &mut self.poll {
            // Daemons can join a running poll, and only the new ones get the request.
            let voters =
                if poll.is_vote { self.roster.voters(detector.peers()).collect() } else { Vec::new() };
            let request = GuardMessage::Request { poll: poll.number, is_vote: poll.is_vote };
            let new = poll.add(voters.into_iter().chain(self.gate.targets(detector.peers())).collect());
            broadcast(detector, &new, request);
        }

        if self.test.is_none() && !self.waiting.is_empty() {
            // TCP takes seconds to retransmit, so a silent connection may lead to a node that has just returned. These
            // probes find out.
            self.vote.overdue(now).for_each(|id| detector.probe_again(id, now));
            self.test = Some((now, std::mem::take(&mut self.waiting)));
            self.outputs.push_back(GuardOutput::Test(ping_time(detector)));
        }
    }

    /// Returns when to call [`Guard::advance`] next.
    pub(crate) fn poll_timeout(&self, detector: &Detector) -> Option<Instant> {
        let is_voting = self.poll.as_ref().is_some_and(|poll| poll.is_vote);
        let vote_at = if is_voting { None } else { self.vote_at(detector) };
        let deadline = self.poll.as_ref().map(|poll| poll.deadline);
        [vote_at, deadline, self.resumes_at, self.gate.poll_timeout()].into_iter().flatten().min()
    }

    /// Takes the next output.
    pub(crate) fn poll_output(&mut self) -> Option<GuardOutput> {
        self.outputs.pop_front()
    }

    /// Closes the connections on every node, if our vote is unanimous.
    fn count_votes(&mut self, detector: &mut Detector, now: Instant) {
        let poll = self.poll.as_ref().filter(|poll| poll.is_vote && now <= poll.deadline);
        if let Some(ballot) = poll.and_then(|poll| self.vote.count(&self.roster, poll, now)) {
            debug!(nodes = ?ballot.closing, "vote to disconnect passed");
            let voters: Vec<_> = ballot.voters.iter().map(NodeId::of).collect();
            broadcast(detector, &voters, GuardMessage::Close { group: ballot.group });
            self.outputs.extend(self.vote.close(ballot.group));
            self.poll = None;
        }
    }

    fn end_poll(&mut self, detector: &Detector, now: Instant) {
        if let Some(poll) = self.poll.take_if(|poll| poll.deadline <= now || poll.is_complete()) {
            if poll.is_vote {
                self.outputs.extend(self.vote.handle_failure(detector, &self.roster, &poll, now));
            }
            self.resumes_at = self.gate.is_waiting().then(|| now + step_time(detector));
        }
    }

    /// Starts a poll if one is needed. A vote replaces a poll that only serves dials.
    fn start_poll(&mut self, detector: &Detector, now: Instant) {
        self.resumes_at.take_if(|at| *at <= now);
        let is_vote = self.vote_at(detector).is_some_and(|at| at <= now);
        let is_needed = match &self.poll {
            Some(poll) => is_vote && !poll.is_vote,
            None => is_vote || (self.gate.is_waiting() && self.resumes_at.is_none()),
        };
        if is_needed {
            let deadline = now + poll_time(detector);
            if is_vote {
                self.vote.postpone(deadline);
            }
            self.polls = self.polls.wrapping_add(1);
            self.poll = Some(Poll::new(self.polls, is_vote, deadline));
            self.waiting.insert(detector.id(), TestRequest { from: None, poll: self.polls, is_vote });
        }
    }

    /// Returns when this daemon starts a vote. The daemons take turns, so usually only the first one has to.
    fn vote_at(&self, detector: &Detector) -> Option<Instant> {
        let due = self.vote.due()?;
        let turn = self.roster.voters(detector.peers()).take_while(|id| *id < detector.id()).count();
        // If we can't know whether a dead node had a guard, let every other daemon go first.
        let is_last = self.vote.unknown(detector.peers()).next().is_some();
        let turn = turn + if is_last { self.roster.voters(detector.peers()).count() + 1 } else { 0 };
        Some(due + step_time(detector) * u32::try_from(turn).unwrap_or(u32::MAX))
    }
}

fn broadcast(detector: &mut Detector, ids: &[NodeId], message: GuardMessage) {
    let destinations = detector.destinations(ids);
    detector.send(destinations.repeat(COPIES), Body::Guard(message));
}

/// Whether we've heard from no daemon for so long that, by the end of a test, the outage would exceed the timeout.
///
/// Without witnesses, the detector needs seconds for its verdicts. But a node that is cut off should close its
/// connections before the others do, because a node that has just started may connect to it without passing the gate. A
/// cluster of two is exempt, since it has no third node to hurt.
fn is_cut_off(detector: &Detector, now: Instant) -> bool {
    let silence = now.saturating_duration_since(detector.received_at()) + ping_time(detector);
    let peers = detector.peers().alive().len() + detector.peers().dead().len();
    peers > 1 && silence >= PROBE_INTERVAL + detector.options().timeout
}

/// Returns how long a poll may take: a round trip, a test that is already running, and the poll's own test.
fn poll_time(detector: &Detector) -> Duration {
    detector.options().timeout + ping_time(detector)
}

/// Returns how long a ping may take. The detector's timeout is at least three round trips. The default also exceeds the
/// 200 ms after which TCP stops sending new data on a connection that gets no answers.
fn ping_time(detector: &Detector) -> Duration {
    detector.options().timeout / 3
}

/// Returns the time between two turns, and between two polls for a dial.
fn step_time(detector: &Detector) -> Duration {
    detector.options().round_time()
}
