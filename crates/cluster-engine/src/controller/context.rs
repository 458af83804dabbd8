//! The context in which strategies and connectors start.

use std::{collections::BTreeMap, sync::Arc};

use super::{local_node::LocalNodeTracker, mailbox::Mailbox};
use crate::{counters::Counters, local_id::LocalId, status::SharedStatus};

/// State that the controller shares with its instances.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) status: Arc<SharedStatus>,
    /// The daemon's own node, which is the only one that plugins know of.
    pub(crate) local_node: LocalNodeTracker,
    pub(super) services: BTreeMap<Arc<str>, LocalNodeTracker>,
    pub(crate) counters: Arc<Counters>,
}

impl Context {
    /// Returns the ids of the daemon's own node and of its services.
    pub(super) fn local_ids(&self) -> Vec<LocalId> {
        [LocalId::Daemon].into_iter().chain(self.services.keys().cloned().map(LocalId::Service)).collect()
    }

    pub(super) fn tracker(&self, id: &LocalId) -> Option<&LocalNodeTracker> {
        match id {
            LocalId::Daemon => Some(&self.local_node),
            LocalId::Service(instance) => self.services.get(instance),
        }
    }

    pub(super) fn tracker_mut(&mut self, id: &LocalId) -> Option<&mut LocalNodeTracker> {
        match id {
            LocalId::Daemon => Some(&mut self.local_node),
            LocalId::Service(instance) => self.services.get_mut(instance),
        }
    }
}
