//! `doctor`'s report: all checks in order, and a summary of the first failure.

use cluster_core::{NodeName, TopologyName};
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
    /// The note that the remaining checks couldn't run.
    Rest,
}

/// A check, and what it is about: the daemon, a topology, or a node.
pub(super) struct ReportEntry {
    pub(super) topology: Option<TopologyName>,
    pub(super) node: Option<NodeName>,
    pub(super) phase: Phase,
    pub(super) check: Check,
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) entries: Vec<ReportEntry>,
}

impl ReportEntry {
    /// Returns `shop, b@10.0.0.7`, or an empty string for the daemon.
    pub(super) fn subject(&self) -> String {
        let topology = self.topology.iter().map(TopologyName::as_str);
        joined(topology.chain(self.node.iter().map(NodeName::as_str)), ", ")
    }

    /// Returns `tcp (shop, b@10.0.0.7)`, or only the check's name for the daemon.
    pub(super) fn title(&self) -> String {
        match self.subject().as_str() {
            "" => self.check.name.clone(),
            subject => format!("{} ({subject})", self.check.name),
        }
    }
}

impl Report {
    /// Adds a check that is about no particular node.
    pub(super) fn add(&mut self, phase: Phase, check: Check) {
        self.entries.push(ReportEntry { topology: None, node: None, phase, check });
    }

    pub(super) fn add_for_node(&mut self, node: &NodeName, phase: Phase, check: Check) {
        self.entries.push(ReportEntry { topology: None, node: Some(node.clone()), phase, check });
    }

    /// Sorts the checks by phase, preserving their order within each phase.
    pub(super) fn sort(&mut self) {
        // Strategies and connectors compare clocks too.
        self.entries
            .sort_by_key(|entry| if entry.check.name == "clocks" { Phase::Clocks } else { entry.phase });
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.with_result(CheckResult::Fail).next().is_none()
    }

    pub(super) fn with_result(&self, result: CheckResult) -> impl Iterator<Item = &ReportEntry> {
        self.entries.iter().filter(move |entry| entry.check.result == result)
    }

    /// Sums up the first failed check, its details and its fix in one sentence.
    pub(super) fn summary(&self) -> String {
        let Some(entry) =
            self.with_result(CheckResult::Fail).chain(self.with_result(CheckResult::Warn)).next()
        else {
            let passed = self.with_result(CheckResult::Pass).count();
            return format!("no check failed: {passed} passed, {} skipped.", self.entries.len() - passed);
        };
        let begin =
            if self.is_healthy() { "no check failed, but there is a warning" } else { "check failed" };
        let Check { name, message, help, .. } = &entry.check;
        let details = message.lines().next().unwrap_or_default();
        let fix = match help.as_deref().map(str::trim) {
            None => String::new(),
            Some(fix) if fix.contains('\n') => format!("; to fix it: see \"to fix {name}\" above"),
            Some(fix) => format!("; to fix it: {fix}"),
        };
        let sentence =
            format!("{begin}: {}: {}{fix}", entry.title(), details.trim_end_matches(['.', ':', ' ']));
        if sentence.ends_with(['.', '?']) { sentence } else { sentence + "." }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(checks: impl IntoIterator<Item = (Phase, Check)>) -> Report {
        let mut report = Report::default();
        for (phase, check) in checks {
            report.entries.push(ReportEntry {
                topology: "t".parse().ok(),
                node: "b@h".parse().ok(),
                phase,
                check,
            });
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
