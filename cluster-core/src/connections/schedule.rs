//! Scheduling of the operations of a connector, and handling of their results.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    connection::{OperationKind, State, Wanted},
    connector::{ConnectionChange, Connector, Operation},
    types::{Effect, OUTCOME_GRACE, OperationId, Outcome},
};
use crate::{
    name::NodeName,
    node::Node,
    reason::Reason,
    time::{Now, later},
};

/// Time after which an attempt no longer counts for [`ConnectorSpec::dials_max`](super::ConnectorSpec). So slow
/// attempts do not delay other nodes.
const SLOT: Duration = Duration::from_millis(250);
/// Shortest time between two requests for the list of connections.
const LIST_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl Connector {
    /// Starts the operations that are due, up to the limit. `is_allowed` receives a node and the time at which its
    /// attempt became due. If it returns false, the attempt waits for [`Connector::resume`].
    pub(crate) fn start_due(&mut self, now: Now, is_allowed: impl Fn(&NodeName, Instant) -> bool) {
        while self.next_start().is_some_and(|due| due <= now.instant)
            && let Some(node) =
                self.immediate.newest(now.instant).or_else(|| self.retries.oldest(now.instant)).cloned()
        {
            match self.connections.get(&node).map(|connection| connection.state) {
                Some(State::Down { due }) if !is_allowed(&node, due) => {
                    self.update(&node, |connection| connection.state = State::Soliciting { due });
                }
                _ => self.start(&node, now),
            }
        }
    }

    /// Schedules the waiting attempts that are allowed now.
    pub(crate) fn resume(&mut self, is_allowed: impl Fn(&NodeName, Instant) -> bool) {
        for node in self.solicited.clone() {
            self.update(&node, |connection| match connection.state {
                State::Soliciting { due } if is_allowed(&node, due) => connection.state = State::Down { due },
                _ => {}
            });
        }
    }

    /// Returns when the next operation can start.
    fn next_start(&self) -> Option<Instant> {
        if !self.is_running || self.unavailable.is_some() || self.is_draining {
            return None;
        }
        let due = self.immediate.next_due().into_iter().chain(self.retries.next_due()).min()?;
        let slots = self.spec.dials_max.saturating_sub(1);
        let room = self.operations.values().rev().nth(slots).map(|operation| operation.submitted + SLOT);
        Some(room.map_or(due, |room| room.max(due)))
    }

    fn start(&mut self, node: &NodeName, now: Now) {
        let (connector, deadline) = (self.spec.id, self.spec.deadline);
        let operation = self.next_operation();
        let Some((kind, addresses)) = self.update(node, |connection| {
            let kind = if connection.is_up() { OperationKind::Disconnect } else { OperationKind::Connect };
            if kind == OperationKind::Connect {
                connection.state = State::Connecting;
                connection.dialled = Some(Arc::clone(&connection.addresses));
            }
            connection.operation = Some((operation, kind));
            (kind, Arc::clone(&connection.addresses))
        }) else {
            return;
        };
        self.operations.insert(operation, Operation { node: node.clone(), submitted: now.instant });
        self.effects.push(match kind {
            OperationKind::Connect => {
                let node =
                    addresses.iter().fold(Node::new(node.clone()), |node, address| node.address(address));
                Effect::Connect { connector, operation, node, deadline }
            }
            OperationKind::Disconnect => {
                Effect::Disconnect { connector, operation, node: node.clone(), deadline }
            }
        });
    }

    fn next_operation(&mut self) -> OperationId {
        self.last_operation = self.last_operation.saturating_add(1);
        OperationId(self.last_operation)
    }

    pub(super) fn cancel(&mut self, operation: OperationId) {
        self.finish(operation);
        self.effects.push(Effect::Cancel { connector: self.spec.id, operation });
    }

    /// Removes an operation that has ended.
    fn finish(&mut self, operation: OperationId) -> Option<(NodeName, OperationKind)> {
        let Operation { node, .. } = self.operations.remove(&operation)?;
        let (_, kind) = self.update(&node, |connection| connection.operation.take())??;
        Some((node, kind))
    }

    /// Handles the end of an operation.
    pub(crate) fn completed(&mut self, operation: OperationId, outcome: Outcome, now: Now) {
        if self.lists.pending.is_some_and(|(pending, _)| pending == operation) {
            return self.list_failed(outcome == Outcome::Done, now);
        }
        let Some((node, kind)) = self.finish(operation) else { return };
        if kind == OperationKind::Connect {
            self.dials.count(&outcome);
        }
        let state = self.connections.get(&node).map(|connection| connection.state);
        match (kind, state, outcome) {
            (OperationKind::Connect, Some(State::Connecting), Outcome::Done) => self.connected(&node, now),
            (
                OperationKind::Connect,
                Some(State::Connecting),
                // There is no connection that the connector could retain.
                Outcome::Failed(reason) | Outcome::Retained(reason),
            ) => {
                if self.unavailable.is_some() {
                    self.give_up(&node, now);
                } else {
                    self.attempt_failed(&node, &reason, now);
                }
            }
            (OperationKind::Disconnect, Some(State::Disconnecting { .. }), Outcome::Done) => {
                self.disconnected(&node, &"it was disconnected".into(), now);
            }
            (OperationKind::Disconnect, Some(State::Disconnecting { .. }), Outcome::Failed(reason)) => {
                let wait = self.wait(&node);
                self.update(&node, |connection| {
                    connection.record(Some(reason), now);
                    connection.failures = connection.failures.saturating_add(1);
                    connection.state = State::Disconnecting { due: later(now.instant, wait) };
                });
            }
            (OperationKind::Disconnect, Some(State::Disconnecting { .. }), Outcome::Retained(reason)) => {
                self.update(&node, |connection| {
                    connection.state = State::Up;
                    connection.is_managed = connection.wanted != Wanted::No;
                    connection.retained = Some(reason).filter(|_| !connection.is_managed);
                    connection.dialled = None;
                    connection.failures = 0;
                });
            }
            // The connector has already reported the new state.
            _ => {}
        }
        self.reconcile(&node, now);
    }

    /// Returns the time until the next attempt after one more failure.
    pub(super) fn wait(&mut self, node: &NodeName) -> Duration {
        let random = self.random.f64();
        let failures = self.connections.get(node).map_or(0, |connection| connection.failures);
        self.spec.retry.wait(failures.saturating_add(1), random)
    }

    fn attempt_failed(&mut self, node: &NodeName, reason: &Reason, now: Now) {
        let wait = self.wait(node);
        let is_news = self.update(node, |connection| {
            connection.record(Some(reason.clone()), now);
            connection.failures = connection.failures.saturating_add(1);
            let is_news = connection.failures == 1 || connection.reason.as_ref() != Some(reason);
            connection.set_down(reason.clone(), now);
            connection.state = State::Down { due: later(now.instant, wait) };
            is_news
        });
        let has_failed = is_news == Some(true);
        self.changes.push(ConnectionChange { node: node.clone(), reason: Some(reason.clone()), has_failed });
    }

    /// Ends an attempt that did not fail. The next attempt starts as soon as possible.
    pub(super) fn give_up(&mut self, node: &NodeName, now: Now) {
        self.update(node, |connection| {
            if connection.state == State::Connecting {
                connection.state = State::Down { due: now.instant };
            }
        });
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        let submitted = self.operations.values().next().map(|operation| operation.submitted);
        let listed = self.lists.pending.map(|(_, at)| at);
        let patience = self.spec.deadline.saturating_add(OUTCOME_GRACE);
        let outcome = submitted.into_iter().chain(listed).min().map(|at| later(at, patience));
        let own = self.next_start().into_iter().chain(self.timers.next_due());
        own.chain(outcome).chain(self.lists.due).min()
    }

    pub(crate) fn handle_timeout(&mut self, now: Now) {
        let patience = self.spec.deadline.saturating_add(OUTCOME_GRACE);
        let is_over = |submitted: Instant| later(submitted, patience) <= now.instant;
        loop {
            let first = self.operations.first_key_value().map(|(id, operation)| (*id, operation.submitted));
            let overdue = first.into_iter().chain(self.lists.pending).find(|(_, at)| is_over(*at));
            let Some((operation, _)) = overdue else { break };
            self.effects.push(Effect::Cancel { connector: self.spec.id, operation });
            let reason = format!("the connector did not answer within {:?}", self.spec.deadline);
            self.completed(operation, Outcome::Failed(reason.into()), now);
        }
        while let Some(node) = self.timers.oldest(now.instant).cloned() {
            if self.connections.get(&node).is_some_and(|connection| connection.state == State::Up) {
                self.update(&node, |connection| connection.set_stable(now));
                self.changed(&node, None);
            } else {
                self.disconnected(&node, &"its connector restarted and does not list it".into(), now);
            }
        }
        if self.lists.due.is_some_and(|due| due <= now.instant) {
            self.request_list(now);
        }
    }

    /// Requests the list of connections, unless a request is in progress.
    pub(super) fn request_list(&mut self, now: Now) {
        let interval = self.spec.list_interval.filter(|_| self.is_running);
        self.lists.due = interval.map(|interval| later(now.instant, interval.max(LIST_INTERVAL_MIN)));
        if interval.is_some() && self.lists.pending.is_none() {
            let operation = self.next_operation();
            self.lists.pending = Some((operation, now.instant));
            self.effects.push(Effect::List {
                connector: self.spec.id,
                operation,
                deadline: self.spec.deadline,
            });
        }
    }

    /// Handles a request for the list that returned no list. If the request succeeded, the connector has no list.
    fn list_failed(&mut self, has_none: bool, now: Now) {
        self.lists.pending = None;
        if has_none {
            self.spec.list_interval = None;
            self.lists.due = None;
            let restored = self.connections.iter().filter(|(_, connection)| connection.is_restored);
            let restored: Vec<_> = restored.map(|(node, _)| node.clone()).collect();
            let reason =
                "its connector cannot detect whether the connection survived the restart of the daemon"
                    .into();
            for node in &restored {
                self.disconnected(node, &reason, now);
            }
            return;
        }
        self.lists.failures = self.lists.failures.saturating_add(1);
        let random = self.random.f64();
        let again = later(now.instant, self.spec.retry.wait(self.lists.failures, random));
        self.lists.due = self.lists.due.map(|due| due.min(again));
    }
}
