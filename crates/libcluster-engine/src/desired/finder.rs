//! A *finder*: a strategy whose nodes become services of this machine.

use std::{fmt, sync::Arc};

use cluster_core::{Node, Reason};

use super::{DesiredNode, ResolvedPlugin};

/// A strategy that lists this machine's services, such as its containers.
#[derive(Debug, Clone)]
pub struct DesiredFinder {
    /// The strategy.
    pub strategy: ResolvedPlugin,
    /// What its nodes become.
    pub template: Arc<dyn ServiceTemplate>,
}

/// Turns a reported node into a service.
pub trait ServiceTemplate: fmt::Debug + Send + Sync {
    /// Returns a valid service, whose key is the part of its name before the `@`. This must not block.
    ///
    /// # Errors
    /// Returns why the node is skipped.
    fn service(&self, reported: &Node) -> Result<DesiredNode, Reason>;
}
