//! Handling of the events of a connector: its start and stop, changes of connections, and lists.

use std::{collections::BTreeSet, time::Duration};

use super::{
    connection::{Connection, STABLE_AFTER, State, Wanted},
    connector::{Connector, ListRequests},
    types::{CONNECTIONS_MAX, OperationId, UNKNOWN_MAX},
};
use crate::{
    name::NodeName,
    reason::Reason,
    time::{Now, later},
};

impl Connector {
    /// Handles a report that a connection exists.
    pub(crate) fn connected(&mut self, node: &NodeName, now: Now) {
        match self.connections.get(node).map(|connection| connection.state) {
            None if self.connections.len() >= CONNECTIONS_MAX => return,
            None => {
                let mut connection = Connection::new(State::Up, Wanted::No, now);
                connection.turned_at = Some(now.instant);
                self.insert(node, connection);
            }
            // The connection is being ended.
            Some(State::Disconnecting { .. }) => return,
            Some(state) => {
                self.update(node, |connection| {
                    if state == State::Connecting {
                        connection.record(None, now);
                    }
                    connection.set_up(now);
                });
            }
        }
        self.reconcile(node, now);
        self.changed(node, None);
    }

    /// Handles a report that a connection has ended.
    pub(crate) fn disconnected(&mut self, node: &NodeName, reason: &Reason, now: Now) {
        // Only a connection that is up can be lost. A running attempt reports its own end.
        let Some(connection) = self.connections.get(node).filter(|connection| connection.is_up()) else {
            return;
        };
        let is_ours = !self.is_running
            || connection.is_restored
            || matches!(connection.state, State::Disconnecting { .. });
        let is_short = !is_ours
            && connection
                .turned_at
                .is_some_and(|at| now.instant.saturating_duration_since(at) < STABLE_AFTER);
        let mut wait = self.wait(node);
        if !is_short {
            let random = self.random.f64();
            wait = if is_ours { Duration::ZERO } else { self.spec.retry.wait(1, random) };
        }
        let is_damped = !self.spec.connections_persist;
        self.update(node, |connection| {
            connection.set_down(reason.clone(), now);
            connection.failures = if is_short { connection.failures.saturating_add(1) } else { 0 };
            connection.is_unstable = is_short && is_damped;
            connection.state = State::Down { due: later(now.instant, wait) };
        });
        self.reconcile(node, now);
        self.changed(node, Some(reason));
    }

    /// Handles a complete list of the connections. Connections that changed after the request may be missing from it.
    pub(crate) fn listed(&mut self, request: Option<OperationId>, mut nodes: BTreeSet<NodeName>, now: Now) {
        let requested_at = match (request, self.lists.pending) {
            (None, _) => None,
            (Some(request), Some((pending, at))) if request == pending => {
                self.lists.pending = None;
                self.lists.failures = 0;
                Some(at)
            }
            // A late answer.
            (Some(_), _) => return,
        };
        let mut lost = Vec::new();
        for (node, connection) in &self.connections {
            let is_known = !matches!(connection.state, State::Unknown { .. });
            let is_newer = is_known
                && requested_at.is_some_and(|at| connection.turned_at.is_some_and(|turned| turned >= at));
            let is_listed = nodes.contains(node);
            if is_newer || (is_listed && connection.state == State::Up) {
                nodes.remove(node);
            } else if !is_listed && connection.is_up() {
                lost.push(node.clone());
            }
        }
        for node in &nodes {
            self.connected(node, now);
        }
        for node in &lost {
            self.disconnected(node, &"the connector does not list it any more".into(), now);
        }
    }

    pub(crate) fn started(&mut self, now: Now) {
        if self.is_running {
            self.stopped(&"the connector was started again".into(), now);
        }
        self.is_running = true;
        self.unavailable = None;
        self.generation = 0;
        self.lists = ListRequests::default();
        self.request_list(now);
    }

    pub(crate) fn stopped(&mut self, reason: &Reason, now: Now) {
        self.is_running = false;
        self.trouble = None;
        self.lists = ListRequests::default();
        for (_, operation) in std::mem::take(&mut self.operations) {
            self.update(&operation.node, |connection| connection.operation = None);
            self.give_up(&operation.node, now);
            self.reconcile(&operation.node, now);
        }
        self.invalidate(reason, now);
        // Whether a node can be reached is unknown until the connector tries again.
        for connection in self.connections.values_mut() {
            connection.down_since = None;
        }
    }

    /// Marks all connections as lost or unknown, because earlier reports of the connector no longer apply.
    fn invalidate(&mut self, reason: &Reason, now: Now) {
        let up = self.connections.iter().filter(|(_, connection)| connection.is_up());
        let up: Vec<_> = up.map(|(node, connection)| (node.clone(), connection.state)).collect();
        for (node, state) in up {
            if !self.spec.connections_persist {
                self.disconnected(&node, reason, now);
            } else if !matches!(state, State::Unknown { .. }) {
                let until = later(now.instant, UNKNOWN_MAX);
                self.update(&node, |connection| connection.state = State::Unknown { until });
                self.changed(&node, Some(reason));
            }
        }
    }

    /// Whether a report of this generation is current. The first report of a new one invalidates all earlier reports.
    pub(crate) fn is_current(&mut self, generation: u64, now: Now) -> bool {
        if generation > self.generation {
            let is_first = self.generation == 0;
            self.generation = generation;
            if !is_first {
                self.invalidate(&"its connector began a new generation of connections".into(), now);
            }
        }
        generation == self.generation
    }
}
