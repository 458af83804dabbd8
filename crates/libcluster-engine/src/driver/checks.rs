//! Runs the local nodes' health checks and role checks, each on a task.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use cluster_core::LocalKey;
use futures_util::future::join;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::role_leases::RoleLeases;
use crate::{
    check::{Application, CheckEvent, HealthCheck},
    clock,
    controller::Input,
    roles::{RoleChecks, RoleReport},
};

/// How often to check whether the daemon was paused, and also how late that timer must fire to count as a
/// pause. The two add up to no more than another node needs for its second pass, so a role can't move during
/// a pause that we miss.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// The running health checks.
#[derive(Debug, Default)]
pub(super) struct Checkers {
    tasks: NodeTasks<CheckEvent>,
    applications: BTreeMap<LocalKey, watch::Sender<Application>>,
}

/// The running role checks.
#[derive(Debug, Default)]
pub(super) struct RoleCheckers {
    tasks: NodeTasks<RoleReport>,
    leases: RoleLeases,
    /// `None` while there are no roles.
    watchdog_at: Option<Instant>,
}

/// Each node's tasks, whose results share one channel, so that waiting for them costs the same for any number of nodes.
#[derive(Debug)]
struct NodeTasks<T> {
    /// Each node's tasks, with the serial number of their start.
    running: BTreeMap<LocalKey, (u64, JoinSet<()>)>,
    starts: u64,
    sender: mpsc::Sender<(LocalKey, u64, T)>,
    results: mpsc::Receiver<(LocalKey, u64, T)>,
}

impl Checkers {
    /// Starts a node's check, in place of any that runs.
    pub(super) fn start(&mut self, key: LocalKey, check: &dyn HealthCheck, application: Application) {
        let (application, receiver) = watch::channel(application);
        self.applications.insert(key.clone(), application);
        self.tasks.start(key, |events| vec![check.run(receiver, events)]);
    }

    pub(super) fn stop(&mut self, key: &LocalKey) {
        self.applications.remove(key);
        self.tasks.running.remove(key);
    }

    /// Tells a check about its application. Each request to drain triggers a check right away, so that a restart that
    /// happened before the request isn't noticed later and taken as the end of the drain.
    pub(super) fn set_application(&self, key: &LocalKey, application: Application) {
        let Some(current) = self.applications.get(key) else { return };
        let draining = application.draining;
        current.send_if_modified(|old| std::mem::replace(old, application).draining != draining);
    }

    /// Waits for the next event. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Input<'static>> {
        self.tasks.next().await.map(|(key, event)| Input::Check(key, event))
    }
}

impl RoleCheckers {
    /// Replaces a node's checks. For a role that has been `active` so far, a single pass is enough to keep it.
    pub(super) fn start(&mut self, key: LocalKey, checks: &RoleChecks, active: &BTreeSet<String>) {
        self.leases.restart(&key, checks);
        if checks.is_empty() {
            self.tasks.running.remove(&key);
        } else {
            self.tasks.start(key, |results| {
                let checks = checks.iter();
                checks
                    .map(|(role, it)| it.run(role.clone(), active.contains(role), results.clone()))
                    .collect()
            });
        }

        // A watchdog that is running stays as it is, or this could hide a pause from the other nodes' roles.
        let watchdog_at = self.watchdog_at.unwrap_or_else(|| Instant::now() + WATCHDOG_INTERVAL);
        self.watchdog_at = (!self.tasks.running.is_empty()).then_some(watchdog_at);
    }

    /// Waits for a role to change, or for a pause to be noticed. Returns `None` at once if there are no roles. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Input<'static>> {
        loop {
            let watchdog_at = self.watchdog_at?;
            // The watchdog goes first, because a result that was queued before a pause is stale.
            let change = tokio::select! {
                biased;
                () = sleep_until(watchdog_at) => {
                    self.watchdog_at = Some(Instant::now() + WATCHDOG_INTERVAL);
                    if watchdog_at.elapsed() >= WATCHDOG_INTERVAL {
                        return Some(Input::Paused);
                    }
                    None
                }
                Some((key, report)) = self.tasks.next() => self.leases.handle_report(key, report, clock::now().instant),
                () = clock::sleep_until(self.leases.poll_timeout()) => self.leases.poll_expired(clock::now().instant),
            };
            if let Some((key, result)) = change {
                return Some(Input::Role(key, result));
            }
        }
    }
}

impl<T: Send + 'static> NodeTasks<T> {
    /// Replaces a node's tasks. They send their results to the channel that `create` gets.
    fn start<F>(&mut self, key: LocalKey, create: impl FnOnce(mpsc::Sender<T>) -> Vec<F>)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.starts += 1;
        let (sender, mut results) = mpsc::channel(1);
        let checks = futures_util::future::join_all(create(sender));

        let (shared, node, start) = (self.sender.clone(), key.clone(), self.starts);
        let forward = async move {
            while let Some(result) = results.recv().await {
                let _stopping = shared.send((node.clone(), start, result)).await;
            }
        };

        let mut task = JoinSet::new();
        task.spawn(async move { drop(join(checks, forward).await) });
        self.running.insert(key, (start, task));
    }

    /// Waits for the next result of a task that hasn't been replaced since. Cancel safe.
    async fn next(&mut self) -> Option<(LocalKey, T)> {
        loop {
            let (key, start, result) = self.results.recv().await?;
            if self.running.get(&key).is_some_and(|(current, _)| *current == start) {
                return Some((key, result));
            }
        }
    }
}

impl<T> Default for NodeTasks<T> {
    fn default() -> Self {
        let (sender, results) = mpsc::channel(1);
        Self { running: BTreeMap::new(), starts: 0, sender, results }
    }
}
