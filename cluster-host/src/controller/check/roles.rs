//! Runs the checks that give the local node its roles.
//!
//! A node loses a role with the first failed check, and gains it only with the second passed one. So if two nodes never
//! pass at the same time, the old holder gives the role up before the new one claims it.

use std::{collections::BTreeMap, time::Duration};

use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tracing::info;

use super::{http::HttpCheck, once::check_once};
use crate::config::CheckConfig;

/// Number of consecutive passed checks with which a node gains a role.
const PASSES_MIN: u32 = 2;
/// Number of consecutive timeouts with which it loses one. A single one only shows that the application is busy.
const TIMEOUTS_MAX: u32 = 2;
/// Time between two looks at the clock. If one of them is late by as much again, the daemon was paused. Together they
/// are no longer than a rival needs for its second check.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// Finding of a [`RoleChecker`].
#[derive(Debug)]
pub(crate) enum RoleEvent {
    /// The first result for a role, or a change of it.
    Result { role: String, is_held: bool },
    /// The daemon was paused, so the roles may have moved without its noticing.
    Paused,
}

/// The running checks of all roles. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct RoleChecker {
    pub(crate) configs: BTreeMap<String, CheckConfig>,
    results: mpsc::Receiver<RoleEvent>,
    watchdog_at: Instant,
    _tasks: JoinSet<Option<()>>,
}

impl RoleChecker {
    /// Starts the checks. For a role that the node `has_held` until now, the first result decides.
    pub(crate) fn start(configs: BTreeMap<String, CheckConfig>, has_held: impl Fn(&str) -> bool) -> Self {
        let (sender, results) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        for (role, config) in &configs {
            tasks.spawn(repeat(role.clone(), config.clone(), has_held(role), sender.clone()));
        }
        Self { configs, results, watchdog_at: Instant::now() + WATCHDOG_INTERVAL, _tasks: tasks }
    }

    /// Waits for the next event. It is cancel safe.
    pub(crate) async fn next(&mut self) -> Option<RoleEvent> {
        loop {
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
            let stays = reported == Some(true)
                && failures < config.failure_threshold.map_or(threshold_default, Into::into);
            if !stays {
                passes = 0;
            }
            stays
        };

        if reported.replace(is_held) != Some(is_held) {
            match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Err(error) => info!(role, err = %error, "node does not have the role"),
                Ok(()) if is_held => info!(role, "node has the role"),
                Ok(()) => {}
            }
            results.send(RoleEvent::Result { role: role.clone(), is_held }).await.ok()?;
        }
    }
}
