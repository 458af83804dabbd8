//! The interface to role checks. A *role*, such as `primary`, marks the node that clients should use for something that
//! fails over.

use std::{collections::BTreeMap, fmt, sync::Arc};

use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::identity::Identity;

/// Finds out whether the application has a role.
pub trait RoleCheck: fmt::Debug + Send + Sync {
    /// Returns the check's settings. Checks with the same ones keep running when a new state is applied.
    fn identity(&self) -> Identity;

    /// Checks repeatedly until the future is dropped, and sends the first result and each change. `was_active` is
    /// whether the node has had the role so far. The future shares the failure detector's thread, so it must not block.
    fn run(
        &self,
        role: String,
        was_active: bool,
        results: mpsc::Sender<RoleResult>,
    ) -> BoxFuture<'static, ()>;
}

/// The checks of a node's roles, by name.
pub type RoleChecks = BTreeMap<String, Arc<dyn RoleCheck>>;

/// The result of a [`RoleCheck`].
#[derive(Debug)]
pub struct RoleResult {
    /// The role's name.
    pub role: String,
    /// Whether the node has it.
    pub is_active: bool,
}
