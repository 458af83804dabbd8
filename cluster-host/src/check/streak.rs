//! Counts a health check's results in a row, and decides when they take the node down or bring it up.

use std::time::Duration;

use super::failure::FailureKind;
use crate::config::CheckConfig;

/// How soon a failed attempt is repeated while the daemon starts or stops, when there's no time for whole intervals.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How many checks in a row must fail by default.
const FAILURE_THRESHOLD_DEFAULT: u32 = 2;

/// A check's verdict, and the results in a row that speak against it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Streak {
    verdict: Verdict,
    failure_threshold: u32,
    success_threshold: u32,
    /// A refused connection fails the check at once, unless the user explicitly asked for several failures.
    pub(super) is_refusal_final: bool,
}

#[derive(Debug, Clone, Copy)]
enum Verdict {
    Passing { failures: u32 },
    Failing { passes: u32 },
}

impl Streak {
    /// Starts counting. An application that hasn't passed yet gets no tolerance, and one that has needs no new streak.
    pub(super) fn new(config: &CheckConfig, has_passed: bool) -> Self {
        let failure_threshold = config.failure_threshold.map_or(FAILURE_THRESHOLD_DEFAULT, Into::into);
        Self {
            verdict: if has_passed {
                Verdict::Passing { failures: 0 }
            } else {
                Verdict::Failing { passes: 0 }
            },
            failure_threshold,
            success_threshold: config.success_threshold.map_or(1, Into::into),
            is_refusal_final: config.failure_threshold.is_none() || failure_threshold == 1,
        }
    }

    pub(super) fn add_pass(&mut self) {
        self.verdict = match self.verdict {
            Verdict::Failing { passes } if passes + 1 < self.success_threshold => {
                Verdict::Failing { passes: passes + 1 }
            }
            _ => Verdict::Passing { failures: 0 },
        };
    }

    pub(super) fn add_failure(&mut self, kind: FailureKind) {
        self.verdict = match self.verdict {
            Verdict::Passing { failures }
                if !self.is_final(kind) && failures + 1 < self.failure_threshold =>
            {
                Verdict::Passing { failures: failures + 1 }
            }
            _ => Verdict::Failing { passes: 0 },
        };
    }

    /// Whether one failure of this kind takes the node down.
    pub(super) fn is_final(self, kind: FailureKind) -> bool {
        kind == FailureKind::Refused && self.is_refusal_final
    }

    /// Whether the check keeps the node down.
    pub(super) fn is_failing(self) -> bool {
        matches!(self.verdict, Verdict::Failing { .. })
    }
}
