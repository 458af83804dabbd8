//! Connections of this node, and its attempts to open further ones.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use cluster_sdk::NodeName;
use tokio::sync::watch;

use crate::dist::{
    connection::{SendError, Writer},
    handshake::Admission,
    handshake_message::Status,
    term::Term,
};

/// Maximum number of connections. Further nodes are refused.
const CONNECTIONS_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Connections {
    own: NodeName,
    connections: BTreeMap<NodeName, (u64, Writer)>,
    attempts: BTreeMap<NodeName, watch::Sender<AttemptState>>,
    /// Number of the last connection.
    serial: u64,
    /// Names of nodes whose handshake is in progress.
    pending: BTreeSet<NodeName>,
}

/// Progress of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AttemptState {
    InProgress,
    /// The attempt of the other node is used instead.
    Replaced,
    /// The connection exists.
    Connected,
}

/// Attempt of this node to connect to another one. It ends when this value is dropped.
pub(super) struct ConnectionAttempt<'a> {
    connections: &'a RefCell<Connections>,
    node: NodeName,
    dial: watch::Receiver<AttemptState>,
}

impl Connections {
    pub(super) const fn new(own: NodeName) -> Self {
        Self {
            own,
            connections: BTreeMap::new(),
            attempts: BTreeMap::new(),
            serial: 0,
            pending: BTreeSet::new(),
        }
    }

    pub(super) fn is_connected(&self, node: &NodeName) -> bool {
        self.connections.contains_key(node)
    }

    pub(super) fn names(&self) -> Vec<NodeName> {
        self.connections.keys().cloned().collect()
    }

    /// Adds a connection, which replaces an older one. Returns its number.
    pub(super) fn insert(&mut self, node: &NodeName, writer: Writer) -> u64 {
        self.serial = self.serial.saturating_add(1);
        self.connections.insert(node.clone(), (self.serial, writer));
        if let Some(dial) = self.attempts.get(node) {
            dial.send_replace(AttemptState::Connected);
        }
        self.serial
    }

    /// Closes a connection if it exists and has this number. Returns whether it did.
    pub(super) fn remove(&mut self, node: &NodeName, serial: Option<u64>) -> bool {
        let is_this = |(number, _): &(u64, Writer)| serial.is_none_or(|serial| serial == *number);
        // Dropping the writer closes the connection.
        self.connections.get(node).is_some_and(is_this) && self.connections.remove(node).is_some()
    }

    pub(super) fn clear(&mut self) {
        self.connections.clear();
    }

    pub(super) fn send(
        &self,
        node: &NodeName,
        serial: u64,
        control: &Term,
        payload: Option<&Term>,
    ) -> Result<(), SendError> {
        match self.connections.get(node) {
            Some((number, writer)) if *number == serial => writer.send(control, payload),
            _ => Err(SendError),
        }
    }

    /// Decides whether to accept a node. If two nodes connect to each other at the same time, the attempt of
    /// the node with the greater name is used, as between BEAM nodes.
    pub(super) fn admit(&mut self, name: &str) -> Admission {
        let Ok(node) = NodeName::try_new(name) else {
            return Admission::Refused(Status::NotAllowed);
        };
        if node == self.own || self.pending.contains(&node) {
            return Admission::Refused(Status::Nok);
        }
        let status = if self.is_connected(&node) {
            Status::Alive
        } else if self.connections.len().saturating_add(self.pending.len()) >= CONNECTIONS_MAX {
            return Admission::Refused(Status::NotAllowed);
        } else if let Some(dial) = self.attempts.get(&node) {
            if self.own > node {
                return Admission::Refused(Status::Nok);
            }
            dial.send_replace(AttemptState::Replaced);
            Status::OkSimultaneous
        } else {
            Status::Ok
        };
        self.pending.insert(node);
        Admission::Accepted(status)
    }

    /// Removes the name of a node after its handshake, with any result.
    pub(super) fn remove_pending(&mut self, name: &str) {
        self.pending.remove(name);
    }
}

impl<'a> ConnectionAttempt<'a> {
    pub(super) fn begin(connections: &'a RefCell<Connections>, node: &NodeName) -> Self {
        let (sender, dial) = watch::channel(AttemptState::InProgress);
        connections.borrow_mut().attempts.insert(node.clone(), sender);
        Self { connections, node: node.clone(), dial }
    }

    /// Waits until the attempt of the other node is used instead.
    pub(super) async fn replaced(&mut self) {
        self.reached(|dial| dial != AttemptState::InProgress).await;
    }

    /// Waits until the connection exists, whichever node opened it.
    pub(super) async fn connected(&mut self) {
        self.reached(|dial| dial == AttemptState::Connected).await;
    }

    async fn reached(&mut self, is_reached: impl Fn(AttemptState) -> bool) {
        if self.dial.wait_for(|dial| is_reached(*dial)).await.is_err() {
            // A newer attempt for the same node has replaced this one.
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for ConnectionAttempt<'_> {
    fn drop(&mut self) {
        self.connections.borrow_mut().attempts.remove(&self.node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connections() -> Connections {
        Connections::new("m@h".parse().unwrap())
    }

    /// The nodes agree on the attempt that is used.
    #[tokio::test]
    async fn two_nodes_that_connect_at_the_same_time_use_one_attempt() {
        for (own, other) in [("a@h", "b@h"), ("b@h", "a@h")] {
            let table = RefCell::new(Connections::new(own.parse().unwrap()));
            let mut attempt = ConnectionAttempt::begin(&table, &other.parse().unwrap());
            let admission = table.borrow_mut().admit(other);
            if own > other {
                assert_eq!(admission, Admission::Refused(Status::Nok));
                assert!(!attempt.dial.has_changed().unwrap());
            } else {
                assert_eq!(admission, Admission::Accepted(Status::OkSimultaneous));
                attempt.replaced().await;
            }
            drop(attempt);
            table.borrow_mut().remove_pending(other);
            assert_eq!(table.borrow_mut().admit(other), Admission::Accepted(Status::Ok));
        }
    }

    /// No other node may have the name of this node, and only one handshake per name is possible at a time.
    #[test]
    fn refuses_duplicate_names() {
        let mut table = connections();
        assert_eq!(table.admit("m@h"), Admission::Refused(Status::Nok));
        assert_eq!(table.admit("unnamed"), Admission::Refused(Status::NotAllowed));
        assert_eq!(table.admit("a@h"), Admission::Accepted(Status::Ok));
        assert_eq!(table.admit("a@h"), Admission::Refused(Status::Nok));
        table.remove_pending("a@h");
        assert_eq!(table.admit("a@h"), Admission::Accepted(Status::Ok));
    }
}
