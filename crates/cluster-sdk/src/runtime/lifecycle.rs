//! Runs an instance's work until it finishes or is stopped.

use std::{pin::pin, sync::atomic::Ordering};

use anyhow::Result;
use cluster_types::Reason;
use tokio::time::timeout_at;

use crate::authoring::{context::SharedState, error_reason::error_reason};

/// How an instance ended.
#[derive(Debug)]
pub(crate) enum Ended {
    /// It returned on its own.
    Returned(Result<()>),
    /// It finished a diagnosis, with the checks as JSON.
    Diagnosed(String),
    /// It was stopped. The reason is set if there was a problem.
    Stopped(Option<Reason>),
}

/// Runs `work` until it finishes or a stop is requested. If it has called
/// [`Context::stopping`](crate::Context::stopping), it may keep running until the deadline.
pub(crate) async fn until_stopped(shared: &SharedState, work: impl Future<Output = Result<()>>) -> Ended {
    let mut work = pin!(work);
    let stopped = |result: Result<()>| Ended::Stopped(result.err().map(|err| error_reason(&err)));
    let stop = tokio::select! {
        biased;
        result = &mut work => {
            let is_stopped = shared.stop.borrow().is_some();
            return if is_stopped { stopped(result) } else { Ended::Returned(result) };
        }
        stop = shared.stop_requested() => stop,
    };
    if !shared.awaits_stop.load(Ordering::SeqCst) {
        return Ended::Stopped(None);
    }
    match timeout_at(stop.deadline, work).await {
        Ok(result) => stopped(result),
        Err(_elapsed) => Ended::Stopped(Some("not done at the deadline".into())),
    }
}
