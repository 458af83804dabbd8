//! Runs the application's health check and its role checks, each on a task.

use std::{collections::BTreeSet, time::Duration};

use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::{
    check::{Application, CheckEvent, HealthCheck},
    controller::Input,
    roles::{RoleChecks, RoleResult},
};

/// How often to check whether the daemon was paused, and also how late that timer must fire to count as a
/// pause. The two add up to no more than another node needs for its second pass, so a role can't move during
/// a pause that we miss.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// A running check. Dropping it stops the check.
#[derive(Debug)]
pub(super) struct Checker {
    events: mpsc::Receiver<CheckEvent>,
    application: watch::Sender<Application>,
    _task: JoinSet<()>,
}

impl Checker {
    pub(super) fn start(check: &dyn HealthCheck, application: Application) -> Self {
        let (sender, events) = mpsc::channel(1);
        let mut task = JoinSet::new();
        let (application, receiver) = watch::channel(application);
        task.spawn(check.run(receiver, sender));
        Self { events, application, _task: task }
    }

    /// Tells the check about a drain. Each request triggers a check right away, so that a restart that
    /// happened before the request isn't noticed later and taken as the end of the drain.
    pub(super) fn set_draining(&self, application: Application) {
        let draining = application.draining;
        self.application.send_if_modified(|old| std::mem::replace(old, application).draining != draining);
    }

    /// Waits for the next event. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<CheckEvent> {
        self.events.recv().await
    }
}

/// The running checks for all roles. Dropping this stops them.
#[derive(Debug)]
pub(super) struct RoleChecker {
    results: mpsc::Receiver<RoleResult>,
    watchdog_at: Instant,
    _tasks: JoinSet<()>,
}

impl RoleChecker {
    /// Starts the checks. For a role that the node has `held` so far, a single pass is enough to keep it.
    pub(super) fn start(checks: &RoleChecks, held: &BTreeSet<String>) -> Self {
        let (sender, results) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        for (role, check) in checks {
            tasks.spawn(check.run(role.clone(), held.contains(role), sender.clone()));
        }
        Self { results, watchdog_at: Instant::now() + WATCHDOG_INTERVAL, _tasks: tasks }
    }

    /// Waits for a result, or for a pause to be noticed. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Input<'static>> {
        loop {
            // The watchdog goes first, because a result that was queued before a pause is stale.
            tokio::select! {
                biased;
                () = sleep_until(self.watchdog_at) => {}
                result = self.results.recv() => return result.map(Input::Role),
            }
            let is_late = self.watchdog_at.elapsed() >= WATCHDOG_INTERVAL;
            self.watchdog_at = Instant::now() + WATCHDOG_INTERVAL;
            if is_late {
                return Some(Input::Paused);
            }
        }
    }
}
