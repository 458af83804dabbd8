//! Receives the calls that a running plugin instance makes from its own threads.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use cluster_core::{
    Health, NodeName, Reason, Report, TopologyName,
    membership::{ConnectorInput, OperationId, Outcome},
};
use cluster_types::{
    LocalReport, NodeList, ReportError,
    plugin::{
        CallLimits, ConnectionChange, Exit, ExitKind, HostCallbacks, InstanceStatus, LogRecord,
        OperationOutcome,
    },
};
use parking_lot::Mutex;

use super::{
    backlog::Backlog,
    context::Context,
    mailbox::{Mailbox, PluginEvent},
    spec::{PluginId, PluginSpec},
};
use crate::{restart::ExitReason, status::SharedStatus};

/// Roughly what a node or a name takes in the controller, besides its own bytes.
const NODE_BYTES: usize = 128;

/// The callbacks for one start of an instance. They queue events in the controller's mailbox.
#[derive(Debug)]
pub(crate) struct PluginCallbacks {
    id: PluginId,
    /// The serial number of this start.
    start: u64,
    label: String,
    topologies: Mutex<Vec<TopologyName>>,
    /// The sum of those topologies' `members_max`.
    members_max: AtomicUsize,
    mailbox: Arc<Mailbox>,
    backlog: Arc<Backlog>,
    status: Arc<SharedStatus>,
    /// The `List` operation that the next list of connections answers, or 0 if there is none.
    list_operation: AtomicU64,
    /// Whether the last status was `denied`. An instance that then fails has failed for that reason.
    is_denied: AtomicBool,
}

impl PluginCallbacks {
    pub(crate) fn new(spec: &PluginSpec, members_max: usize, start: u64, ctx: &Context) -> Self {
        Self {
            id: spec.id.clone(),
            start,
            label: spec.label(),
            topologies: Mutex::new(spec.topologies.clone()),
            members_max: AtomicUsize::new(members_max),
            mailbox: Arc::clone(&ctx.mailbox),
            backlog: Arc::default(),
            status: Arc::clone(&ctx.status),
            list_operation: AtomicU64::new(0),
            is_denied: AtomicBool::new(false),
        }
    }

    /// Makes the next list of connections the answer to this operation.
    pub(crate) fn expect_list(&self, operation: OperationId) {
        self.list_operation.store(operation.0, Ordering::SeqCst);
    }

    /// Sets the topologies that share this instance's counters.
    pub(crate) fn set_topologies(&self, topologies: &[TopologyName]) {
        topologies.clone_into(&mut self.topologies.lock());
    }

    pub(crate) fn set_members_max(&self, members_max: usize) {
        self.members_max.store(members_max, Ordering::Relaxed);
    }

    fn call_limits(&self) -> CallLimits {
        CallLimits::for_members(self.members_max.load(Ordering::Relaxed))
    }

    fn push(&self, event: PluginEvent) {
        self.mailbox.push(self.start, event, self.backlog.add(0));
    }

    /// Adds a change of connections, unless the controller has stalled. The next list of connections makes up for it,
    /// whereas nothing would repeat an exit or a completed operation.
    fn push_or_drop(&self, input: ConnectorInput, bytes: usize) {
        match self.backlog.try_add(bytes, self.call_limits().list_bytes_max) {
            Some(share) => self.mailbox.push(self.start, PluginEvent::Connector(input), share),
            None => self.mailbox.count_dropped(),
        }
    }
}

impl HostCallbacks for PluginCallbacks {
    fn limits(&self) -> Option<CallLimits> {
        Some(self.call_limits())
    }

    fn catch_up(&self, within: Duration) -> bool {
        self.backlog.wait(within)
    }

    fn log(&self, record: &LogRecord<'_>) {
        record.emit(&self.label);
    }

    fn report(&self, report: Report) -> Result<(), ReportError> {
        // Only strategies discover nodes.
        if matches!(self.id, PluginId::Connector(_)) {
            return Err(ReportError::HostFailed);
        }
        let size = |nodes: &NodeList| nodes.as_bytes().len() + nodes.len() * NODE_BYTES;
        let bytes = match &report {
            Report::Reset(view) => size(&view.nodes),
            Report::Apply(changes) => {
                size(&changes.upserts) + size(&changes.removals) + size(&changes.silent)
            }
        };
        let share =
            self.backlog.try_add(bytes, self.call_limits().list_bytes_max).ok_or(ReportError::Busy)?;
        self.mailbox.report(&self.id, self.start, report, share);
        Ok(())
    }

