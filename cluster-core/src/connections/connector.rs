//! Tracks one connector's connections, and schedules the operations that open and close them.
//!
//! An *operation* is a request to the connector: connect a node, disconnect one, or list all connections. Only so many
//! may start at once, so the rest wait in queues. A connector begins a new *generation* whenever it starts over, which
//! voids what it has reported so far.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::{Duration, Instant, SystemTime},
};

use cluster_types::{Health, Node, NodeName, Now, Reason, internal::later};
use tracing::debug;

use super::{
    connection::{Connection, ConnectionChange, Context, IndexKeys, OperationKind, SavedConnection},
    goal::{ConnectionGoal, Wanted},
    interface::{
        ConnectorInput, ConnectorSpec, Dials, Effect, OUTCOME_GRACE, OperationId, Outcome, UNMANAGED_MAX,
    },
};
use crate::membership::timer_queue::Queue;

/// How long an operation counts toward [`ConnectorSpec::dials_max`], so that attempts to reach dead nodes don't hold up
/// live ones. This is the connection attempt delay from Happy Eyeballs
/// ([RFC 8305, section 5](https://www.rfc-editor.org/rfc/rfc8305#section-5)).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Shortest interval between requests for the list of connections, whatever a plugin declares.
const LIST_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How many requests for that list must fail in a row to count as a problem. A busy Erlang node can miss one.
const LIST_FAILURES_MIN: u32 = 2;

#[derive(Debug)]
pub(crate) struct Connector {
    pub(crate) spec: ConnectorSpec,
    /// Why the connector can't work at the moment.
    pub(crate) unavailable: Option<Reason>,
    /// A problem that doesn't stop the connector from working.
    pub(crate) problem: Option<(Health, Reason)>,
    /// Whether the local node is leaving, so that no connections are made.
    pub(crate) is_draining: bool,
    pub(crate) dials: Dials,
    pub(crate) is_running: bool,
    /// The latest generation that the connector has reported, or 0 if there is none yet.
    pub(crate) generation: u64,
    random: fastrand::Rng,
    connections: BTreeMap<NodeName, Connection>,
    index: Index,
    /// Operations in flight, with their node and start time. The oldest comes first, and has the next deadline.
    in_flight: BTreeMap<OperationId, (NodeName, Instant)>,
    last_operation: u64,
    lists: ListRequests,
    effects: Vec<Effect>,
    /// The latest change to each connection since the membership last asked.
    changes: BTreeMap<NodeName, ConnectionChange>,
}

/// Connections by their [`IndexKeys`], so that no input has to visit all connections.
#[derive(Debug, Default)]
struct Index {
    urgent: Queue,
    first: Queue,
    retries: Queue,
    timeouts: Queue,
    unmanaged: BTreeSet<NodeName>,
    awaiting_heartbeat: BTreeSet<NodeName>,
}

/// Periodic requests for the list of connections, which make up for lost events.
#[derive(Debug, Default)]
struct ListRequests {
    in_flight: Option<(OperationId, Instant)>,
    due: Option<Instant>,
    failures: u32,
    /// Why the last request has failed, once [`LIST_FAILURES_MIN`] have.
    error: Option<Reason>,
}

impl Connector {
    pub(crate) fn new(spec: ConnectorSpec, seed: u64) -> Self {
        Self {
            spec,
            unavailable: None,
            problem: None,
            is_draining: false,
            dials: Dials::default(),
            is_running: false,
            generation: 0,
            random: fastrand::Rng::with_seed(seed),
            connections: BTreeMap::new(),
            index: Index::default(),
            in_flight: BTreeMap::new(),
            last_operation: 0,
            lists: ListRequests::default(),
            effects: Vec::new(),
            changes: BTreeMap::new(),
        }
    }

    pub(crate) fn connections(&self) -> &BTreeMap<NodeName, Connection> {
        &self.connections
    }

