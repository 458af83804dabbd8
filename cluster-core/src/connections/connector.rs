//! One connector: its connections, and the operations that make and end them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use super::{
    connection::{Connection, OperationKind, Reachability, State, Wanted},
    queue::Queue,
    types::{ConnectorSpec, Dials, Effect, OperationId},
};
use crate::{member::Health, name::NodeName, reason::Reason, time::Now};

/// Number of failures after which attempts wait for regular heartbeats. A node that always refuses connections then
/// causes no additional traffic.
const SOLICITED_FAILURES_MAX: u32 = 4;

/// A connection whose shown state has changed.
#[derive(Debug)]
pub(crate) struct ConnectionChange {
    pub(crate) node: NodeName,
    pub(crate) reason: Option<Reason>,
    /// Whether an attempt failed for the first time or for a new reason.
    pub(crate) has_failed: bool,
}

/// Requirements of the topologies for the connection to a node.
#[derive(Debug, Clone)]
pub(crate) struct Demand {
    pub(crate) wanted: Wanted,
    pub(crate) addresses: Arc<[String]>,
    /// Whether there is new information about the node, so that an attempt starts immediately.
    pub(crate) is_news: bool,
    /// Whether the node has started again or is ready again, so that its next connection counts as up immediately.
    pub(crate) is_fresh: bool,
}

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) node: NodeName,
    pub(super) submitted: Instant,
}

/// Requests for the list of connections.
#[derive(Debug, Default)]
pub(super) struct ListRequests {
    pub(super) pending: Option<(OperationId, Instant)>,
    pub(super) due: Option<Instant>,
    pub(super) failures: u32,
}

#[derive(Debug)]
pub(crate) struct Connector {
    pub(crate) spec: ConnectorSpec,
    pub(crate) is_running: bool,
    /// Why the connector cannot work now.
    pub(crate) unavailable: Option<Reason>,
    /// A problem of the connector, although it works.
    pub(crate) trouble: Option<(Health, Reason)>,
    /// Whether the local node is leaving, so that no connections are made.
    pub(crate) is_draining: bool,
    pub(crate) dials: Dials,
    pub(crate) effects: Vec<Effect>,
    pub(crate) changes: Vec<ConnectionChange>,
    pub(super) random: fastrand::Rng,
    pub(crate) generation: u64,
    pub(super) connections: BTreeMap<NodeName, Connection>,
    unmanaged: BTreeSet<NodeName>,
    /// Nodes whose connection is in the state [`State::Soliciting`].
    pub(super) solicited: BTreeSet<NodeName>,
    /// Running operations, in the order in which they started.
    pub(super) operations: BTreeMap<OperationId, Operation>,
    pub(super) last_operation: u64,
    pub(super) lists: ListRequests,
    /// Connections to make or end immediately, and connections to attempt again.
    pub(super) immediate: Queue,
    pub(super) retries: Queue,
    pub(super) timers: Queue,
}

/// Times under which a connection is in the queues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Places {
    immediate: Option<Instant>,
    retry: Option<Instant>,
    timer: Option<Instant>,
    is_unmanaged: bool,
    is_solicited: bool,
}

impl Places {
    fn of(connection: &Connection) -> Self {
        let is_free = connection.operation.is_none();
        let due = match (connection.state, connection.wanted) {
            (State::Down { due }, Wanted::Yes) | (State::Disconnecting { due }, _) if is_free => Some(due),
            _ => None,
        };
        let (immediate, retry) = if connection.failures == 0 { (due, None) } else { (None, due) };
        let is_unmanaged = connection.is_up() && !connection.is_managed;
        let is_solicited = matches!(connection.state, State::Soliciting { .. });
        Self { immediate, retry, timer: connection.timer(), is_unmanaged, is_solicited }
    }
}

impl Connector {
    pub(crate) fn new(spec: ConnectorSpec, seed: u64) -> Self {
        Self {
            spec,
            is_running: false,
            unavailable: None,
            trouble: None,
            is_draining: false,
            dials: Dials::default(),
            effects: Vec::new(),
            changes: Vec::new(),
            random: fastrand::Rng::with_seed(seed),
            generation: 0,
            connections: BTreeMap::new(),
            unmanaged: BTreeSet::new(),
            solicited: BTreeSet::new(),
            operations: BTreeMap::new(),
            last_operation: 0,
            lists: ListRequests::default(),
            immediate: Queue::default(),
            retries: Queue::default(),
            timers: Queue::default(),
        }
    }

    pub(crate) fn connections(&self) -> &BTreeMap<NodeName, Connection> {
        &self.connections
    }

    /// Returns the nodes with a connection that no topology reports.
    pub(crate) fn unmanaged(&self) -> &BTreeSet<NodeName> {
        &self.unmanaged
    }

    /// Returns the nodes from which a strategy should request a heartbeat.
    pub(crate) fn solicited(&self) -> impl Iterator<Item = &NodeName> {
        let is_worthwhile = |connection: &Connection| connection.failures <= SOLICITED_FAILURES_MAX;
        self.solicited.iter().filter(move |node| self.connections.get(*node).is_some_and(is_worthwhile))
    }

