//! The failure detector's settings.

use std::time::Duration;

use crate::timing::ROUNDS;

/// Settings of a [`Protocol`](crate::Protocol).
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// How long it takes from a late ack to the verdict. A shorter network outage goes unreported.
    pub timeout: Duration,
    /// The first of the [`PORTS`](crate::PORTS) ports that daemons listen on.
    pub port: u16,
    /// Seed for the choice of witnesses.
    pub seed: u64,
}

impl Options {
    /// Returns how long a round lasts in a healthy cluster.
    pub(crate) fn round_time(&self) -> Duration {
        self.timeout / ROUNDS
    }
}
