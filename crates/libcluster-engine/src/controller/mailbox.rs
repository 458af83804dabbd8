//! The queue of plugin events waiting for the controller.
//!
//! Plugins call in from their own threads, and each has a [backlog](super::backlog) that limits what it adds. A strategy's reports stay in order, and none is
//! dropped in favor of a later one. Even a complete list can't replace an earlier report, because it only
//! shows that a node is missing, and not that it has left.

use std::{collections::BTreeMap, task::Waker};

use cluster_core::{Completeness, Health, Report, membership::ConnectorInput};
use cluster_types::{LocalReport, plugin::InstanceStatus};
use parking_lot::Mutex;

use super::{backlog::Share, spec::PluginId};
use crate::{proof_of_running::Sign, restart::ExitReason};

/// An event from an instance. Node reports have their own queue.
#[derive(Debug)]
pub(crate) enum PluginEvent {
    Status(InstanceStatus),
    Connector(ConnectorInput),
    /// The local node's state.
    Local(LocalReport),
    Exited(ExitReason),
}

impl PluginEvent {
    /// Returns what this event shows about the plugin that sent it.
    pub(crate) fn sign(&self, sender: &PluginId) -> Option<Sign> {
        match (sender, self) {
            // A strategy may exit merely because its source is down. A connector has no source, so any exit is a
            // breakdown.
            (_, Self::Exited(ExitReason::BrokeDown(_))) | (PluginId::Connector(_), Self::Exited(_)) => {
                Some(Sign::Breakdown)
            }
            // `Starting` proves nothing, because a plugin that will never work reports that too.
            (PluginId::Strategy(_), Self::Status(status)) if status.health != Health::Starting => {
                Some(Sign::Activity)
            }
            // Each connector is asked for its connections when it starts, so there's no need to wait for a node.
            (PluginId::Connector(_), Self::Connector(_) | Self::Local(_)) => Some(Sign::Work),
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
    pub(crate) reports: BTreeMap<PluginId, PendingReports>,
    /// Each event comes with the serial number of the start that sent it.
    pub(crate) events: Vec<(u64, PluginEvent)>,
    /// How many connection changes were dropped.
    pub(crate) dropped: u64,
    /// Keep these until everything has been handled, since it takes memory for that long.
    pub(crate) shares: Vec<Share>,
}

/// The reports from one start of a strategy.
#[derive(Debug)]
pub(crate) struct PendingReports {
    pub(crate) start: u64,
    pub(crate) reports: Vec<Report>,
}

impl PendingReports {
    /// Returns what these reports show about their strategy.
    pub(crate) fn sign(&self) -> Sign {
        if self.reports.iter().all(is_placeholder) { Sign::Activity } else { Sign::Work }
    }
}

/// Whether a report says nothing. Many strategies begin with an empty partial list, before they have done anything.
pub(super) fn is_placeholder(report: &Report) -> bool {
    match report {
        Report::Reset(view) => view.completeness == Completeness::Partial && view.nodes.is_empty(),
        Report::Apply(_) => false,
    }
}

impl Mailbox {
    /// Creates a mailbox that wakes `waker` whenever something is added.
    pub(crate) fn new(waker: Waker) -> Self {
        Self { queue: Mutex::default(), waker }
    }

    /// Adds a report.
    pub(crate) fn report(&self, sender: &PluginId, start: u64, report: Report, share: Share) {
        let mut queue = self.queue.lock();
        let new = || PendingReports { start, reports: Vec::new() };
        let pending = queue.reports.entry(sender.clone()).or_insert_with(new);

        // Only the latest start counts, and an instance that is being replaced can still report.
        if pending.start > start {
            return;
        }
        if pending.start < start {
            *pending = new();
        }

        pending.reports.push(report);
        queue.shares.push(share);
        drop(queue);
        self.waker.wake_by_ref();
    }

    /// Adds an event.
    pub(crate) fn push(&self, start: u64, event: PluginEvent, share: Share) {
        let mut queue = self.queue.lock();
        queue.events.push((start, event));
        queue.shares.push(share);
        drop(queue);
        self.waker.wake_by_ref();
    }

    /// Counts a change of connections for which there was no room.
    pub(crate) fn count_dropped(&self) {
        self.queue.lock().dropped += 1;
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
    use crate::controller::backlog::Backlog;

    fn share() -> Share {
        std::sync::Arc::<Backlog>::default().add(0)
    }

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
        let (mailbox, topology) =
            (Mailbox::new(Waker::noop().clone()), PluginId::Strategy("t".parse().unwrap()));
        let left = Changes::default().with_removals([Node::try_new("a@h").unwrap()]);
        let reports = [view(&["a@h", "b@h"]), Report::Apply(left), view(&["b@h"])];
        for report in &reports {
            mailbox.report(&topology, 1, report.clone(), share());
        }
        assert_eq!(drained(&mailbox), reports);
    }

    #[test]
    fn only_a_real_answer_shows_that_a_strategy_works() {
        let sign = |report| PendingReports { start: 1, reports: vec![report] }.sign();
        assert_eq!(sign(Report::Reset(View::partial([]))), Sign::Activity);
        assert_eq!(sign(view(&[])), Sign::Work);
    }

    #[test]
    fn a_strategy_shows_no_life_by_starting_or_by_exiting() {
        let sign = |event: PluginEvent| event.sign(&PluginId::Strategy("t".parse().unwrap()));
        let status = |health| PluginEvent::Status(InstanceStatus::new(health, None));
        assert_eq!(sign(status(Health::Starting)), None);
        assert_eq!(sign(PluginEvent::Exited(ExitReason::Failed("bad".into()))), None);
        assert_eq!(sign(status(Health::Degraded)), Some(Sign::Activity));
    }

    /// Reports of an earlier start of the strategy are dropped once the later start has reported.
    #[test]
    fn a_later_start_replaces_an_earlier_one() {
        let (mailbox, topology) =
            (Mailbox::new(Waker::noop().clone()), PluginId::Strategy("t".parse().unwrap()));
        for (start, name) in [(1, "a@h"), (2, "b@h"), (1, "c@h")] {
            mailbox.report(&topology, start, view(&[name]), share());
        }
        assert_eq!(drained(&mailbox), [view(&["b@h"])]);
    }
}
