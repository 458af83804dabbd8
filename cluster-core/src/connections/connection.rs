//! The state machine for the connection to one node. Nothing outside this file changes a connection.
//!
//! It reconciles what the topologies want (the [`ConnectionGoal`]) with what the connector reports. [`State`] says what
//! each state means, and the [crate documentation](crate#terms) defines heartbeats and incarnations.
//!
//! | from | input | to |
//! |---|---|---|
//! | `Down` | an attempt is due | `Connecting`; `AwaitingHeartbeat` if the attempt needs a heartbeat first |
//! | `AwaitingHeartbeat` | a heartbeat, or a new goal | `Down` |
//! | `Connecting` | failure | `Down`, with backoff |
//! | `Connecting` | the node recovers, moves or is removed, or the connector stops | `Down`, due immediately |
//! | any but `Disconnecting` | the connector reports the connection | `Up` |
//! | `Up` | no topology wants the connection, or the node moves or becomes unreachable | `Disconnecting` |
//! | `Disconnecting` | a topology wants the connection again, or the connector retains it | `Up` |
//! | `Up`, `Disconnecting` | the connector stops, or begins a new generation | `Unknown` if its connections persist, otherwise `Down` |
//! | `Up`, `Disconnecting`, `Unknown` | the connector reports the end | `Down` |
//! | `Unknown` | [`UNKNOWN_MAX`] passes | `Down` |
//!
//! While the connection to a [dropped](ConnectionGoal::is_dropped) node is `Up`, the connector is asked again and again
//! to close it if the machine is dead. That changes no state until the connector reports the end.

use std::{
    collections::VecDeque,
    mem,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use cluster_types::{Now, Reason, ReasonCode, internal::later};

use super::{
    goal::{ConnectionGoal, ConnectionVerdict, Recovery, Wanted},
    interface::{ConnectionLifetime, ConnectorSpec, OperationId, Outcome, UNKNOWN_MAX},
    state::{Downtime, MaybeDead, State},
    target::Target,
};
use crate::{
    diagnosis::explanation::{Attempt, ConnectionDetails},
    members::member::ConnectionState,
};

/// How long a connection must last to count as stable. One that ends sooner has *flapped*, which grows the backoff.
///
/// A proxy accepts connections for a dead node, and closes them when its own attempt times out, in Envoy by
/// default after 5 s. So after a flap, the next connection counts as up only after this time (flap damping).
/// Connections that [persist](ConnectorSpec::connections_persist) are not damped: they follow a handshake.
pub const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Time between two checks of a dropped node's machine. It adds to the failover time if the machine dies after the drop.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How many attempts `explain` shows: enough to spot a pattern, without using much memory per node.
const ATTEMPTS_KEPT_MAX: usize = 8;

/// Whether a node can be reached, according to its connector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reachability {
    /// There is no connector, or it hasn't finished an attempt since it started.
    Unknown,
    Up,
    /// There is no connection.
    Down {
        since: Now,
    },
}

/// A connection as it was when the daemon stopped.
#[derive(Debug)]
pub(crate) enum SavedConnection {
    /// There was none, and no attempt had ended.
    Untried,
    /// The last attempt had failed, for this reason.
    Failed(Reason),
    /// It had ended for this reason, and no attempt had failed since.
    Lost(Reason),
    /// It existed. Unless it `was_up`, its connector had stopped, so that it showed as `unknown`.
    Open { was_up: bool, is_maybe_dead: bool },
}

/// What happened to a connection, for the member's event.
#[derive(Debug, Default)]
pub(crate) struct ConnectionChange {
    pub(crate) reason: Option<Reason>,
    /// Whether an attempt failed for the first time or for a new reason. Repeated failures cause no event.
    pub(crate) has_failed: bool,
    /// Whether a connection that [persists](ConnectorSpec::connections_persist) was opened.
    pub(crate) has_handshake: bool,
}

/// What a transition needs from its connector, and where it leaves its result.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) spec: &'a ConnectorSpec,
    pub(super) is_running: bool,
    pub(super) is_available: bool,
    pub(super) random: &'a mut fastrand::Rng,
    pub(super) now: Now,
    pub(super) change: Option<ConnectionChange>,
}

