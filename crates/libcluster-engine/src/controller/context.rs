//! The context in which strategies and connectors start.

use std::sync::Arc;

use super::{local_nodes::LocalNodes, mailbox::Mailbox};
use crate::{counters::Counters, status::SharedStatus};

/// State that the controller shares with its instances.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) status: Arc<SharedStatus>,
    pub(crate) locals: LocalNodes,
    pub(crate) counters: Arc<Counters>,
}
