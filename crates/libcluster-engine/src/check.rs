//! The interface to health checks, for an application that runs in another process.

use std::{collections::BTreeSet, fmt};

use cluster_core::Reason;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, watch};

use crate::identity::Identity;

/// Finds out whether the application is healthy, and when it restarts. A restart ends a drain.
///
/// The futures share the failure detector's thread, so they must not block.
pub trait HealthCheck: fmt::Debug + Send + Sync {
    /// Returns the check's settings. A check with the same ones keeps running when a new state is applied.
    fn identity(&self) -> Identity;

    /// Whether its results decide if the node is up. If not, it only runs to notice restarts.
    fn decides_health(&self) -> bool;

    /// Checks repeatedly, until the future is dropped.
    fn run(
        &self,
        application: watch::Receiver<Application>,
        events: mpsc::Sender<CheckEvent>,
    ) -> BoxFuture<'static, ()>;

    /// Checks one last time while the engine stops. An application that passes stays a member.
    fn passes_last_check(&self) -> BoxFuture<'_, bool>;

    /// Returns an ID for each socket that the application is listening on, or `None` if its port is unknown.
    fn listening_sockets(&self) -> Option<BTreeSet<u64>>;
}

/// Whether the application passes its check, or why it does not.
pub type CheckResult = Result<(), CheckFailure>;

/// Why the application fails its check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckFailure {
    /// The whole reason, which stays on this machine because a command's output may contain secrets.
    pub reason: Reason,
    /// What other machines are told.
    pub announced: String,
}

/// What a running check reports.
#[derive(Debug)]
pub enum CheckEvent {
    /// The first result, or a change.
    Result(CheckResult),
    /// The application has exited: it refuses connections, its check command fails, or it has a new listening
    /// socket.
    Ended,
    /// The draining application is listening on these sockets. If they are all replaced later, it has
    /// restarted.
    Sockets(BTreeSet<u64>),
    /// The check passes for the first time, or for the first time since the application exited.
    Started {
        /// The drain that was requested before this start, and that a restart therefore ends.
        ends: Draining,
    },
}

/// The serial number of the latest drain request, or `None` if the node isn't draining.
pub type Draining = Option<u64>;

/// What a new check needs to know about the application.
#[derive(Debug, Clone)]
pub struct Application {
    /// Whether it currently counts as healthy. If not, the first failure is reported without waiting for the
    /// threshold.
    pub has_passed: bool,
    /// The latest request to drain it.
    pub draining: Draining,
    /// The sockets that it listened on while draining.
    pub sockets: BTreeSet<u64>,
    /// Whether it was found by a source that is failing now, so that its port may have gone to another program unnoticed.
    pub is_list_stale: bool,
}
