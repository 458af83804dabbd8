//! Runs a topology. This is the only module that touches clocks, sockets and tasks.
//!
//! One task handles everything. It receives datagrams in batches, so that even a flood can't starve deadlines
//! or the request to stop.

mod clock;
pub(crate) mod diagnosis;
mod mismatch;
mod secrets;
mod session;
mod socket;
mod transport;

use std::pin::pin;

use cluster_sdk::{Context, Result, StopReason, View};
use tokio::{task::yield_now, time::sleep_until};

pub(crate) use self::clock::now;
use self::session::RunningTopology;
use crate::config::{Config, StrategyKind};

/// Runs until the topology stops.
pub(crate) async fn run(config: Config, kind: StrategyKind, ctx: &Context) -> Result<()> {
    let mut stopping = pin!(ctx.stopping());
    // Start with an empty, partial list, since we haven't heard anyone yet. Members from before a restart
    // aren't removed by it, and get one timeout to send a heartbeat.
    ctx.report(View::partial([]).with_ttl(config.heartbeat_timeout.get()))?;
    let mut session = RunningTopology::new(config, kind, ctx.clone(), now());

    loop {
        let due = session.handle_timeouts(now());
        tokio::select! {
            biased;
            reason = &mut stopping => {
                // If the strategy is only restarting, the node is still a member. Removing the topology from the config
                // also counts as a restart, so the others keep the node until its daemon stops or an operator runs
                // `forget`.
                if reason == StopReason::Leave {
                    session.send_leave().await;
                }
                return Ok(());
            }
            () = ctx.local_changed() => session.handle_local(now().instant),
            () = sleep_until(due.into()) => {}
            ready = session.transport.ready() => match ready {
                Ok(()) => {
                    if session.handle_ready(now()) {
                        // Let the other tasks of this thread run, such as the one that sends the counters.
                        yield_now().await;
                    }
                }
                Err(err) => session.fail(now().instant, err),
            }
        }
    }
}
