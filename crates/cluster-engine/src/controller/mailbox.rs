//! The queue of plugin events waiting for the controller.
//!
//! Plugins call in from their own threads, and never block. A strategy's reports stay in order, and none is
//! dropped in favor of a later one. Even a complete list can't replace an earlier report, because it only
//! shows that a node is missing, and not that it has left.

use std::{collections::BTreeMap, task::Waker};

use cluster_core::{Completeness, Health, Report, TopologyName, membership::ConnectorInput};
use cluster_types::{LocalReport, ReportError, plugin::InstanceStatus};
use parking_lot::Mutex;

use super::spec::InstanceId;
use crate::{fitness::Sign, restart::ExitReason};

/// How many nodes may wait in one topology's reports. A report that doesn't fit is refused, unless it's the
/// only one.
pub(crate) const PENDING_NODES_MAX: usize = 200_000;
/// How many other events may wait. Beyond that, connection changes and lists of connections are dropped.
pub(crate) const PENDING_EVENTS_MAX: usize = 200_000;

/// An event from an instance. Node reports have their own queue.
#[derive(Debug)]
pub(crate) enum InstanceEvent {
    Status(InstanceStatus),
    Connector(ConnectorInput),
    /// The local node's state.
    Local(LocalReport),
    Exited(ExitReason),
}

impl InstanceEvent {
    /// Returns what this event shows about the plugin that sent it.
    pub(crate) fn sign(&self, sender: &InstanceId) -> Option<Sign> {
        match (sender, self) {
            // A strategy may exit because its source is down, but a connector has no such excuse.
            (_, Self::Exited(ExitReason::BrokeDown(_))) | (InstanceId::Connector(_), Self::Exited(_)) => {
                Some(Sign::Breakdown)
            }
            // A plugin that will never work can say that it's starting, too.
            (InstanceId::Strategy(_), Self::Status(status)) if status.health != Health::Starting => {
                Some(Sign::Life)
            }
            // Each connector is asked for its connections when it starts, so there's no need to wait for a node.
            (InstanceId::Connector(_), Self::Connector(_) | Self::Local(_)) => Some(Sign::Work),
            _ => None,
        }
    }
}

/// The reports and events waiting for the controller.
#[derive(Debug)]
pub(crate) struct Mailbox {
    queue: Mutex<Drained>,
    waker: Waker,
}

/// The mailbox's contents. Reports are handled before events.
#[derive(Debug, Default)]
pub(crate) struct Drained {
    pub(crate) reports: BTreeMap<TopologyName, PendingReports>,
    /// Each event comes with the serial number of the start that sent it.
    pub(crate) events: Vec<(u64, InstanceEvent)>,
    /// How many connection changes were dropped.
    pub(crate) dropped: u64,
}

/// The reports from one start of a strategy.
#[derive(Debug)]
pub(crate) struct PendingReports {
    pub(crate) start: u64,
    pub(crate) reports: Vec<Report>,
    nodes: usize,
}

impl PendingReports {
    /// Returns what these reports show about their strategy. Many begin with an empty partial list, before they have
    /// done anything.
    pub(crate) fn sign(&self) -> Sign {
        let is_placeholder = |report: &Report| match report {
            Report::Reset(view) => view.completeness == Completeness::Partial && view.nodes.is_empty(),
            Report::Apply(_) => false,
        };
        if self.reports.iter().all(is_placeholder) { Sign::Life } else { Sign::Work }
    }
}

impl Mailbox {
    /// Creates a mailbox that wakes `waker` whenever something is added.
    pub(crate) fn new(waker: Waker) -> Self {
        Self { queue: Mutex::default(), waker }
    }

    /// Adds a report, unless too many are waiting already.
    pub(crate) fn report(
        &self,
        topology: &TopologyName,
        start: u64,
        report: Report,
    ) -> Result<(), ReportError> {
        let mut queue = self.queue.lock();
        let new = || PendingReports { start, reports: Vec::new(), nodes: 0 };
        let pending = queue.reports.entry(topology.clone()).or_insert_with(new);

        // Only the latest start counts, and an instance that is being replaced can still report.
        if pending.start > start {
            return Ok(());
        }
        if pending.start < start {
            *pending = new();
        }

        let nodes = match &report {
            Report::Reset(view) => view.nodes.len(),
            Report::Apply(changes) => changes.upserts.len() + changes.removals.len() + changes.silent.len(),
        };
        let nodes = pending.nodes.saturating_add(nodes);
        if nodes > PENDING_NODES_MAX && !pending.reports.is_empty() {
            return Err(ReportError::TooMany);
        }

        pending.nodes = nodes;
        pending.reports.push(report);
        drop(queue);
        self.waker.wake_by_ref();
        Ok(())
    }

