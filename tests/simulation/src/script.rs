//! A topology whose source says whatever the test has set, in any number of parts.

use std::num::NonZeroUsize;

use cluster_core::{Completeness, View};

/// The name of that topology, and of its strategy.
pub const SCRIPTED: &str = "scripted";

/// The topology's options.
#[derive(Debug, Clone, Copy)]
pub struct Scripted {
    /// The longest list that it accepts.
    pub members_max: NonZeroUsize,
}

/// Whether a list is the one with which a strategy says that a part fails.
#[must_use]
pub fn is_failure(view: &View) -> bool {
    view.completeness == Completeness::Partial && view.nodes.is_empty()
}
