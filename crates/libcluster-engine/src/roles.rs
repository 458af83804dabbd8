//! The interface to role checks. A *role*, such as `primary`, marks the node that clients should use for something that
//! fails over.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Instant};

use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use crate::identity::Identity;

/// Finds out whether the application has a role.
pub trait RoleCheck: fmt::Debug + Send + Sync {
    /// Returns the check's settings. Checks with the same ones keep running when a new state is applied.
    fn identity(&self) -> Identity;

    /// Checks repeatedly until the future is dropped, and reports the first result, each change, and each renewal of
    /// the role. `was_active` is whether the node has had the role so far. The future shares the failure detector's
    /// thread, so it must not block.
    fn run(
        &self,
        role: String,
        was_active: bool,
        reports: mpsc::Sender<RoleReport>,
    ) -> BoxFuture<'static, ()>;
}

/// The checks of a node's roles, by name.
pub type RoleChecks = BTreeMap<String, Arc<dyn RoleCheck>>;

/// What a [`RoleCheck`] has found.
#[derive(Debug)]
pub struct RoleReport {
    /// The role's name.
    pub role: String,
    /// When the node loses the role, unless another report renews it. `None` if the node doesn't have it.
    pub active_until: Option<Instant>,
}

/// Whether a node has a role, as the controller learns it.
#[derive(Debug, PartialEq, Eq)]
pub struct RoleResult {
    /// The role's name.
    pub role: String,
    /// Whether the node has it.
    pub is_active: bool,
}