impl Context<'_> {
    fn maybe_dead(&self, incarnation: Option<u64>) -> MaybeDead {
        MaybeDead::new(incarnation, self.spec.lifetime, self.now.instant)
    }

    fn ends_with_node(&self) -> bool {
        self.spec.lifetime == ConnectionLifetime::Node
    }
}

/// Where a connection belongs in its connector's queues and sets. The keys are derived from the state, so the indexes
/// can't drift from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct IndexKeys {
    /// When the connection to an unreachable machine is due to close, or a dropped node's machine to be checked. That goes
    /// ahead of all other operations, and continues while the local node is leaving.
    pub(super) urgent: Option<Instant>,
    /// When the first operation is due. First attempts have priority over retries.
    pub(super) first: Option<Instant>,
    pub(super) retry: Option<Instant>,
    /// When the state changes without an input.
    pub(super) timeout: Option<Instant>,
    pub(super) in_flight: Option<OperationId>,
    pub(super) is_unmanaged: bool,
    pub(super) awaits_heartbeat: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OperationKind {
    Connect,
    Disconnect,
    DisconnectIfDead,
}

#[derive(Debug)]
pub(crate) struct Connection {
    state: State,
    wanted: Wanted,
    ownership: Ownership,
    /// At most one operation is in flight, so that a connect never overtakes a disconnect. This is not part
    /// of the state, because the connector can report a change before the outcome.
    in_flight: Option<(OperationId, OperationKind)>,
    /// Whether the last connection flapped. See [`STABLE_AFTER`].
    is_damped: bool,
    /// The failure detector's last result, so that each outage closes the connection only once.
    verdict: Option<ConnectionVerdict>,
    /// When to check the node's machine next. It's `None` unless the node is [dropped](ConnectionGoal::is_dropped).
    check_at: Option<Instant>,
    /// Failures and flaps since the last stable connection: the backoff's exponent.
    failures: u32,
    target: Target,
    /// Time of the last transition between up and down, to detect flaps and outdated lists.
    last_transition: Option<Instant>,
    /// See [`ConnectionGoal::lease`].
    lease: Duration,
    /// When [`Connection::shown`] last changed.
    since: SystemTime,
    /// Why the connection is not shown as up.
    reason: Option<Reason>,
    attempts: VecDeque<Attempt>,
}

/// Whether the connector may close a connection. One that someone else opened, such as a remote shell, must stay.
#[derive(Debug, PartialEq, Eq)]
enum Ownership {
    /// A topology has reported the node.
    Managed,
    /// No topology has reported the node.
    Unmanaged,
    /// The connector has refused to end the connection, for this reason.
    Retained(Reason),
}

impl Connection {
    /// Creates a connection that is down, and that no topology wants yet.
    pub(super) fn new(now: Now) -> Self {
        Self {
            state: State::Down { due: now.instant, downtime: Downtime::default() },
            wanted: Wanted::No,
            ownership: Ownership::Unmanaged,
            in_flight: None,
            is_damped: false,
            verdict: None,
            check_at: None,
            failures: 0,
            target: Target::default(),
            last_transition: None,
            lease: Duration::ZERO,
            since: now.wall,
            reason: None,
            attempts: VecDeque::new(),
        }
    }

    /// Picks up the state that the daemon saved before it restarted. `since` is when that state began.
    pub(super) fn restore(&mut self, saved: SavedConnection, since: SystemTime, context: &Context<'_>) {
        let now = context.now;
        self.wanted = Wanted::Yes;
        self.ownership = Ownership::Managed;

        match saved {
            SavedConnection::Untried => self.since = since,
            SavedConnection::Lost(reason) => self.restore_down(reason, since, now),
            SavedConnection::Failed(reason) => {
                self.restore_down(reason, since, now);
                // Its next attempt is a retry, which must not delay the members that were connected.
                self.failures = 1;
            }
            // The connection has probably outlived the daemon, so it counts as up until the connector says otherwise.
            SavedConnection::Open { was_up, is_maybe_dead } if context.spec.connections_persist => {
                // Which incarnation had the connection isn't saved.
                let maybe_dead = is_maybe_dead.then(|| context.maybe_dead(None));
                let until = later(now.instant, UNKNOWN_MAX);
                self.state = State::Unknown { until, is_restored: was_up, maybe_dead };
                self.since = since;
            }
            SavedConnection::Open { .. } => {
                self.reason = Some(
                    ReasonCode::ConnectionLost.because("the connection ended when the daemon restarted"),
                );
            }
        }
    }

