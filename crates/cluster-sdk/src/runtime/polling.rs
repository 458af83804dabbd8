//! Repeats the lookups of a strategy that implements [`Discover`].

use anyhow::{Result, anyhow};
use cluster_types::poll_delay;
use cluster_types::{Backoff, NodeName, Reason, View};
use tokio::time::{sleep, timeout};

use crate::{
    authoring::{
        context::Context,
        discover::Discover,
        error_reason::{error_reason, problem_health},
    },
    interface::table::HealthCode,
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
        ctx.shared().begin_lookup();
        let found = match timeout(time_limit, strategy.discover(&config, &ctx)).await {
            Ok(found) => found.and_then(|view| {
                // A note from the lookup must not hide that the list is too long.
                Ok(ctx.within_limit(view).inspect_err(|reason| ctx.degraded(reason.clone()))?)
            }),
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
        let delay = strategy.next_delay(failures, delay);
        match ctx.shared().take_throttling() {
            // All nodes share the source's quota, so a quick retry would only prolong the trouble. The jitter keeps
            // them from coming back together.
            Some(retry_after) => {
                let least = interval.max(retry_after);
                sleep(delay.max(least).saturating_add(least.mul_f64(0.1 * fastrand::f64()))).await;
            }
            None => drop(timeout(delay, renamed(&ctx, name)).await),
        }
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
        Err(err) => {
            ctx.shared().notice_throttling(&err);
            let error = error_reason(&err);
            // What the lookup has said about its health comes first, unless that would hide a denial.
            let said = deferred.filter(|(health, _)| *health == HealthCode::DENIED || !error.is_denied());
            let (health, reason) = said.unwrap_or_else(|| (problem_health(&error), Some(error)));
            report_failure(ctx, health);
            (health, reason)
        }
    };
    ctx.shared().set_health(health, reason);
}

/// Tells the daemon that a lookup has failed, so that it stops removing the nodes that earlier lists lacked. For a
/// source without parts, the first change to bad health has that effect by itself.
fn report_failure(ctx: &Context, health: HealthCode) {
    let is_new_problem = health != HealthCode::RUNNING && !ctx.shared().has_problem();
    for part in ctx.shared().outdated_parts() {
        if part.is_none() && is_new_problem {
            ctx.shared().forget_part(None);
        } else {
            // If this is refused, the next failure repeats it.
            ctx.report(ctx.shared().failure_of(part)).unwrap_or_default();
        }
    }
}

/// Waits until the local node's name changes, since strategies derive other nodes' names from it.
async fn renamed(ctx: &Context, name: Option<NodeName>) {
    while ctx.local().name == name {
        ctx.local_changed().await;
    }
}
