//! Callbacks that receive an instance's events in typed form.

use std::time::Duration;

use super::{CallLimits, ConnectionChange, Exit, InstanceStatus, LogRecord, OperationOutcome};
use crate::{LocalReport, NodeName, Reason, Report, ReportError};

/// Receives an instance's events. The methods can run on any thread, and must never wait for the instance. All
/// but [`HostCallbacks::catch_up`] must return promptly.
///
/// Nothing is called after [`HostCallbacks::exited`], for unknown operations, or for connections from an older
/// generation. Panics are caught and logged.
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// # cluster_sdk::plugin!(discover: [Here]);
/// use std::{sync::{Arc, mpsc}, time::Duration};
///
/// use cluster_sdk::tracing::level_filters::LevelFilter;
/// use cluster_sdk::{LocalNode, ExportKind, Report, ReportError, StopReason};
/// use cluster_sdk::host::{Exit, HostCallbacks, InstanceArgs, InstanceStatus, LoadedPlugin, LogRecord};
///
/// struct Listener(mpsc::Sender<String>);
///
/// impl HostCallbacks for Listener {
///     fn log(&self, record: &LogRecord<'_>) {
///         record.emit("shop");
///     }
///     fn report(&self, report: Report) -> Result<(), ReportError> {
///         let Report::Reset(view) = report else { return Ok(()) };
///         self.0.send(view.names().join(" ")).map_err(|_closed| ReportError::Stopping)
///     }
///     fn status(&self, _: InstanceStatus) {}
///     fn exited(&self, exit: Exit) {
///         drop(self.0.send(exit.to_string()));
///     }
/// }
///
/// let start = InstanceArgs::new(ExportKind::Strategy, "here", serde_json::json!({}), "shop");
/// let (sender, events) = mpsc::channel();
/// let running = LoadedPlugin::from_entry(plugin())?.start(&start, Arc::new(Listener(sender)))?;
/// assert_eq!(events.recv()?, "a@h");
/// running.stop(StopReason::Leave, Duration::from_secs(2));
/// assert_eq!(events.recv()?, "stopped");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait HostCallbacks: Send + Sync {
    /// Returns the limits on the instance's calls. Without any, as in a test with a fake clock, nothing is slowed down
    /// or dropped.
    fn limits(&self) -> Option<CallLimits> {
        None
    }
    /// Waits up to `within` until the host has handled most of the earlier calls. Returns whether it had to wait.
    fn catch_up(&self, _within: Duration) -> bool {
        false
    }
    /// Handles a log line. Pass it on with [`LogRecord::emit`]: if the plugin is linked into this program, anything
    /// logged here with the `tracing` macros is lost.
    fn log(&self, record: &LogRecord<'_>);
    /// Handles a report.
    ///
    /// # Errors
    /// Return a [`ReportError`] to reject the report.
    fn report(&self, report: Report) -> Result<(), ReportError>;
    /// Handles a status change.
    fn status(&self, status: InstanceStatus);
    /// Handles the result of an operation. `op` is the ID passed to [`submit`](super::Instance::submit).
    fn completed(&self, op: u64, outcome: OperationOutcome) {
        drop((op, outcome));
    }
    /// Handles a connection that opened or closed without the host asking.
    fn connection(&self, change: ConnectionChange) {
        drop(change);
    }
    /// Handles the complete list of connections.
    fn connections(&self, generation: u64, nodes: Vec<NodeName>) {
        drop((generation, nodes));
    }
    /// Handles a report on whether the connector can connect to nodes at all, and if not, why.
    fn availability(&self, available: Result<(), Reason>) {
        drop(available);
    }
    /// Handles a report on the local node's state.
    fn local(&self, report: LocalReport) {
        drop(report);
    }
    /// Handles an exit that the instance didn't choose: its process has refused to start it, has died, or had to be
    /// killed. This is called instead of [`exited`](Self::exited), which it calls by default.
    fn broke_down(&self, exit: Exit) {
        self.exited(exit);
    }
    /// Handles the instance's exit.
    fn exited(&self, exit: Exit);
}