    fn restore_down(&mut self, reason: Reason, since: SystemTime, now: Now) {
        // We know that it's down. If it were merely unknown, an isolated daemon would think that it has contact again.
        let downtime = Downtime { since: Some(now), ..Downtime::default() };
        self.state = State::Down { due: now.instant, downtime };
        self.since = since;
        self.reason = Some(reason);
    }

    pub(super) fn handle_goal(&mut self, goal: ConnectionGoal, context: &Context<'_>) {
        let now = context.now;
        let ConnectionGoal { wanted, is_dropped, addresses, lease, recovery, verdict } = goal;
        self.wanted = wanted;
        self.lease = lease.unwrap_or_default();

        if wanted != Wanted::No {
            self.ownership = Ownership::Managed;
        }
        if is_dropped && self.ownership != Ownership::Unmanaged {
            self.check_at.get_or_insert(now.instant);
        } else {
            // The node is listed again, so a check in flight must not close its connection.
            self.check_at = None;
            self.in_flight.take_if(|(_, kind)| *kind == OperationKind::DisconnectIfDead);
        }
        self.target.set_addresses(addresses);

        let was_unreachable = self.is_unreachable();
        self.verdict = verdict;
        // A node can restart so quickly that the failure detector never misses it.
        let has_outlived_node = context.ends_with_node() && recovery == Recovery::Started;
        if context.spec.lifetime == ConnectionLifetime::Member {
            self.update_maybe_dead(context);
        } else if has_outlived_node || (self.is_unreachable() && !was_unreachable) {
            self.handle_outage(context);
        }

        // The goal may no longer require a heartbeat. `start` checks again when the attempt is due.
        self.resume(|_| true);

        if recovery != Recovery::None {
            match self.state {
                // The failures date from when the node was down, so their backoff no longer applies.
                State::Down { downtime, .. } => {
                    self.state = State::Down { due: now.instant, downtime };
                    self.failures = 0;
                }
                // The attempt may be stuck on retransmitting a packet that was lost while the node was down.
                State::Connecting { .. } => self.abort(now),
                // The old connection is all that stands in the way of a new one.
                State::Disconnecting { maybe_dead, .. } if self.is_presumed_dead() => {
                    self.state = State::Disconnecting { due: now.instant, maybe_dead };
                }
                _ => {}
            }
            if let Some(downtime) = self.state.downtime_mut() {
                downtime.lost_at = None;
            }
        }
        if recovery >= Recovery::Ready {
            self.set_stable(now);
        }
    }

    /// Tracks whether a connection that stays open during an outage can be trusted.
    fn update_maybe_dead(&mut self, context: &Context<'_>) {
        match self.verdict {
            Some(ConnectionVerdict::Unreachable(incarnation)) if self.state.exists() => {
                self.state.set_maybe_dead(Some(context.maybe_dead(Some(incarnation))));
            }
            Some(ConnectionVerdict::Answers(incarnation)) => {
                let mark = self.state.maybe_dead().and_then(|mark| mark.after_answer(incarnation));
                self.state.set_maybe_dead(mark);
            }
            _ => {}
        }
    }

    /// Marks the connection for closing, because its machine has just become unreachable. A connection that is made
    /// later stays, since it shows that the connector gets through where the failure detector doesn't.
    ///
    /// While the detector stays blocked, we can't tell if that machine dies later, so the new connection stays open.
    /// A connector also has to cope with a repeated connect, since it's asked again even if it had no way to disconnect.
    fn handle_outage(&mut self, context: &Context<'_>) {
        if self.ownership != Ownership::Managed {
            return;
        }

        // An attempt in flight counts too: it may have reached the machine just before it died.
        self.state.set_maybe_dead(Some(context.maybe_dead(None)));
        if self.state.exists() {
            // Any other operation is probably stuck on the dead machine, and would hold up the disconnect.
            self.in_flight.take_if(|(_, kind)| *kind != OperationKind::Disconnect);
        }
    }

    pub(super) fn handle_new_attributes(&mut self) {
        self.target.handle_new_attributes();
    }

