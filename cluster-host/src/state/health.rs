//! The state directory's health.

use std::{fmt, sync::Arc};

use crate::text::prefixed;

/// Whether events are written to the state directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) enum StateHealth {
    /// No state directory is configured.
    #[default]
    Off,
    /// Events are saved moments after they are published.
    Saved,
    /// A recent write took more than a second, so a crash would lose more than the last moment.
    Slow,
    /// Writes are failing for this reason, so subscribers receive events that a restart would lose.
    Failing(Arc<str>),
}

impl StateHealth {
    /// Returns `off`, `saved`, `slow` or `failing`.
    #[must_use]
    pub(crate) const fn as_str(&self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Saved => "saved",
            Self::Slow => "slow",
            Self::Failing(_) => "failing",
        }
    }

    /// Returns why writes are failing.
    #[must_use]
    pub(crate) fn reason(&self) -> Option<&str> {
        match self {
            Self::Off | Self::Saved | Self::Slow => None,
            Self::Failing(reason) => Some(reason),
        }
    }
}

impl fmt::Display for StateHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.as_str(), prefixed(": ", self.reason()))
    }
}
