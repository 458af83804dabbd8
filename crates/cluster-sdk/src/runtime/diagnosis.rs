//! Runs a diagnosis instead of the instance's usual work.

use anyhow::Result;

use super::lifecycle::{Ended, until_stopped};
use crate::authoring::{
    context::SharedState,
    diagnosis::{CHECKS_MAX, Check},
};

/// Runs the checks until they are done or the instance is stopped.
pub(super) async fn run(shared: &SharedState, checks: impl Future<Output = Result<Vec<Check>>>) -> Ended {
    let mut json = String::new();
    let work = async {
        let mut checks = checks.await?;
        checks.truncate(CHECKS_MAX);
        json = serde_json::to_string(&checks)?;
        Ok(())
    };
    match until_stopped(shared, work).await {
        Ended::Returned(Ok(())) => Ended::Diagnosed(json),
        other => other,
    }
}