    /// Starts the operation that is due, and returns its kind. `has_heartbeat` tells whether a heartbeat has arrived
    /// since a given time. An attempt that lacks one waits for [`Connection::resume`].
    pub(super) fn start(
        &mut self,
        id: OperationId,
        has_heartbeat: impl Fn(Instant) -> bool,
    ) -> Option<OperationKind> {
        let kind = match self.state {
            State::Down { due, downtime } if !self.is_allowed(due, downtime, has_heartbeat) => {
                self.state = State::AwaitingHeartbeat { due, downtime };
                return None;
            }
            State::Down { downtime, .. } => {
                self.state = State::Connecting { downtime, maybe_dead: None };
                self.target.handle_attempt();
                OperationKind::Connect
            }
            State::Up { .. } => OperationKind::DisconnectIfDead,
            // Of the other states, only `Disconnecting` is ever due.
            _ => OperationKind::Disconnect,
        };

        self.in_flight = Some((id, kind));
        Some(kind)
    }

    /// Reschedules an attempt that was waiting for a heartbeat, if one has arrived.
    pub(super) fn resume(&mut self, has_heartbeat: impl Fn(Instant) -> bool) {
        if let State::AwaitingHeartbeat { due, downtime } = self.state
            && self.is_allowed(due, downtime, has_heartbeat)
        {
            self.state = State::Down { due, downtime };
        }
    }

    /// Handles the outcome of the operation in flight.
    pub(super) fn handle_outcome(&mut self, outcome: Outcome, context: &mut Context<'_>) {
        let kind = self.in_flight.take().map(|(_, kind)| kind);
        match (kind, self.state, outcome) {
            (Some(OperationKind::DisconnectIfDead), ..) => {
                self.check_at = Some(later(context.now.instant, CHECK_INTERVAL));
            }
            (_, State::Connecting { .. }, Outcome::Done) => self.handle_up(context),
            // The connector itself is out of order, so the failure says nothing about the node.
            (_, State::Connecting { .. }, _) if !context.is_available => self.abort(context.now),
            (_, State::Connecting { downtime, .. }, Outcome::Failed(reason) | Outcome::Retained(reason)) => {
                let reason = reason.with_code(ReasonCode::ConnectFailed);
                let due = self.fail(&reason, context);
                // Retries go on forever, so only the first failure and a new reason deserve an event.
                let has_failed = self.failures == 1 || self.reason.as_ref() != Some(&reason);
                self.set_down(&reason, due, downtime, context.now);
                context.change =
                    Some(ConnectionChange { reason: Some(reason), has_failed, has_handshake: false });
            }
            (Some(OperationKind::Disconnect), State::Disconnecting { maybe_dead, .. }, outcome) => {
                match outcome {
                    Outcome::Done if self.is_presumed_dead() && !context.ends_with_node() => {
                        self.handle_down(
                            &"it was disconnected because its machine was unreachable".into(),
                            context,
                        );
                    }
                    Outcome::Done => self.handle_down(&"it was disconnected".into(), context),
                    // The machine is back. A command that fails because there's nothing left to close must not keep it
                    // out.
                    Outcome::Failed(reason)
                        if self.is_presumed_dead() && !self.is_unreachable() && self.is_dialed() =>
                    {
                        self.handle_down(&reason, context);
                    }
                    Outcome::Failed(reason) => {
                        self.state = State::Disconnecting { due: self.fail(&reason, context), maybe_dead };
                    }
                    Outcome::Retained(reason) => {
                        self.state = State::Up { maybe_dead };
                        // Otherwise, a node that has moved would be disconnected over and over.
                        self.target.forget_attempt();
                        self.failures = 0;
                        if self.is_presumed_dead() {
                            // Otherwise, `reconcile` would try to end the connection again and again.
                            self.state = State::Up { maybe_dead: None };
                            context.change = Some(ConnectionChange::default());
                        }
                        if self.wanted == Wanted::No {
                            self.ownership = Ownership::Retained(reason);
                        }
                    }
                }
            }
            // The connector has already reported the new state.
            _ => {}
        }
    }

    /// Handles a report that the connection exists.
    pub(super) fn handle_up(&mut self, context: &mut Context<'_>) {
        match self.state {
            // We've decided to close this connection, and hearing that it exists changes nothing.
            State::Disconnecting { .. } => return,
            State::Connecting { .. } => self.record(None, context.now),
            _ => {}
        }

        // After a flap, the member goes on showing `down` until `set_stable`.
        if !self.state.exists() {
            self.last_transition = Some(context.now.instant);
            if !self.is_damped {
                self.since = context.now.wall;
            }
        }

        if !self.is_damped {
            self.reason = None;
        }

        let has_handshake = context.spec.connections_persist && !self.state.exists();
        self.state = State::Up { maybe_dead: self.state.maybe_dead() };
        context.change = Some(ConnectionChange { has_handshake, ..ConnectionChange::default() });
    }

