//! The interface to role checks. A *role*, such as `primary`, marks the node that clients should use for something that
//! fails over.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::identity::Identity;

/// How often to check whether the daemon was paused, and also how late that timer must fire to count as a
/// pause. The two add up to no more than another node needs for its second pass, so a role can't move during
/// a pause that we miss.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);

/// Finds out whether the application has a role.
pub trait RoleCheck: fmt::Debug + Send + Sync {
    /// Returns the check's settings. Checks with the same ones keep running when a new state is applied.
    fn identity(&self) -> Identity;

    /// Checks repeatedly until the future is dropped, and sends the first result and each change. `has_held` is whether
    /// the node has had the role so far. The future shares the failure detector's thread, so it must not block.
    fn run(&self, role: String, has_held: bool, results: mpsc::Sender<RoleResult>) -> BoxFuture<'static, ()>;
}

/// The checks of a node's roles, by name.
pub type RoleChecks = BTreeMap<String, Arc<dyn RoleCheck>>;

/// The result of a [`RoleCheck`].
#[derive(Debug)]
pub struct RoleResult {
    /// The role's name.
    pub role: String,
    /// Whether the node has it.
    pub is_held: bool,
}

/// What a [`RoleChecker`] reports.
#[derive(Debug)]
pub(crate) enum RoleEvent {
    /// The first result for a role, or a change.
    Result(RoleResult),
    /// The daemon was paused, so roles may have moved without it noticing.
    Paused,
}

/// The running checks for all roles. Dropping this stops them.
#[derive(Debug)]
pub(crate) struct RoleChecker {
    pub(crate) checks: RoleChecks,
    results: mpsc::Receiver<RoleResult>,
    watchdog_at: Instant,
    _tasks: JoinSet<()>,
}

impl RoleChecker {
    /// Starts the checks. For a role that the node `has_held` so far, a single pass is enough to keep it.
    pub(crate) fn start(checks: RoleChecks, has_held: impl Fn(&str) -> bool) -> Self {
        let (sender, results) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        for (role, check) in &checks {
            tasks.spawn(check.run(role.clone(), has_held(role), sender.clone()));
        }
        Self { checks, results, watchdog_at: Instant::now() + WATCHDOG_INTERVAL, _tasks: tasks }
    }

    /// Whether these are the checks that are running.
    pub(crate) fn runs(&self, checks: &RoleChecks) -> bool {
        let running = self.checks.iter().map(|(role, check)| (role, check.identity()));
        running.eq(checks.iter().map(|(role, check)| (role, check.identity())))
    }

    /// Waits for the next event. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<RoleEvent> {
        loop {
            // The watchdog goes first, because a result that was queued before a pause is stale.
            tokio::select! {
                biased;
                () = sleep_until(self.watchdog_at) => {}
                result = self.results.recv() => return result.map(RoleEvent::Result),
            }
            let is_late = self.watchdog_at.elapsed() >= WATCHDOG_INTERVAL;
            self.watchdog_at = Instant::now() + WATCHDOG_INTERVAL;
            if is_late {
                return Some(RoleEvent::Paused);
            }
        }
    }
}
