//! The store of a registry, such as a table of PostgreSQL.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use cluster_core::{Node, NodeName};
use cluster_sdk::{RegistryProtocol, StoreOperation};

/// Entries with the true times at which they expire.
#[derive(Debug, Default)]
pub(crate) struct Store(BTreeMap<NodeName, (Node, Duration)>);

/// Circumstances of an operation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreAccess {
    pub(crate) is_reachable: bool,
    pub(crate) true_time: Duration,
    /// Time of the daemon.
    pub(crate) now: Instant,
    pub(crate) random: f64,
}

impl Store {
    /// Performs an operation, and passes its result to the protocol.
    pub(crate) fn perform(
        &mut self,
        protocol: &mut RegistryProtocol,
        operation: StoreOperation,
        access: StoreAccess,
    ) {
        let StoreAccess { is_reachable, true_time, now, random } = access;
        self.0.retain(|_, (_, expiry)| *expiry > true_time);
        match operation {
            _ if !is_reachable => _ = protocol.handle_failure(false, now, random),
            StoreOperation::Connect => protocol.handle_connected(now),
            StoreOperation::List => {
                protocol.handle_list(self.0.values().map(|(node, _)| node.clone()).collect(), now, random);
            }
            StoreOperation::Announce(node, ttl) => {
                self.write(node.clone(), true_time + ttl);
                protocol.handle_announced(node, now, random);
            }
            StoreOperation::Withdraw(node, ttl) => {
                self.write(node.with_left(), true_time + ttl);
                protocol.handle_withdrawn();
            }
        }
    }

    /// Writes an entry, as [`Registry::announce`](cluster_sdk::Registry::announce) describes.
    fn write(&mut self, node: Node, expiry: Duration) {
        let is_later =
            |(old, _): &(Node, Duration)| !old.has_left() && old.incarnation() > node.incarnation();
        if !self.0.get(node.name()).is_some_and(is_later) {
            self.0.insert(node.name().clone(), (node, expiry));
        }
    }
}