    /// Handles a report that the connection has ended. An attempt in flight ignores it and waits for its own outcome.
    pub(super) fn handle_down(&mut self, reason: &Reason, context: &mut Context<'_>) {
        if !self.state.exists() {
            return;
        }

        let reason = &reason.clone().with_code(ReasonCode::ConnectionLost);
        let now = context.now;
        // If we caused this ourselves, the node isn't to blame and needs no backoff.
        let is_local =
            !context.is_running || self.is_restored() || matches!(self.state, State::Disconnecting { .. });
        let has_flapped = !is_local && self.stable_at().is_some_and(|stable| now.instant < stable);

        self.failures = if has_flapped { self.failures.saturating_add(1) } else { 0 };
        let due = if is_local { now.instant } else { self.retry_at(context) };

        let downtime = Downtime {
            since: Some(now),
            lost_at: (!is_local).then_some(now.instant),
            redials_without_heartbeat: self.is_presumed_dead(),
        };
        self.set_down(reason, due, downtime, now);
        self.is_damped = has_flapped && !context.spec.connections_persist;
        context.change =
            Some(ConnectionChange { reason: Some(reason.clone()), ..ConnectionChange::default() });
    }

    /// Handles the connector stopping.
    pub(super) fn handle_stop(&mut self, reason: &Reason, context: &mut Context<'_>) {
        self.abort(context.now);
        self.invalidate(reason, context);
        // Whether the node can be reached is unknown until the next attempt.
        if let Some(downtime) = self.state.downtime_mut() {
            downtime.since = None;
        }
    }

    /// Stops trusting what the connector has reported so far.
    pub(super) fn invalidate(&mut self, reason: &Reason, context: &mut Context<'_>) {
        if !context.spec.connections_persist {
            self.handle_down(reason, context);
        } else if let State::Up { maybe_dead } | State::Disconnecting { maybe_dead, .. } = self.state {
            // The connection doesn't depend on the connector, which gets some time to confirm it.
            let until = later(context.now.instant, UNKNOWN_MAX);
            self.state = State::Unknown { until, is_restored: false, maybe_dead };
            let reason = Some(reason.clone().with_code(ReasonCode::ConnectionLost));
            context.change = Some(ConnectionChange { reason, ..ConnectionChange::default() });
        }
    }

    /// Makes the transitions that follow from the goal and the clock. It runs after every input.
    pub(super) fn reconcile(&mut self, context: &mut Context<'_>) {
        let now = context.now;
        let has_moved = self.is_dialed() && self.target.has_moved(context.spec.uses_addresses);
        let is_unwanted = self.wanted == Wanted::No && self.ownership == Ownership::Managed;
        let must_end = has_moved || is_unwanted || self.is_presumed_dead();
        let is_ending = matches!(self.in_flight, Some((_, OperationKind::Disconnect)));

        match self.state {
            State::Connecting { .. } if must_end => self.abort(now),
            State::Connecting { .. } if context.ends_with_node() && self.is_unreachable() => self.abort(now),
            // The new address may well work, so don't sit out the old one's backoff.
            State::Down { due, downtime } if has_moved => {
                self.state = State::Down { due: due.min(now.instant), downtime };
            }
            State::Up { maybe_dead } if must_end => {
                self.state = State::Disconnecting { due: now.instant, maybe_dead };
                // A node that leaves is removed in the same step, and its connection must close even while the local
                // node drains. The mark makes that urgent.
                if context.ends_with_node() && is_unwanted {
                    self.state.set_maybe_dead(Some(context.maybe_dead(None)));
                }
                self.failures = 0;
            }
            // We've changed our mind before the connector was asked to close it.
            State::Disconnecting { maybe_dead, .. } if !must_end && !is_ending => {
                self.state = State::Up { maybe_dead };
                self.failures = 0;
            }
            // An `Unknown` connection is only closed once the connector has confirmed that it exists.
            _ => {}
        }

        // Flap damping has run out, or the connection has outlasted any dead machine's.
        if let State::Up { maybe_dead } = self.state
            && self.timeout().is_some_and(|at| at <= now.instant)
        {
            self.set_stable(now);
            self.state = State::Up { maybe_dead: maybe_dead.filter(|mark| mark.until > now.instant) };
            context.change = Some(ConnectionChange::default());
        }
    }