    pub(crate) fn reachability(&self, node: &NodeName) -> Reachability {
        self.connections.get(node).map_or(Reachability::Unknown, Connection::reachability)
    }

    /// Changes a connection, and updates the queues.
    pub(super) fn update<R>(
        &mut self,
        node: &NodeName,
        change: impl FnOnce(&mut Connection) -> R,
    ) -> Option<R> {
        let connection = self.connections.get_mut(node)?;
        let old = Places::of(connection);
        let result = change(connection);
        let new = Places::of(connection);
        self.index(node, old, new);
        Some(result)
    }

    pub(crate) fn insert(&mut self, node: &NodeName, connection: Connection) {
        let places = Places::of(&connection);
        self.connections.insert(node.clone(), connection);
        self.index(node, Places::default(), places);
    }

    /// Removes a connection, and cancels its operation.
    pub(crate) fn remove(&mut self, node: &NodeName) {
        if let Some(connection) = self.connections.remove(node) {
            self.index(node, Places::of(&connection), Places::default());
            if let Some((operation, _)) = connection.operation {
                self.cancel(operation);
            }
        }
    }

    fn index(&mut self, node: &NodeName, old: Places, new: Places) {
        self.immediate.reschedule(node, old.immediate, new.immediate);
        self.retries.reschedule(node, old.retry, new.retry);
        self.timers.reschedule(node, old.timer, new.timer);
        for (set, was_in, is_in) in [
            (&mut self.unmanaged, old.is_unmanaged, new.is_unmanaged),
            (&mut self.solicited, old.is_solicited, new.is_solicited),
        ] {
            if is_in && !was_in {
                set.insert(node.clone());
            } else if was_in && !is_in {
                set.remove(node);
            }
        }
    }

    pub(super) fn changed(&mut self, node: &NodeName, reason: Option<&Reason>) {
        self.changes.push(ConnectionChange {
            node: node.clone(),
            reason: reason.cloned(),
            has_failed: false,
        });
    }

    /// Sets whether the topologies want a connection to a node, and at which addresses.
    pub(crate) fn demand(&mut self, node: &NodeName, demand: Demand, now: Now) {
        let Demand { wanted, addresses, is_news, is_fresh } = demand;
        if !self.connections.contains_key(node) {
            if wanted == Wanted::No {
                return;
            }
            self.insert(node, Connection::new(State::Down { due: now.instant }, wanted, now));
        }
        self.update(node, |connection| {
            connection.wanted = wanted;
            if let State::Soliciting { due } = connection.state {
                connection.state = State::Down { due };
            }
            // A description without addresses does not mean that the node has moved.
            if !addresses.is_empty() && connection.addresses != addresses {
                connection.addresses = addresses;
            }
            if wanted != Wanted::No {
                connection.is_managed = true;
                connection.retained = None;
            }
            if is_news && let State::Down { due } = &mut connection.state {
                *due = now.instant;
                connection.failures = 0;
            }
            if is_fresh {
                connection.set_stable(now);
            }
        });
        if is_news
            && let Some(Connection { state: State::Connecting, operation: Some((operation, _)), .. }) =
                self.connections.get(node)
        {
            // The attempt may wait for a packet that was lost while the node was down.
            self.cancel(*operation);
            self.give_up(node, now);
        }
        self.reconcile(node, now);
    }

    /// Brings the connection to a node in line with what the topologies want.
    pub(super) fn reconcile(&mut self, node: &NodeName, now: Now) {
        let Some(connection) = self.connections.get(node) else { return };
        let (operation, is_managed) = (connection.operation, connection.is_managed);
        let is_ending = matches!(operation, Some((_, OperationKind::Disconnect)));
        let has_moved =
            self.spec.uses_addresses && connection.wanted == Wanted::Yes && connection.has_moved();
        let state = match (connection.state, connection.wanted) {
            (State::Connecting, Wanted::No) => return self.remove(node),
            (State::Down { .. }, Wanted::No) if operation.is_none() => return self.remove(node),
            (State::Connecting, Wanted::Yes) if has_moved => {
                if let Some((operation, _)) = operation {
                    self.cancel(operation);
                }
                State::Down { due: now.instant }
            }
            (State::Down { due }, Wanted::Yes) if has_moved => State::Down { due: due.min(now.instant) },
            (State::Up, Wanted::No) if is_managed => State::Disconnecting { due: now.instant },
            (State::Up, Wanted::Yes) if has_moved => State::Disconnecting { due: now.instant },
            (State::Disconnecting { .. }, Wanted::Yes | Wanted::Keep) if !is_ending && !has_moved => {
                State::Up
            }
            // A connection in an unknown state is ended only after the connector has confirmed that it exists.
            (state, _) => state,
        };
        let has_lasted = self.update(node, |connection| {
            if state != connection.state && connection.is_up() {
                connection.failures = 0;
            }
            connection.state = state;
            let has_lasted = connection.has_lasted(now.instant);
            if has_lasted {
                connection.set_stable(now);
            }
            has_lasted
        });
        if has_lasted == Some(true) {
            self.changed(node, None);
        }
    }
}
