//! Whether a strategy's or connector's plugin can run, which a new node's readiness waits for.
//!
//! There are too many ways to fail to list them all, and one is to say nothing. So the plugin has to show that it runs.

use std::time::{Duration, Instant};

/// How long a plugin that has broken down must then stay alive. One in a crash loop shows some life before each crash.
const PROBATION: Duration = Duration::from_secs(10);

/// What an instance has shown since it was configured. Restarting it changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProofOfRunning {
    /// It hasn't shown anything yet.
    Unknown,
    /// It has broken down, and shown nothing since.
    Broken,
    /// It counts as running from this time on, unless it breaks down.
    Runs { from: Instant },
}

/// Something that an instance has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// A strategy has sent a status or an empty partial list. Even an error may well be the source's fault.
    Activity,
    /// A strategy has reported nodes, or a connector has answered.
    Work,
    /// It was refused, crashed, panicked or had to be killed.
    Breakdown,
}

impl ProofOfRunning {
    pub(crate) fn after(self, sign: Sign, now: Instant) -> Self {
        match (self, sign) {
            (_, Sign::Breakdown) => Self::Broken,
            (Self::Broken, Sign::Activity) => Self::Runs { from: now + PROBATION },
            (Self::Runs { .. }, Sign::Activity) => self,
            (Self::Runs { from }, Sign::Work) => Self::Runs { from: from.min(now) },
            (Self::Unknown, Sign::Activity | Sign::Work) | (Self::Broken, Sign::Work) => {
                Self::Runs { from: now }
            }
        }
    }

    pub(crate) fn runs(self, now: Instant) -> bool {
        matches!(self, Self::Runs { from } if from <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    #[test]
    fn after_a_breakdown_a_plugin_has_to_work_or_stay_alive_for_10_s() {
        let now = clock::now().instant;
        let later = |seconds| now + Duration::from_secs(seconds);
        assert!(!ProofOfRunning::Unknown.runs(later(60)));
        assert!(ProofOfRunning::Unknown.after(Sign::Activity, now).runs(now));

        let restarted = ProofOfRunning::Unknown.after(Sign::Breakdown, now).after(Sign::Activity, now);
        assert_eq!([9, 10].map(|seconds| restarted.runs(later(seconds))), [false, true]);
        assert!(restarted.after(Sign::Work, later(1)).runs(later(1)));
        assert!(!restarted.after(Sign::Breakdown, later(1)).runs(later(60)));
    }
}