    /// Handles [`IndexKeys::timeout`]. [`Connection::reconcile`] handles those of a connection that is `Up`.
    pub(super) fn handle_timeout(&mut self, context: &mut Context<'_>) {
        if matches!(self.state, State::Unknown { .. }) {
            self.handle_down(&"its connector restarted and does not list it".into(), context);
        }
    }

    pub(super) fn index_keys(&self) -> IndexKeys {
        let due = match (self.state, self.is_dialed(), self.in_flight) {
            (State::Down { due, .. }, true, None) | (State::Disconnecting { due, .. }, _, None) => Some(due),
            (State::Up { .. }, _, None) => self.check_at,
            _ => None,
        };

        // All that can be due for an open connection is a check of its machine.
        let is_urgent =
            matches!(self.state, State::Up { .. }) || (self.failures == 0 && self.is_presumed_dead());
        IndexKeys {
            urgent: if is_urgent { due } else { None },
            // First attempts and retries go in separate queues, so that dead nodes can't hold up new ones.
            first: if self.failures == 0 && !is_urgent { due } else { None },
            retry: if self.failures > 0 && !is_urgent { due } else { None },
            timeout: self.timeout(),
            in_flight: self.in_flight.map(|(id, _)| id),
            is_unmanaged: self.state.exists() && self.ownership != Ownership::Managed,
            awaits_heartbeat: matches!(self.state, State::AwaitingHeartbeat { .. }),
        }
    }

    /// Whether the connector can drop this entry: the connection does not exist, and no topology wants it.
    pub(super) fn is_obsolete(&self) -> bool {
        !self.state.exists() && self.wanted == Wanted::No && self.in_flight.is_none()
    }

    /// Whether a full list of connections changes this one. A list requested before the last transition is out of date.
    pub(super) fn is_changed_by_list(&self, is_listed: bool, requested_at: Option<Instant>) -> bool {
        let is_outdated = requested_at.is_some() && self.last_transition >= requested_at;
        match self.state {
            // This is the confirmation that it has been waiting for, either way.
            State::Unknown { .. } => true,
            _ => !is_outdated && is_listed != self.state.exists(),
        }
    }

    /// Whether the connection was up before the daemon restarted, and the connector has not reported it
    /// since.
    pub(crate) fn is_restored(&self) -> bool {
        matches!(self.state, State::Unknown { is_restored: true, .. })
    }

    pub(crate) fn addresses(&self) -> &[String] {
        self.target.addresses()
    }

    pub(super) fn is_connect_in_flight(&self) -> bool {
        matches!(self.in_flight, Some((_, OperationKind::Connect)))
    }

    pub(crate) fn reachability(&self) -> Reachability {
        match self.state.downtime() {
            None => Reachability::Up,
            Some(Downtime { since: Some(since), .. }) => Reachability::Down { since },
            Some(Downtime { since: None, .. }) => Reachability::Unknown,
        }
    }

    /// Returns the state that the member shows, and since when. Only the first attempt shows as `connecting`, and a
    /// restored connection shows as `up`, so that retries and restarts cause no events.
    pub(crate) fn shown(&self) -> (ConnectionState, SystemTime) {
        (self.shown_state(), self.since)
    }

    /// Returns why the connection doesn't count as up.
    pub(crate) fn reason(&self) -> Option<&Reason> {
        match (&self.reason, self.state.maybe_dead()) {
            (None, Some(_)) if self.state.exists() => Some(MaybeDead::reason()),
            (reason, _) => reason.as_ref(),
        }
    }

    /// Returns the connection as `explain` shows it. `is_silent` is whether the node's heartbeats have
    /// stopped.
    pub(crate) fn details(&self, connector: &Arc<str>, is_silent: bool, now: Now) -> ConnectionDetails {
        let is_unknown = matches!(self.state, State::Unknown { .. });
        let (next_attempt, awaits_heartbeat) = match (self.state, self.wanted) {
            (State::Down { due, .. }, _) if self.is_dialed() => (Some(now.wall_at(due)), false),
            (State::Down { .. }, Wanted::Keep | Wanted::Restore) => (None, is_silent),
            (state, _) => (None, matches!(state, State::AwaitingHeartbeat { .. })),
        };
        ConnectionDetails {
            connector: Arc::clone(connector),
            state: if is_unknown { ConnectionState::Unknown } else { self.shown_state() },
            since: self.since,
            failures: self.failures,
            attempts: self.attempts.iter().cloned().collect(),
            next_attempt,
            awaits_heartbeat,
            retained_reason: match &self.ownership {
                Ownership::Retained(reason) => Some(reason.clone()),
                Ownership::Managed | Ownership::Unmanaged => None,
            },
        }
    }