    fn status(&self, status: InstanceStatus) {
        for topology in self.topologies.lock().iter() {
            self.status.record_counters(topology, &status.counters);
        }
        self.is_denied.store(status.health == Health::Denied, Ordering::SeqCst);
        self.push(PluginEvent::Status(status));
    }

    fn completed(&self, op: u64, outcome: OperationOutcome) {
        // If this ends a request that got no list, the next list mustn't pass for its late answer.
        let _unchanged = self.list_operation.compare_exchange(op, 0, Ordering::SeqCst, Ordering::SeqCst);

        let outcome = match outcome {
            // A connector that can't list its connections has still answered the operation.
            OperationOutcome::Done | OperationOutcome::Unsupported => Outcome::Done,
            OperationOutcome::Unreachable(reason) | OperationOutcome::NotPartOfNetwork(reason) => {
                Outcome::Failed(reason)
            }
            OperationOutcome::Retained(reason) => Outcome::Retained(reason),
        };
        self.push(PluginEvent::Connector(ConnectorInput::Completed { operation: OperationId(op), outcome }));
    }

    fn connection(&self, change: ConnectionChange) {
        let ConnectionChange { generation, node, up, reason, .. } = change;
        let state = if up {
            Ok(())
        } else {
            Err(reason.unwrap_or_else(|| "the connector reported the loss without a reason".into()))
        };
        self.push_or_drop(ConnectorInput::Changed { generation, node, state }, 0);
    }

    fn connections(&self, generation: u64, nodes: Vec<NodeName>) {
        // The list carries no operation ID of its own, so pair it with the request, if there was one.
        let operation = self.list_operation.swap(0, Ordering::SeqCst);
        let operation = (operation != 0).then_some(OperationId(operation));
        let bytes = nodes.iter().map(|name| name.as_str().len() + NODE_BYTES).sum();
        let nodes = nodes.into_iter().collect();
        self.push_or_drop(ConnectorInput::Listed { generation, operation, nodes }, bytes);
    }

    fn availability(&self, available: Result<(), Reason>) {
        self.push(PluginEvent::Connector(ConnectorInput::Availability(available)));
    }

    fn local(&self, report: LocalReport) {
        self.push(PluginEvent::Local(report));
    }

    fn broke_down(&self, exit: Exit) {
        self.push(PluginEvent::Exited(match exit.kind {
            // It had to be killed after we asked it to stop.
            ExitKind::Finished | ExitKind::Stopped => ExitReason::Finished,
            ExitKind::Failed | ExitKind::Panicked => ExitReason::BrokeDown(exit.into()),
        }));
    }

    fn exited(&self, exit: Exit) {
        self.push(PluginEvent::Exited(match exit.kind {
            ExitKind::Finished | ExitKind::Stopped => ExitReason::Finished,
            ExitKind::Failed => {
                ExitReason::Failed(Reason::from(exit).with_denied(self.is_denied.load(Ordering::SeqCst)))
            }
            ExitKind::Panicked => ExitReason::BrokeDown(exit.into()),
        }));
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::membership::ConnectorId;

    use super::*;

    fn callbacks() -> PluginCallbacks {
        PluginCallbacks {
            id: PluginId::Connector(ConnectorId(1)),
            start: 1,
            label: String::new(),
            topologies: Mutex::default(),
            members_max: AtomicUsize::new(1_000),
            backlog: Arc::default(),
            mailbox: Arc::new(Mailbox::new(std::task::Waker::noop().clone())),
            status: Arc::default(),
            list_operation: AtomicU64::new(0),
            is_denied: AtomicBool::new(false),
        }
    }

    #[test]
    fn an_instance_that_fails_while_it_is_denied_has_failed_for_that_reason() {
        for (last, is_denied) in [(Health::Denied, true), (Health::Running, false)] {
            let callbacks = callbacks();
            callbacks.status(InstanceStatus::new(Health::Denied, None));
            callbacks.status(InstanceStatus::new(last, None));
            callbacks.exited(Exit { kind: ExitKind::Failed, reason: None });

            let (_, event) = callbacks.mailbox.drain().events.pop().unwrap();
            assert!(matches!(event, PluginEvent::Exited(exit) if exit.reason().is_denied() == is_denied));
        }
    }

    /// The membership discards the answer to a request that has ended.
    #[test]
    fn a_list_that_follows_a_failed_request_is_not_its_answer() {
        let callbacks = callbacks();
        callbacks.expect_list(OperationId(7));
        callbacks.completed(7, OperationOutcome::Unsupported);
        callbacks.connections(1, Vec::new());

        let (_, event) = callbacks.mailbox.drain().events.pop().unwrap();
        assert!(matches!(event, PluginEvent::Connector(ConnectorInput::Listed { operation: None, .. })));
    }
}
