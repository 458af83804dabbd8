//! Callbacks for typed events of an instance.

use cluster_core::{NodeName, Reason, Report};

use super::{ConnectionChange, Exit, InstanceStatus, LogRecord, OperationOutcome};
use crate::{LocalReport, ReportError};

/// Receives the events of an instance. The instance calls the methods on its own threads: return soon, and do
/// not wait for the instance.
///
/// The methods are not called after [`HostCallbacks::exited`], for unknown operations, or for connections of
/// an earlier generation. A panic is caught and logged.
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
    /// Handles a log line. Call [`LogRecord::emit`]: if the plugin is linked into this program, events of
    /// `tracing` macros are lost here.
    fn log(&self, record: &LogRecord<'_>);
    /// Handles a report.
    ///
    /// # Errors
    /// [`ReportError`] if the report is rejected.
    fn report(&self, report: Report) -> Result<(), ReportError>;
    /// Handles a change of the status.
    fn status(&self, status: InstanceStatus);
    /// Handles the result of an operation. The ID is that of [`submit`](super::RunningInstance::submit).
    fn completed(&self, op: u64, outcome: OperationOutcome) {
        drop((op, outcome));
    }
    /// Handles a connection that was opened or closed without a request of the host.
    fn connection(&self, change: ConnectionChange) {
        drop(change);
    }
    /// Handles the complete list of connections.
    fn connections(&self, generation: u64, nodes: Vec<NodeName>) {
        drop((generation, nodes));
    }
    /// Handles whether the connector can connect to nodes at all, or the reason why not.
    fn availability(&self, available: Result<(), Reason>) {
        drop(available);
    }
    /// Handles the state of the local node.
    fn local(&self, report: LocalReport) {
        drop(report);
    }
    /// Handles a request to stop the instance and to start it again. It comes from the code that runs a plugin in a
    /// process of its own, and not from the plugin.
    fn needs_restart(&self, reason: Reason) {
        drop(reason);
    }
    /// Handles the end of the instance.
    fn exited(&self, exit: Exit);
}