    /// Returns the nodes with a connection that no topology reports.
    pub(crate) fn unmanaged(&self) -> &BTreeSet<NodeName> {
        &self.index.unmanaged
    }

    /// Whether further connections that no topology reports are ignored.
    pub(crate) fn has_too_many_unmanaged(&self) -> bool {
        self.index.unmanaged.len() >= UNMANAGED_MAX
    }

    /// Returns why the connector keeps failing to list its connections, so that lost ones may go unnoticed.
    pub(crate) fn list_error(&self) -> Option<&Reason> {
        self.lists.error.as_ref()
    }

    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        mem::take(&mut self.effects)
    }

    pub(crate) fn take_changes(&mut self) -> BTreeMap<NodeName, ConnectionChange> {
        mem::take(&mut self.changes)
    }

    /// Restores a connection after the daemon has restarted. If several topologies share it, the first one wins.
    pub(crate) fn restore(&mut self, node: &NodeName, saved: SavedConnection, since: SystemTime, now: Now) {
        if !self.connections.contains_key(node) {
            self.connections.insert(node.clone(), Connection::new(now));
            self.update(node, now, |connection, context| connection.restore(saved, since, context));
        }
    }

    /// Sets whether the topologies want a connection to a node, and at which addresses.
    pub(crate) fn handle_goal(&mut self, node: &NodeName, goal: ConnectionGoal, now: Now) {
        if goal.wanted != Wanted::No {
            self.connections.entry(node.clone()).or_insert_with(|| Connection::new(now));
        }
        self.update(node, now, |connection, context| connection.handle_goal(goal, context));
    }

    /// Reconnects a node, because an attribute that the connector [uses](ConnectorSpec::uses_attributes) has changed.
    pub(crate) fn reconnect(&mut self, node: &NodeName, now: Now) {
        self.update(node, now, |connection, _| connection.handle_new_attributes());
    }

    /// Forgets a connection without ending it, and cancels its operation.
    pub(crate) fn remove(&mut self, node: &NodeName) {
        if let Some(connection) = self.connections.remove(node) {
            self.reindex(node, connection.index_keys(), IndexKeys::default());
        }
    }

    /// Handles an event from the connector. Connections to the `local` node are ignored.
    pub(crate) fn handle_input(&mut self, input: ConnectorInput, local: Option<&NodeName>, now: Now) {
        match input {
            ConnectorInput::Started => self.handle_start(now),
            ConnectorInput::Stopped { reason } => self.handle_stop(reason, now),
            // Anything else is a straggler from an instance that has stopped.
            _ if !self.is_running => {}
            ConnectorInput::Completed { operation, outcome } => self.handle_outcome(operation, outcome, now),
            ConnectorInput::Changed { generation, node, state } => {
                let is_current = self.handle_generation(generation, now);
                if is_current && Some(&node) != local {
                    match state {
                        Ok(()) => self.handle_up(&node, now),
                        Err(reason) => self.handle_down(&node, &reason, now),
                    }
                }
            }
            ConnectorInput::Listed { generation, operation, mut nodes } => {
                let is_current = self.handle_generation(generation, now);
                if is_current {
                    nodes.retain(|node| Some(node) != local);
                    self.handle_list(operation, nodes, now);
                } else if let Some(operation) = operation {
                    // The list is useless, but its request still has to end so that it gets retried.
                    let reason = "the list belongs to an earlier generation of connections".into();
                    self.handle_outcome(operation, Outcome::Failed(reason), now);
                }
            }
            ConnectorInput::Availability(state) => self.unavailable = state.err(),
            ConnectorInput::Health(problem) => self.problem = problem,
        }
    }

    /// Starts the operations that are due, up to the limit. `has_heartbeat` tells whether a node has sent a heartbeat
    /// since a given time. An attempt that lacks one waits for [`Connector::resume`].
    pub(crate) fn start_due(&mut self, now: Now, has_heartbeat: impl Fn(&NodeName, Instant) -> bool) {
        while self.next_start().is_some_and(|due| due <= now.instant)
            && let Some(node) = self.next_node(now.instant).cloned()
        {
            let connector = self.spec.id;
            let deadline = self.spec.deadline;
            let operation = OperationId(self.last_operation.saturating_add(1));
            let effect = self.update(&node, now, |connection, _| {
                Some(match connection.start(operation, |due| has_heartbeat(&node, due))? {
                    OperationKind::Connect => {
                        let addresses = connection.addresses().iter();
                        let node = addresses.fold(Node::new(node.clone()), |node, at| node.address(at));
                        Effect::Connect { connector, operation, node, deadline }
                    }
                    kind => {
                        let only_if_dead = kind == OperationKind::DisconnectIfDead;
                        Effect::Disconnect {
                            connector,
                            operation,
                            node: node.clone(),
                            only_if_dead,
                            deadline,
                        }
                    }
                })
            });

            // Without an effect, the attempt is waiting for a heartbeat and hasn't used up the id.
            if let Some(effect) = effect.flatten() {
                self.last_operation = operation.0;
                self.in_flight.insert(operation, (node, now.instant));
                self.effects.push(effect);
            }
        }
    }

    /// Reschedules the attempts whose heartbeats have arrived.
    pub(crate) fn resume(&mut self, now: Now, has_heartbeat: impl Fn(&NodeName, Instant) -> bool) {
        for node in self.index.awaiting_heartbeat.clone() {
            self.update(&node, now, |connection, _| connection.resume(|due| has_heartbeat(&node, due)));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = self.next_deadline().map(|(deadline, _)| deadline);
        [self.next_start(), self.index.timeouts.next_due(), deadline, self.lists.due]
            .into_iter()
            .flatten()
            .min()
    }

    pub(crate) fn handle_timeout(&mut self, now: Now) {
        while let Some((_, operation)) = self.next_deadline().filter(|(deadline, _)| *deadline <= now.instant)
        {
            self.effects.push(Effect::Cancel { connector: self.spec.id, operation });
            let reason = format!("the connector did not answer within {:?}", self.spec.deadline);
            self.handle_outcome(operation, Outcome::Failed(reason.into()), now);
        }

        while let Some(node) = self.index.timeouts.oldest(now.instant).cloned() {
            self.update(&node, now, Connection::handle_timeout);
        }

        if self.lists.due.is_some_and(|due| due <= now.instant) {
            self.request_list(now);
        }
    }

    /// Returns the node whose operation should start next.
    fn next_node(&self, now: Instant) -> Option<&NodeName> {
        let Index { urgent, first, retries, .. } = &self.index;

        // Of the first attempts, the newest goes first, so that a new node doesn't wait behind a backlog of dead ones.
        urgent.oldest(now).or_else(|| first.newest(now)).or_else(|| retries.oldest(now))
    }

    /// Returns when the next operation can start.
    fn next_start(&self) -> Option<Instant> {
        if !self.is_running || self.unavailable.is_some() {
            return None;
        }

        let Index { urgent, first, retries, .. } = &self.index;
        let due = if self.is_draining {
            // A node that is handing over its work must not get stuck on a dead machine.
            urgent.next_due()?
        } else {
            [urgent, first, retries].into_iter().filter_map(Queue::next_due).min()?
        };

        // If all slots are taken, one frees up when the oldest of the last `dials_max` operations has aged enough.
        let last_slot = self.in_flight.values().rev().nth(self.spec.dials_max.saturating_sub(1));
        Some(last_slot.map_or(due, |(_, started)| due.max(*started + ATTEMPT_DELAY)))
    }

    /// Returns the operation whose grace period ends first, with that time.
    fn next_deadline(&self) -> Option<(Instant, OperationId)> {
        let oldest = self.in_flight.first_key_value().map(|(id, (_, started))| (*id, *started));
        let (id, started) = oldest.into_iter().chain(self.lists.in_flight).min()?;
        Some((later(started, self.spec.deadline.saturating_add(OUTCOME_GRACE)), id))
    }

    fn handle_start(&mut self, now: Now) {
        if self.is_running {
            self.handle_stop("the connector restarted".into(), now);
        }
        self.is_running = true;
        self.unavailable = None;
        self.generation = 0;
        self.request_list(now);
    }

    fn handle_stop(&mut self, reason: Reason, now: Now) {
        self.is_running = false;
        self.problem = None;
        self.lists = ListRequests::default();
        // The operations died with the connector, so there is nothing to cancel.
        self.in_flight.clear();
        self.update_all(now, |connection, context| connection.handle_stop(&reason, context));
        self.unavailable = Some(reason);
    }

    /// Returns whether a report from this generation is current. A new generation invalidates the earlier reports.
    fn handle_generation(&mut self, generation: u64, now: Now) -> bool {
        // Generation 0 means that this instance hasn't reported anything yet.
        if generation > self.generation && self.generation != 0 {
            debug!(connector = %self.spec.name, generation, "connector began a new generation");
            let reason = "its connector began a new generation of connections".into();
            self.update_all(now, |connection, context| connection.invalidate(&reason, context));
        }
        self.generation = self.generation.max(generation);
        generation == self.generation
    }

    fn handle_outcome(&mut self, operation: OperationId, outcome: Outcome, now: Now) {
        // A list request only ends up here if it has brought no list.
        if self.lists.in_flight.take_if(|(id, _)| *id == operation).is_some() {
            return self.handle_missing_list(outcome, now);
        }

        // An operation that we've cancelled may still report its outcome.
        let Some((node, _)) = self.in_flight.remove(&operation) else { return };
        if self.connections.get(&node).is_some_and(Connection::is_connect_in_flight) {
            self.dials.count(&outcome);
        }
        self.update(&node, now, |connection, context| connection.handle_outcome(outcome, context));
    }

    fn handle_up(&mut self, node: &NodeName, now: Now) {
        // The node may be one that no topology reports, so a faulty plugin could add entries without end.
        if !self.has_too_many_unmanaged() {
            self.connections.entry(node.clone()).or_insert_with(|| Connection::new(now));
        }
        self.update(node, now, Connection::handle_up);
    }

    fn handle_down(&mut self, node: &NodeName, reason: &Reason, now: Now) {
        self.update(node, now, |connection, context| connection.handle_down(reason, context));
    }

    /// Requests the list of connections, unless a request is in flight.
    fn request_list(&mut self, now: Now) {
        self.lists.due = self.spec.list_interval.map(|wait| later(now.instant, wait.max(LIST_INTERVAL_MIN)));

        if self.lists.due.is_some() && self.lists.in_flight.is_none() {
            self.last_operation = self.last_operation.saturating_add(1);
            let operation = OperationId(self.last_operation);
            let deadline = self.spec.deadline;
            self.lists.in_flight = Some((operation, now.instant));
            self.effects.push(Effect::List { connector: self.spec.id, operation, deadline });
        }
    }

    /// Handles a full list of connections, which either answers a request or comes unasked.
    fn handle_list(&mut self, request: Option<OperationId>, mut nodes: BTreeSet<NodeName>, now: Now) {
        let requested_at = self.lists.in_flight.take_if(|(id, _)| Some(*id) == request).map(|(_, at)| at);
        match (request, requested_at) {
            // The request has timed out, so we can't tell how old the list is.
            (Some(_), None) => return,
            (Some(_), Some(_)) => self.lists.failures = 0,
            (None, _) => {}
        }
        self.lists.error = None;

        // Reduce the list to what differs from our own view.
        let mut lost = Vec::new();
        for (node, connection) in &self.connections {
            let is_listed = nodes.contains(node);
            if !connection.is_changed_by_list(is_listed, requested_at) {
                nodes.remove(node);
            } else if !is_listed {
                lost.push(node.clone());
            }
        }

        for node in &nodes {
            self.handle_up(node, now);
        }
        for node in &lost {
            self.handle_down(node, &"the connector does not list it any more".into(), now);
        }
    }

    /// Handles a request that ended without a list. If it ended successfully, the connector doesn't support listing.
    fn handle_missing_list(&mut self, outcome: Outcome, now: Now) {
        self.lists.error = None;
        match outcome {
            Outcome::Done => {
                self.spec.list_interval = None;
                self.lists.due = None;
                let reason =
                    "its connector cannot detect whether the connection survived the restart of the daemon";
                self.update_all(now, |connection, context| {
                    if connection.is_restored() {
                        connection.handle_down(&reason.into(), context);
                    }
                });
            }
            Outcome::Failed(reason) | Outcome::Retained(reason) => {
                self.lists.failures = self.lists.failures.saturating_add(1);
                let retry = later(now.instant, self.spec.retry.wait(self.lists.failures, self.random.f64()));
                self.lists.due = self.lists.due.map(|due| due.min(retry));

                // An unavailable connector has given the cause already, and this error would outlast it.
                if self.lists.failures >= LIST_FAILURES_MIN && self.unavailable.is_none() {
                    self.lists.error = Some(reason);
                }
            }
        }
    }

    fn update_all(&mut self, now: Now, input: impl Fn(&mut Connection, &mut Context<'_>)) {
        let nodes: Vec<_> = self.connections.keys().cloned().collect();
        for node in &nodes {
            self.update(node, now, &input);
        }
    }

    /// Passes an input to a connection, if it exists. Every input goes through here, which keeps the index up to date.
    fn update<R>(
        &mut self,
        node: &NodeName,
        now: Now,
        input: impl FnOnce(&mut Connection, &mut Context<'_>) -> R,
    ) -> Option<R> {
        let connection = self.connections.get_mut(node)?;
        let mut context = Context {
            spec: &self.spec,
            is_running: self.is_running,
            is_available: self.unavailable.is_none(),
            random: &mut self.random,
            now,
            change: None,
        };

        let old = connection.index_keys();
        let (old_state, _) = connection.shown();
        let result = input(connection, &mut context);
        connection.reconcile(&mut context);

        let (state, _) = connection.shown();
        if state != old_state {
            debug!(%node, %state, reason = connection.reason().map(Reason::message), "connection changed");
        }

        self.changes.extend(context.change.map(|change| (node.clone(), change)));
        let new = connection.index_keys();
        if connection.is_obsolete() {
            self.connections.remove(node);
        }
        self.reindex(node, old, new);
        Some(result)
    }

    /// Updates a connection's place in the index, and cancels any operation that it has abandoned.
    fn reindex(&mut self, node: &NodeName, old: IndexKeys, new: IndexKeys) {
        self.index.urgent.reschedule(node, old.urgent, new.urgent);
        self.index.first.reschedule(node, old.first, new.first);
        self.index.retries.reschedule(node, old.retry, new.retry);
        self.index.timeouts.reschedule(node, old.timeout, new.timeout);

        for (set, was_in, is_in) in [
            (&mut self.index.unmanaged, old.is_unmanaged, new.is_unmanaged),
            (&mut self.index.awaiting_heartbeat, old.awaits_heartbeat, new.awaits_heartbeat),
        ] {
            if is_in && !was_in {
                set.insert(node.clone());
            } else if was_in && !is_in {
                set.remove(node);
            }
        }

        // An operation that has finished is already gone from `in_flight`, so only an abandoned one is cancelled.
        if let (Some(operation), None) = (old.in_flight, new.in_flight)
            && self.in_flight.remove(&operation).is_some()
        {
            self.effects.push(Effect::Cancel { connector: self.spec.id, operation });
        }
    }
}
