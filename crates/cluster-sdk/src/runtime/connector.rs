//! Runs a connector and its operations.

use std::{cell::RefCell, collections::HashMap, rc::Rc, time::Duration};

use cluster_types::Operation;
use cluster_types::Reason;
use tokio::{
    sync::mpsc,
    task::{AbortHandle, spawn_local, yield_now},
    time::{Instant, timeout_at},
};

use super::lifecycle::{Ended, until_stopped};
use crate::{
    authoring::{
        connector::{Connector, ConnectorContext, Outcome},
        context::Context,
        error_reason::error_reason,
    },
    interface::{panics::catch_async_panic, table::OutcomeCode},
};

/// A request to a connector.
#[derive(Debug)]
pub(crate) enum ConnectorRequest {
    Submit(Submitted),
    Cancel { op: u64 },
}

/// An operation, with its ID and its time limit.
#[derive(Debug)]
pub(crate) struct Submitted {
    pub(crate) op: u64,
    pub(crate) operation: Operation,
    pub(crate) allowed: Duration,
    pub(crate) deadline: Instant,
}

/// The operations in flight, by ID.
type InFlight = Rc<RefCell<HashMap<u64, AbortHandle>>>;

/// Runs a connector until it is stopped.
pub(crate) async fn serve<C: Connector>(
    config: C::Config,
    context: Context,
    mut requests: mpsc::UnboundedReceiver<ConnectorRequest>,
) -> Ended {
    let shared = context.shared();
    let ctx = ConnectorContext::new(context.clone());
    let mut started = None;
    let start = async {
        started = Some(C::start(config, ctx.clone()).await?);
        Ok(())
    };
    let ended = until_stopped(shared, start).await;
    let Some(connector) = started.map(Rc::new) else {
        return ended;
    };

    let in_flight = InFlight::default();
    let stop = loop {
        tokio::select! {
            biased;
            stop = shared.stop_requested() => break stop,
            Some(request) = requests.recv() => match request {
                ConnectorRequest::Submit(work) => begin(&connector, &ctx, &in_flight, work),
                ConnectorRequest::Cancel { op } => {
                    if let Some(task) = in_flight.borrow_mut().remove(&op) {
                        task.abort();
                    }
                }
            },
        }
    };
    for task in in_flight.borrow().values() {
        task.abort();
    }
    // An aborted task is only dropped when the runtime gets to it. Until then, it may hold something that `stop` needs.
    while Rc::strong_count(&connector) > 1 {
        yield_now().await;
    }

    let stopped = timeout_at(stop.deadline, connector.stop()).await;
    Ended::Stopped(stopped.is_err().then(|| "not done at the deadline".into()))
}

fn begin<C: Connector>(connector: &Rc<C>, ctx: &ConnectorContext, in_flight: &InFlight, work: Submitted) {
    if in_flight.borrow().contains_key(&work.op) {
        return; // Duplicate request: the first one sends the result.
    }
    let (op, connector, ctx) = (work.op, Rc::clone(connector), ctx.clone());
    let ended = Rc::clone(in_flight);
    let task = spawn_local(async move {
        let performed = catch_async_panic(perform(&*connector, &ctx, &work.operation));
        let (outcome, reason) = match timeout_at(work.deadline, performed).await {
            Ok(Ok(result)) => result,
            Ok(Err(panicked)) => {
                (OutcomeCode::UNREACHABLE, Some(format!("connector panicked: {panicked}").into()))
            }
            Err(_elapsed) => {
                (OutcomeCode::UNREACHABLE, Some(format!("no answer within {:?}", work.allowed).into()))
            }
        };

        // Remove it before sending the result, after which the daemon may reuse the ID.
        ended.borrow_mut().remove(&op);
        ctx.host().completed(op, outcome, reason.as_ref());
    });
    in_flight.borrow_mut().insert(op, task.abort_handle());
}

async fn perform<C: Connector>(
    connector: &C,
    ctx: &ConnectorContext,
    operation: &Operation,
) -> (OutcomeCode, Option<Reason>) {
    let outcome = match operation {
        Operation::Connect(node) => connector.connect(node).await,
        Operation::Disconnect(node) => connector.disconnect(node).await,
        Operation::DisconnectIfDead(node) => {
            connector.disconnect_if_dead(node).await;
            Outcome::Done
        }
        Operation::List => match connector.list().await {
            Ok(Some(nodes)) => {
                ctx.host().connections(ctx.newest_generation(), &nodes);
                Outcome::Done
            }
            Ok(None) => return (OutcomeCode::UNSUPPORTED, None),
            Err(err) => Outcome::Unreachable(error_reason(&err)),
        },
        _ => return (OutcomeCode::UNSUPPORTED, None),
    };
    match outcome {
        Outcome::Done => (OutcomeCode::DONE, None),
        Outcome::NotPartOfNetwork(reason) => (OutcomeCode::NOT_PART_OF_NETWORK, Some(reason)),
        Outcome::Retained(reason) if matches!(operation, Operation::Disconnect(_)) => {
            (OutcomeCode::RETAINED, Some(reason))
        }
        // Only a disconnect can retain a connection.
        Outcome::Unreachable(reason) | Outcome::Retained(reason) => (OutcomeCode::UNREACHABLE, Some(reason)),
    }
}