    fn shown_state(&self) -> ConnectionState {
        if matches!(self.state, State::Unknown { is_restored: false, .. }) {
            ConnectionState::Unknown
        } else if self.state.exists() && !self.is_damped {
            ConnectionState::Up
        } else if !self.state.exists() && self.reason.is_none() && self.is_dialed() {
            ConnectionState::Connecting
        } else {
            ConnectionState::Down
        }
    }

    fn is_unreachable(&self) -> bool {
        matches!(self.verdict, Some(ConnectionVerdict::Unreachable(_)))
    }

    /// Whether the connection has to close because it dates from before an outage.
    fn is_presumed_dead(&self) -> bool {
        self.state.exists() && self.state.maybe_dead().is_some_and(|mark| mark.must_close)
    }

    fn is_dialed(&self) -> bool {
        let redials = self.state.downtime().is_some_and(|downtime| downtime.redials_without_heartbeat);
        self.wanted >= Wanted::AfterHeartbeat || (self.wanted == Wanted::Restore && redials)
    }

    /// Whether a due attempt may start. A registry goes on reporting a crashed node until its lease runs out, so only a
    /// later report counts as a heartbeat.
    fn is_allowed(&self, due: Instant, downtime: Downtime, has_heartbeat: impl Fn(Instant) -> bool) -> bool {
        let lease_end = downtime.lost_at.map_or(due, |lost_at| later(lost_at, self.lease));
        self.wanted == Wanted::Yes || downtime.redials_without_heartbeat || has_heartbeat(due.max(lease_end))
    }

    fn stable_at(&self) -> Option<Instant> {
        self.last_transition.map(|at| later(at, STABLE_AFTER))
    }

    fn timeout(&self) -> Option<Instant> {
        match self.state {
            State::Unknown { until, .. } => Some(until),
            State::Up { .. } if self.is_damped => self.stable_at(),
            State::Up { maybe_dead } => maybe_dead.map(|mark| mark.until),
            _ => None,
        }
    }

    fn retry_at(&self, context: &mut Context<'_>) -> Instant {
        later(context.now.instant, context.spec.retry.wait(self.failures, context.random.f64()))
    }

    /// Abandons the operation in flight without counting a failure. The connector then cancels it.
    fn abort(&mut self, now: Now) {
        self.in_flight = None;
        if let State::Connecting { downtime, .. } = self.state {
            self.state = State::Down { due: now.instant, downtime };
        }
    }

    /// Counts a failed operation, and returns when to retry it.
    fn fail(&mut self, reason: &Reason, context: &mut Context<'_>) -> Instant {
        self.record(Some(reason.clone()), context.now);
        self.failures = self.failures.saturating_add(1);
        self.retry_at(context)
    }

    fn record(&mut self, failure: Option<Reason>, now: Now) {
        if self.attempts.len() >= ATTEMPTS_KEPT_MAX {
            self.attempts.pop_front();
        }
        self.attempts.push_back(Attempt { at: now.wall, failure });
    }

    fn set_down(&mut self, reason: &Reason, due: Instant, mut downtime: Downtime, now: Now) {
        if self.shown_state() != ConnectionState::Down {
            self.since = now.wall;
        }
        // A failed attempt is no transition: the connection was down already.
        if self.state.exists() {
            self.last_transition = Some(now.instant);
        }
        downtime.since.get_or_insert(now);
        self.state = State::Down { due, downtime };
        self.reason = Some(reason.clone());
    }

    /// Resets the backoff and ends flap damping.
    fn set_stable(&mut self, now: Now) {
        self.failures = 0;
        let was_damped = mem::take(&mut self.is_damped);
        if was_damped && matches!(self.state, State::Up { .. }) {
            self.since = now.wall;
            self.reason = None;
        }
    }
}
