//! Notices that the daemon has become ready, even if nobody asks.
//!
//! Most conditions of `[ready]` only apply until they have been met once. Without this task, a later answer would depend
//! on whether a probe had happened to come by in time.

use std::time::Duration;

use tokio::{task::spawn_blocking, time::sleep};

use super::HostHandle;

/// The time between two checks. Following the events wouldn't do, because a topology's first answer has none.
const INTERVAL: Duration = Duration::from_millis(200);

/// Checks the conditions for as long as they haven't been met.
pub(crate) async fn record(host: HostHandle) {
    loop {
        host.readiness.wait_unreached().await;
        let checked = host.clone();
        // The check records its result in the state directory.
        let _recorded = spawn_blocking(move || checked.ready()).await;
        sleep(INTERVAL).await;
    }
}
