//! Checks that a strategy or a connector runs for `cluster-host doctor`.
//!
//! During a diagnosis, an instance calls `diagnose` instead of `run` or `start`, so it doesn't announce or connect
//! anything. It returns the checks as JSON in its exit reason.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The most checks that one diagnosis can return. Any further ones are dropped.
pub const CHECKS_MAX: usize = 64;

/// The result of one check, with a suggested fix.
///
/// Name the addresses, files and responses involved in the message, and suggest a command or an edit as the fix. Keep
/// secrets out of both.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{Check, CheckResult};
///
/// let checks = [
///     Check::pass("address", "10.0.0.7:9000"),
///     Check::fail("tcp", "10.0.0.7:9000: connection refused", "start the service on 10.0.0.7"),
///     Check::skipped("cookie", "there is no connection"),
/// ];
/// let worst = checks.iter().max_by_key(|check| check.result).ok_or("no checks")?;
/// assert_eq!((worst.name.as_str(), worst.result), ("tcp", CheckResult::Fail));
/// assert!(worst.help.is_some() && checks[0].help.is_none());
/// # Ok::<(), &'static str>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Check {
    /// A one- or two-word name, such as `epmd`, `multicast` or `cookie`.
    pub name: String,
    /// How the check turned out.
    pub result: CheckResult,
    /// What the check found, in one sentence.
    pub message: String,
    /// How to fix the problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

/// The verdict of a [`Check`], ordered from least to most severe.
///
/// # Examples
///
/// ```
/// use cluster_sdk::CheckResult;
///
/// assert!(CheckResult::Skipped < CheckResult::Pass && CheckResult::Warn < CheckResult::Fail);
/// assert_eq!(CheckResult::Warn.to_string(), "warn");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckResult {
    /// The check didn't run, or was inconclusive.
    Skipped,
    /// The check found no problem.
    Pass,
    /// The check passed, but found an unusual or risky setting.
    Warn,
    /// The check found a problem.
    Fail,
}

impl Check {
    /// Creates a check that found no problem.
    #[must_use]
    pub fn pass(name: &str, message: impl Into<String>) -> Self {
        Self { name: name.to_owned(), result: CheckResult::Pass, message: message.into(), help: None }
    }

    /// Creates a check that didn't run or was inconclusive. Say why in the message.
    #[must_use]
    pub fn skipped(name: &str, message: impl Into<String>) -> Self {
        Self { result: CheckResult::Skipped, ..Self::pass(name, message) }
    }

    /// Creates a check that found an unusual or risky setting.
    #[must_use]
    pub fn warn(name: &str, message: impl Into<String>, help: impl Into<String>) -> Self {
        Self { result: CheckResult::Warn, help: Some(help.into()), ..Self::pass(name, message) }
    }

    /// Creates a check that found a problem.
    #[must_use]
    pub fn fail(name: &str, message: impl Into<String>, help: impl Into<String>) -> Self {
        Self { result: CheckResult::Fail, help: Some(help.into()), ..Self::pass(name, message) }
    }
}

impl CheckResult {
    /// Returns the name used in JSON and tables: `skipped`, `pass`, `warn` or `fail`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Skipped => "skipped",
            Self::Pass => "pass",
            Self::Warn => "warn",
            Self::Fail => "fail",
        }
    }
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plugins in other languages write this JSON.
    #[test]
    fn checks_have_a_stable_json_form() {
        let checks = [Check::fail("epmd", "no answer", "start it"), Check::pass("cookie", "read")];
        assert_eq!(
            serde_json::to_string(&checks).unwrap(),
            concat!(
                r#"[{"name":"epmd","result":"fail","message":"no answer","help":"start it"},"#,
                r#"{"name":"cookie","result":"pass","message":"read"}]"#
            )
        );
    }
}
