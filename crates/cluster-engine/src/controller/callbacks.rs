//! Receives the calls that a running plugin instance makes from its own threads.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use cluster_core::{
    Health, NodeName, Reason, Report, TopologyName,
    membership::{ConnectorInput, OperationId, Outcome},
};
use cluster_types::{
    LocalReport, ReportError,
    plugin::{ConnectionChange, Exit, ExitKind, HostCallbacks, InstanceStatus, LogRecord, OperationOutcome},
};
use parking_lot::Mutex;

use super::{
    context::Context,
    mailbox::{InstanceEvent, Mailbox},
    spec::{InstanceId, InstanceSpec},
};
use crate::{restart::ExitReason, status::SharedStatus};

/// The callbacks for one start of an instance. They queue events in the controller's mailbox, and never
/// block.
#[derive(Debug)]
pub(crate) struct InstanceCallbacks {
    id: InstanceId,
    /// The serial number of this start.
    start: u64,
    label: String,
    topologies: Mutex<Vec<TopologyName>>,
    mailbox: Arc<Mailbox>,
    status: Arc<SharedStatus>,
    /// The `List` operation that the next list of connections answers, or 0 if there is none.
    list_operation: AtomicU64,
    /// Whether the last status was `denied`. An instance that then fails has failed for that reason.
    is_denied: AtomicBool,
}

impl InstanceCallbacks {
    pub(crate) fn new(spec: &InstanceSpec, start: u64, ctx: &Context) -> Self {
        Self {
            id: spec.id.clone(),
            start,
            label: spec.label(),
            topologies: Mutex::new(spec.topologies.clone()),
            mailbox: Arc::clone(&ctx.mailbox),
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

    fn push(&self, event: InstanceEvent) {
        self.mailbox.push(self.start, event);
    }
}

impl HostCallbacks for InstanceCallbacks {
    fn log(&self, record: &LogRecord<'_>) {
        record.emit(&self.label);
    }

    fn report(&self, report: Report) -> Result<(), ReportError> {
        // Only strategies discover nodes.
        let InstanceId::Strategy(topology) = &self.id else {
            return Err(ReportError::HostFailed);
        };
        self.mailbox.report(topology, self.start, report)
    }

    fn status(&self, status: InstanceStatus) {
        for topology in self.topologies.lock().iter() {
            self.status.record_counters(topology, &status.counters);
        }
        self.is_denied.store(status.health == Health::Denied, Ordering::SeqCst);
        self.push(InstanceEvent::Status(status));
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
        self.push(InstanceEvent::Connector(ConnectorInput::Completed {
            operation: OperationId(op),
            outcome,
        }));
    }

    fn connection(&self, change: ConnectionChange) {
        let ConnectionChange { generation, node, up, reason, .. } = change;
        let state = if up {
            Ok(())
        } else {
            Err(reason.unwrap_or_else(|| "the connector reported the loss without a reason".into()))
        };
        self.push(InstanceEvent::Connector(ConnectorInput::Changed { generation, node, state }));
    }

    fn connections(&self, generation: u64, nodes: Vec<NodeName>) {
        // The list carries no operation ID of its own, so pair it with the request, if there was one.
        let operation = self.list_operation.swap(0, Ordering::SeqCst);
        let operation = (operation != 0).then_some(OperationId(operation));
        let nodes = nodes.into_iter().collect();
        self.push(InstanceEvent::Connector(ConnectorInput::Listed { generation, operation, nodes }));
    }

    fn availability(&self, available: Result<(), Reason>) {
        self.push(InstanceEvent::Connector(ConnectorInput::Availability(available)));
    }

    fn local(&self, report: LocalReport) {
        self.push(InstanceEvent::Local(report));
    }

    fn broke_down(&self, exit: Exit) {
        self.push(InstanceEvent::Exited(match exit.kind {
            // It had to be killed after we asked it to stop.
            ExitKind::Finished | ExitKind::Stopped => ExitReason::Finished,
            ExitKind::Failed | ExitKind::Panicked => ExitReason::BrokeDown(exit.into()),
        }));
    }

    fn exited(&self, exit: Exit) {
        self.push(InstanceEvent::Exited(match exit.kind {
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

    fn callbacks() -> InstanceCallbacks {
        InstanceCallbacks {
            id: InstanceId::Connector(ConnectorId(1)),
            start: 1,
            label: String::new(),
            topologies: Mutex::default(),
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
            assert!(matches!(event, InstanceEvent::Exited(exit) if exit.reason().is_denied() == is_denied));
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
        assert!(matches!(event, InstanceEvent::Connector(ConnectorInput::Listed { operation: None, .. })));
    }
}
