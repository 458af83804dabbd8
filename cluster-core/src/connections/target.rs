//! Where a [connection](super::connection) leads, and whether the node has moved since it was dialed.

use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Target {
    addresses: Arc<[String]>,
    /// The addresses of the last attempt. An inbound connection has none.
    dialed: Option<Arc<[String]>>,
    /// Whether an attribute that the connector uses has changed since the last attempt began. This counts as a move.
    has_new_attributes: bool,
}

impl Target {
    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(super) fn set_addresses(&mut self, addresses: Arc<[String]>) {
        // If nothing has changed, keep sharing the allocation with `dialed`.
        if self.addresses != addresses {
            self.addresses = addresses;
        }
    }

    pub(super) fn handle_new_attributes(&mut self) {
        self.has_new_attributes = true;
    }

    /// Handles the start of an attempt, which uses the current addresses and attributes.
    pub(super) fn handle_attempt(&mut self) {
        self.dialed = Some(Arc::clone(&self.addresses));
        self.has_new_attributes = false;
    }

    /// Forgets the last attempt, so that the node no longer counts as having moved.
    pub(super) fn forget_attempt(&mut self) {
        self.dialed = None;
        self.has_new_attributes = false;
    }

    /// Whether the last attempt used an attribute that has changed, or an address that the node no longer has.
    pub(super) fn has_moved(&self, uses_addresses: bool) -> bool {
        // A description without addresses does not mean that the node has moved.
        let is_old = |address| !self.addresses.is_empty() && !self.addresses.contains(address);
        self.has_new_attributes
            || (uses_addresses && self.dialed.as_ref().is_some_and(|dialed| dialed.iter().any(is_old)))
    }
}
