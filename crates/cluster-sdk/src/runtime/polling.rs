//! Repeats the lookups of a strategy that implements [`Discover`].

use anyhow::{Result, anyhow};
use cluster_core::{Backoff, NodeName, Reason, View};
use tokio::time::timeout;

use crate::{
    authoring::{context::Context, discover::Discover, error_reason::error_reason},
    interface::table::HealthCode,
    values::jitter::poll_delay,
};

/// Repeats the lookup indefinitely.
pub(super) async fn poll<D: Discover>(config: D::Config, ctx: Context) -> Result<()> {
    let mut strategy = D::new(&config)?;
    let interval = D::interval(&config);
    let time_limit = D::timeout(&config);
    let default = Backoff::default();
    let backoff = Backoff { first: default.first.min(interval), cap: default.cap.max(interval) };
    let mut failures: u32 = 0;
    loop {
        let name = ctx.local().name;
        // Hold back the health until the view is in, or the strategy would briefly look healthy with no nodes.
        ctx.shared().defer_health();
        let found = match timeout(time_limit, strategy.discover(&config, &ctx)).await {
            Ok(found) => found,
            Err(_elapsed) => {
                // Whatever the lookup has said about its health must not hide the timeout.
                drop(ctx.shared().take_deferred_health());
                drop(strategy);
                strategy = D::new(&config)?;
                Err(anyhow!("the lookup timed out after {time_limit:?}"))
            }
        };
        failures = if found.is_ok() { 0 } else { failures.saturating_add(1) };
        ctx.count("rounds", 1);
        ctx.count("failed_rounds", u64::from(found.is_err()));
        report(&ctx, found);
        let delay = match failures {
            0 => poll_delay(interval),
            _ => backoff.wait(failures, fastrand::f64()),
        };
        let _elapsed = timeout(strategy.next_delay(failures, delay), renamed(&ctx, name)).await;
    }
}

/// Reports a lookup's view, followed by its health.
fn report(ctx: &Context, found: Result<View>) {
    let deferred = ctx.shared().take_deferred_health();
    let (health, reason) = match found.map(|view| ctx.report(view)) {
        Ok(Ok(())) => deferred.unwrap_or((HealthCode::RUNNING, None)),
        Ok(Err(refused)) => {
            let problem = match deferred {
                Some((health, reason)) if health != HealthCode::RUNNING => reason,
                _ => None,
            };
            (HealthCode::DEGRADED, Reason::join([refused.to_string().into()].into_iter().chain(problem)))
        }
        Err(err) => deferred.unwrap_or_else(|| (HealthCode::DEGRADED, Some(error_reason(&err)))),
    };
    ctx.shared().set_health(health, reason);
}

/// Waits until the local node's name changes, since strategies derive other nodes' names from it.
async fn renamed(ctx: &Context, name: Option<NodeName>) {
    while ctx.local().name == name {
        ctx.local_changed().await;
    }
}