    /// Adds an event.
    pub(crate) fn push(&self, start: u64, event: InstanceEvent) {
        let mut queue = self.queue.lock();

        // The next list of connections makes up for these. Nothing would repeat an exit or a completed
        // operation.
        let can_be_dropped = matches!(
            event,
            InstanceEvent::Connector(ConnectorInput::Changed { .. } | ConnectorInput::Listed { .. })
        );
        if can_be_dropped && queue.events.len() >= PENDING_EVENTS_MAX {
            queue.dropped += 1;
        } else {
            queue.events.push((start, event));
        }
        drop(queue);
        self.waker.wake_by_ref();
    }

    /// Takes everything that's waiting.
    pub(crate) fn drain(&self) -> Drained {
        std::mem::take(&mut *self.queue.lock())
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::{Changes, Node, View};

    use super::*;

    fn view(names: &[&str]) -> Report {
        Report::Reset(View::complete(names.iter().map(|name| Node::try_new(name).unwrap())))
    }

    fn drained(mailbox: &Mailbox) -> Vec<Report> {
        mailbox.drain().reports.into_values().flat_map(|pending| pending.reports).collect()
    }

    /// The removal of a node has to arrive even if the next complete list does not contain the node either.
    /// Without it, the node would only be missing, and would stay a member for ten seconds.
    #[test]
    fn a_complete_list_replaces_no_earlier_changes() {
        let (mailbox, topology) = (Mailbox::new(Waker::noop().clone()), TopologyName::try_new("t").unwrap());
        let left = Changes::default().with_removals([Node::try_new("a@h").unwrap()]);
        let reports = [view(&["a@h", "b@h"]), Report::Apply(left), view(&["b@h"])];
        for report in &reports {
            mailbox.report(&topology, 1, report.clone()).unwrap();
        }
        assert_eq!(drained(&mailbox), reports);
    }

    #[test]
    fn only_a_real_answer_shows_that_a_strategy_works() {
        let sign = |report| PendingReports { start: 1, reports: vec![report], nodes: 0 }.sign();
        assert_eq!(sign(Report::Reset(View::partial([]))), Sign::Life);
        assert_eq!(sign(view(&[])), Sign::Work);
    }

    #[test]
    fn a_strategy_shows_no_life_by_starting_or_by_exiting() {
        let sign = |event: InstanceEvent| event.sign(&InstanceId::Strategy("t".parse().unwrap()));
        let status = |health| InstanceEvent::Status(InstanceStatus::new(health, None));
        assert_eq!(sign(status(Health::Starting)), None);
        assert_eq!(sign(InstanceEvent::Exited(ExitReason::Failed("bad".into()))), None);
        assert_eq!(sign(status(Health::Degraded)), Some(Sign::Life));
    }

    /// Reports of an earlier start of the strategy are dropped once the later start has reported.
    #[test]
    fn a_later_start_replaces_an_earlier_one() {
        let (mailbox, topology) = (Mailbox::new(Waker::noop().clone()), TopologyName::try_new("t").unwrap());
        for (start, name) in [(1, "a@h"), (2, "b@h"), (1, "c@h")] {
            mailbox.report(&topology, start, view(&[name])).unwrap();
        }
        assert_eq!(drained(&mailbox), [view(&["b@h"])]);
    }

    /// The first waiting report may have any size. Further reports have to fit into the limit.
    #[test]
    fn refuses_reports_beyond_the_limit() {
        let (mailbox, topology) = (Mailbox::new(Waker::noop().clone()), TopologyName::try_new("t").unwrap());
        let names: Vec<String> = (0..=PENDING_NODES_MAX).map(|number| format!("n{number}@h")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        mailbox.report(&topology, 1, view(&names)).unwrap();
        mailbox.report(&topology, 1, view(&["a@h"])).unwrap_err();
        assert_eq!(drained(&mailbox).len(), 1);
        mailbox.report(&topology, 1, view(&["a@h"])).unwrap();
    }
}
