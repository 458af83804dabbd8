//! Whether a strategy's or connector's plugin can run, which a new node's readiness waits for.
//!
//! There are too many ways to fail to list them all, and one is to say nothing. So the plugin has to show that it runs.

/// What an instance has shown since it was configured. Restarting it changes nothing.
///
/// | state | leaves it on | for |
/// |---|---|---|
/// | `Unknown` | a sign of life, or work | `Runs` |
/// | any | a breakdown | `Broken` |
/// | `Broken` | work | `Runs` |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fitness {
    Unknown,
    Runs,
    /// Signs of life no longer count, because a plugin in a crash loop gives some before each crash.
    Broken,
}

/// Something that an instance has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// A strategy is waiting for its source, or has reported an error. That may well be the source's fault.
    Life,
    /// A strategy has reported nodes, or a connector has answered.
    Work,
    /// It was refused, crashed, panicked or had to be killed.
    Breakdown,
}

impl Fitness {
    pub(crate) fn after(self, sign: Sign) -> Self {
        match (self, sign) {
            (_, Sign::Breakdown) | (Self::Broken, Sign::Life) => Self::Broken,
            (_, Sign::Work | Sign::Life) => Self::Runs,
        }
    }
}
