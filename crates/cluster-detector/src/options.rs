//! The failure detector's settings.

use std::time::Duration;

use crate::timing::{GRACE_PERIOD, ROUNDS};

/// Settings of a [`Protocol`](crate::Protocol).
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// How long it takes from a late ack to the verdict. A shorter network outage goes unreported.
    ///
    /// An unplugged cable can cause up to 1 s of extra outage, because Linux only retries ARP once a second. So the
    /// default can report a cable that was out for 0.5 s, whereas 1.2 s rides that out.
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

    /// Returns how many rounds a suspect gets if its machine is up: the timeout, and the grace period.
    pub(crate) fn grace_rounds(&self) -> u32 {
        let rounds = GRACE_PERIOD.as_micros() / self.round_time().as_micros().max(1);
        ROUNDS.saturating_add(u32::try_from(rounds).unwrap_or(u32::MAX))
    }
}
