//! The context in which strategies and connectors start.

use std::sync::Arc;

use super::{local_node::LocalNodeTracker, mailbox::Mailbox};
use crate::status::{Counters, HostStatus, ReadinessCheck};

/// State that the controller shares with its instances.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) status: Arc<HostStatus>,
    pub(crate) local_node: LocalNodeTracker,
    pub(crate) readiness: Arc<ReadinessCheck>,
    pub(crate) meters: Arc<Counters>,
    /// The API's address, if it's being served.
    pub(crate) api: Option<cluster_client::Address>,
}
