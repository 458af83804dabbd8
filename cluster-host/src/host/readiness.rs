//! Notices that the daemon has become ready, even if nobody asks.
//!
//! Most conditions of `[ready]` only apply until they have been met once. Without this task, a later answer would depend
//! on whether a probe had happened to come by in time.

use std::time::Duration;

use cluster_core::Start;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::HostHandle;

/// The shortest time between two checks, each of which goes through all members.
const INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The longest one. Some changes have no event, such as a topology's first answer or a reload of `[ready]`.
const INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Checks the conditions after each event, for as long as they haven't been met.
pub(crate) async fn record(host: HostHandle) {
    loop {
        if host.readiness.is_reached() {
            sleep(INTERVAL_MAX).await;
            continue;
        }

        let mut events = host.engine.log().subscribe(Start::After(host.engine.log().cursor()));
        let checked = host.clone();
        // The check records its result in the state directory.
        let _recorded = spawn_blocking(move || checked.ready()).await;

        sleep(INTERVAL_MIN).await;
        let _event = timeout(INTERVAL_MAX, events.next()).await;
    }
}
