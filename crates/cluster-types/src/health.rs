//! Whether a topology's strategy and connector are working.

use std::fmt;

use crate::names;

/// Health of a topology.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
pub enum Health {
    /// The strategy has not reported yet.
    Starting,
    /// The strategy works.
    Running,
    /// The strategy or the connector has an error. The last members stay.
    Degraded,
    /// The source rejects the credentials or the permissions. The last members stay.
    Denied,
    /// The strategy has exited and does not restart.
    Stopped,
}

names!(Health {
    Starting => "starting", Running => "running", Degraded => "degraded", Denied => "denied", Stopped => "stopped",
} else Degraded);
