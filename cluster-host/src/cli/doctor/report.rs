//! `doctor`'s report: all checks in order, and a summary of the first failure.

use cluster_sdk::{Check, CheckResult};

use crate::text::joined;

/// The phase that a check belongs to. An early failure is usually the cause of those in later phases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Config,
    Plugin,
    NodeName,
    Interfaces,
    Discovery,
    /// Preconditions shared by all of a topology's connections.
    Connector,
    Resolution,
    Connection,
    Daemon,
    /// The health that the daemon reports for its topologies.
    Topologies,
    Services,
    Clocks,
}

/// What a check is about: the daemon, a topology, or a node in a topology.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Subject {
    pub(super) topology: Option<String>,
    pub(super) node: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) subject: Subject,
    pub(super) check: Check,
    phase: Phase,
}

#[derive(Debug, Default)]
pub(super) struct Report(Vec<Entry>);

impl Subject {
    pub(super) fn topology(name: &str) -> Self {
        Self { topology: Some(name.to_owned()), node: None }
    }

    pub(super) fn node(&self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self.clone() }
    }

    /// Returns `shop, b@10.0.0.7`, or an empty string for the daemon.
    pub(super) fn text(&self) -> String {
        joined(self.topology.iter().chain(&self.node), ", ")
    }

    /// Returns ` (shop, b@10.0.0.7)`, or an empty string for the daemon.
    pub(super) fn suffix(&self) -> String {
        let text = self.text();
        if text.is_empty() { text } else { format!(" ({text})") }
    }
}

impl Report {
    pub(super) fn add(&mut self, phase: Phase, subject: &Subject, check: Check) {
        // Strategies and connectors compare clocks too.
        let phase = if check.name == "clocks" { Phase::Clocks } else { phase };
        self.0.push(Entry { subject: subject.clone(), check, phase });
    }

    /// Adds several checks of one subject.
    pub(super) fn add_all(
        &mut self,
        phase: Phase,
        subject: &Subject,
        checks: impl IntoIterator<Item = Check>,
    ) {
        for check in checks {
            self.add(phase, subject, check);
        }
    }

    /// Adds a check that is about no particular topology or node.
    pub(super) fn add_general(&mut self, phase: Phase, check: Check) {
        self.add(phase, &Subject::default(), check);
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Returns whether the report has a check with this name.
    pub(super) fn has(&self, check: &str) -> bool {
        self.0.iter().any(|entry| entry.check.name == check)
    }

    pub(super) fn has_failure(&self, subject: &Subject) -> bool {
        self.0.iter().any(|entry| entry.subject == *subject && entry.check.result == CheckResult::Fail)
    }

    /// Sorts the checks by phase, preserving their order within each phase.
    pub(super) fn sort(&mut self) {
        self.0.sort_by_key(|entry| entry.phase);
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.0
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.0.iter().all(|entry| entry.check.result != CheckResult::Fail)
    }

    /// Returns the first failed check or, if none failed, the first warning.
    fn first_failure(&self) -> Option<&Entry> {
        let first = |result| self.0.iter().find(move |entry| entry.check.result == result);
        first(CheckResult::Fail).or_else(|| first(CheckResult::Warn))
    }

    /// Sums up the first failed check, its details and its fix in one sentence.
    pub(super) fn summary(&self) -> String {
        let Some(Entry { subject, check, .. }) = self.first_failure() else {
            let passed = self.0.iter().filter(|entry| entry.check.result == CheckResult::Pass).count();
            return format!("no check failed: {passed} passed, {} skipped.", self.0.len() - passed);
        };
        let begin =
            if self.is_healthy() { "no check failed, but there is a warning" } else { "check failed" };
        let subject = subject.suffix();
        let name = &check.name;
        let details = check.message.lines().next().unwrap_or_default();
        let fix = match check.help.as_deref().map(str::trim) {
            None => String::new(),
            Some(fix) if fix.contains('\n') => format!("; to fix it: see \"to fix {name}\" above"),
            Some(fix) => format!("; to fix it: {fix}"),
        };
        let sentence =
            format!("{begin}: {name}{subject}: {}{fix}", details.trim_end_matches(['.', ':', ' ']));
        if sentence.ends_with(['.', '?']) { sentence } else { sentence + "." }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(checks: impl IntoIterator<Item = (Phase, Check)>) -> Report {
        let mut report = Report::default();
        for (phase, check) in checks {
            report.add(phase, &Subject::topology("t").node("b@h"), check);
        }
        report.sort();
        report
    }

    #[test]
    fn summarizes_the_first_failure_in_the_order_of_the_phases() {
        let passed = report([
            (Phase::Connection, Check::pass("tcp", "x")),
            (Phase::Clocks, Check::skipped("clocks", "y")),
        ]);
        assert_eq!(passed.summary(), "no check failed: 1 passed, 1 skipped.");
        let warned = report([(Phase::Connection, Check::warn("tcp", "slow.", "wait"))]);
        assert!(warned.is_healthy());
        assert_eq!(
            warned.summary(),
            "no check failed, but there is a warning: tcp (t, b@h): slow; to fix it: wait."
        );
        let failed = report([
            (Phase::Connection, Check::fail("tcp", "refused", "start it")),
            (Phase::NodeName, Check::warn("name", "odd", "rename")),
            (Phase::Discovery, Check::fail("discovery", "denied", "Apply:\na: b")),
        ]);
        assert!(!failed.is_healthy());
        assert_eq!(
            failed.summary(),
            "check failed: discovery (t, b@h): denied; to fix it: see \"to fix discovery\" above."
        );
    }
}
