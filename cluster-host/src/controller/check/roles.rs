//! Runs the checks that give the local node its roles.
//!
//! A *role*, such as `primary`, marks the node that clients should use for something that fails over. A node
//! holds it while the role's check passes: see "Roles" in `docs/reference/node.md`.
//!
//! During a failover, the old and the new holder shouldn't both be listed. So a node loses a role at the
//! first failed check, but needs two passes in a row to gain it. As long as two nodes never pass at the same
//! time, the old holder gives the role up before the new one claims it.

use std::{collections::BTreeMap, time::Duration};

use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tracing::info;

use super::{http::HttpCheck, once::check_once};
use crate::config::CheckConfig;

/// How many checks in a row must pass before the node gains a role.
const PASSES_MIN: u32 = 2;
/// How many timeouts in a row make it lose one. A single timeout only shows that the application is busy.
const TIMEOUTS_MAX: u32 = 2;
/// How often to check whether the daemon was paused, and also how late that timer must fire to count as a
/// pause. The two add up to no more than another node needs for its second pass, so a role can't move during
/// a pause that we miss.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// What a [`RoleChecker`] reports.
#[derive(Debug)]
pub(crate) enum RoleEvent {
    /// The first result for a role, or a change.
    Result { role: String, is_held: bool },
    /// The daemon was paused, so roles may have moved without it noticing.
    Paused,
}

/// The running checks for all roles. Dropping this stops them.
#[derive(Debug)]
pub(crate) struct RoleChecker {
    pub(crate) configs: BTreeMap<String, CheckConfig>,
    results: mpsc::Receiver<RoleEvent>,
    watchdog_at: Instant,
    _tasks: JoinSet<Option<()>>,
}

impl RoleChecker {
    /// Starts the checks. For a role that the node `has_held` so far, a single pass is enough to keep it.
    pub(crate) fn start(configs: BTreeMap<String, CheckConfig>, has_held: impl Fn(&str) -> bool) -> Self {
        let (sender, results) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        for (role, config) in &configs {
            tasks.spawn(repeat(role.clone(), config.clone(), has_held(role), sender.clone()));
        }
        Self { configs, results, watchdog_at: Instant::now() + WATCHDOG_INTERVAL, _tasks: tasks }
    }

    /// Waits for the next event. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<RoleEvent> {
        loop {
            // The watchdog goes first, because a result that was queued before a pause is stale.
            tokio::select! {
                biased;
                () = sleep_until(self.watchdog_at) => {}
                event = self.results.recv() => return event,
            }
            let is_late = self.watchdog_at.elapsed() >= WATCHDOG_INTERVAL;
            self.watchdog_at = Instant::now() + WATCHDOG_INTERVAL;
            if is_late {
                return Some(RoleEvent::Paused);
            }
        }
    }
}

/// Checks one role at every interval until the receiver of `results` is dropped.
async fn repeat(
    role: String,
    config: CheckConfig,
    has_held: bool,
    results: mpsc::Sender<RoleEvent>,
) -> Option<()> {
    let mut ticks = interval(config.interval.get());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut http = HttpCheck::new(&config);
    let mut passes = if has_held { PASSES_MIN } else { 0 };
    let mut failures = 0_u32;
    let mut reported = None;

    loop {
        ticks.tick().await;
        let result = timeout(config.timeout.get(), check_once(&config, http.as_mut())).await;
        let is_held = if let Ok(Ok(())) = result {
            passes = passes.saturating_add(1);
            failures = 0;
            passes >= PASSES_MIN
        } else {
            let threshold_default = if result.is_err() { TIMEOUTS_MAX } else { 1 };
            failures = failures.saturating_add(1);

            // The threshold only lets a holder keep its role. A node that doesn't hold it yet starts counting
            // its passes again after any failure.
            let stays = reported == Some(true)
                && failures < config.failure_threshold.map_or(threshold_default, Into::into);
            if !stays {
                passes = 0;
            }
            stays
        };

        if reported != Some(is_held) {
            reported = Some(is_held);
            match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Err(error) => info!(role, err = %error, "node does not have the role"),
                Ok(()) if is_held => info!(role, "node has the role"),
                // The first pass, which isn't enough yet.
                Ok(()) => {}
            }
            results.send(RoleEvent::Result { role: role.clone(), is_held }).await.ok()?;
        }
    }
}
