//! A daemon's CPU quota, enforced as Linux's scheduler does: the daemon runs at full speed until it has used its share of
//! a period, and then not at all until the next one.

use std::time::Duration;

// What a daemon's work costs, roughly as measured on a server processor.
const WAKE_TIME: Duration = Duration::from_micros(150);
const DATAGRAM_TIME: Duration = Duration::from_micros(35);
const DISCARD_TIME: Duration = Duration::from_micros(3);
const PORT_TEST_TIME: Duration = Duration::from_micros(80);
const FINDING_TIME: Duration = Duration::from_micros(150);

/// The usual period, and the smallest quota. Below 10 millicores, the period has to be longer.
const PERIOD: Duration = Duration::from_millis(100);
const QUOTA_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(crate) struct Cpu {
    period: Duration,
    quota: Duration,
    /// The start of the current period, and the time used since. It may exceed the quota, which later periods pay for.
    period_start: Duration,
    used: Duration,
}

/// What a daemon has done since it woke up.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CpuUsage {
    /// Datagrams that it has read or sent.
    pub(crate) datagrams: u32,
    pub(crate) discarded: u32,
    pub(crate) port_tests: u32,
    pub(crate) findings: u32,
}

impl Cpu {
    pub(crate) fn new(millicores: u32, period_start: Duration) -> Self {
        let period = PERIOD.max(QUOTA_MIN * 1_000 / millicores);
        Self { period, quota: period * millicores / 1_000, period_start, used: Duration::ZERO }
    }

    pub(crate) fn spend(&mut self, work: CpuUsage, now: Duration) {
        while self.period_start + self.period <= now {
            self.period_start += self.period;
            self.used = self.used.saturating_sub(self.quota);
        }

        self.used += WAKE_TIME
            + DATAGRAM_TIME * work.datagrams
            + DISCARD_TIME * work.discarded
            + PORT_TEST_TIME * work.port_tests
            + FINDING_TIME * work.findings;
    }

    /// Returns the time from which the daemon can run again.
    pub(crate) fn resumes_at(&self) -> Duration {
        let periods = u32::try_from(self.used.as_nanos() / self.quota.as_nanos()).unwrap_or(u32::MAX);
        self.period_start + self.period * periods
    }
}
