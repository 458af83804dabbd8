//! Settings of the failure detector.

use std::time::Duration;

/// Settings of a [`Detector`](crate::Detector).
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Time from a late ack to the result. A network outage that is shorter is not reported.
    pub timeout: Duration,
    /// First of the [`PORTS`](crate::PORTS) ports at which daemons receive.
    pub port: u16,
    /// Seed for the choice of witnesses.
    pub seed: u64,
}
