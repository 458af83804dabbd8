//! Runs a strategy or connector in a test, through the same function tables that the daemon uses (feature `testing`).
//!
//! ```
//! use cluster_sdk::{Context, Node, Result, Strategy, View, schemars, serde, testing::TestHost};
//!
//! #[derive(serde::Deserialize, schemars::JsonSchema)]
//! #[serde(crate = "cluster_sdk::serde")]
//! #[schemars(crate = "cluster_sdk::schemars")]
//! struct Config {
//!     hosts: Vec<String>,
//! }
//! struct Fixed;
//! impl Strategy for Fixed {
//!     const NAME: &'static str = "fixed";
//!     type Config = Config;
//!     async fn run(config: Config, ctx: Context) -> Result<()> {
//!         let nodes = config.hosts.iter().map(|name| Node::try_new(name)).collect::<Result<Vec<_>, _>>()?;
//!         ctx.report(View::complete(nodes))?;
//!         std::future::pending().await
//!     }
//! }
//!
//! let host = TestHost::strategy::<Fixed>(serde_json::json!({ "hosts": ["a@h", "b@h"] }))?;
//! assert_eq!(host.next_view()?.names(), ["a@h", "b@h"]);
//! host.stop()?;
//!
//! // An invalid config is an error, and nothing is started.
//! let wrong = TestHost::strategy::<Fixed>(serde_json::json!({ "host": ["a@h"] })).unwrap_err();
//! assert!(wrong.to_string().contains("host: unknown key; did you mean `hosts`?"));
//!
//! // If the strategy returns an error, the instance exits.
//! let host = TestHost::strategy::<Fixed>(serde_json::json!({ "hosts": ["nonsense"] }))?;
//! assert_eq!(host.exit()?.to_string(), "failed: node name \"nonsense\" is not of the form name@host");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`TestHost`] has methods for:
//!
//! - **Strategy reports:** [`next_view`](TestHost::next_view), [`next_report`](TestHost::next_report),
//!   [`wait_for_report`](TestHost::wait_for_report)
//! - **Connector reports:** [`next_connection_change`](TestHost::next_connection_change),
//!   [`wait_for_connections`](TestHost::wait_for_connections),
//!   [`next_availability`](TestHost::next_availability), [`next_local`](TestHost::next_local)
//! - **Connector operations:** [`perform`](TestHost::perform), or [`submit`](TestHost::submit),
//!   [`cancel`](TestHost::cancel), [`outcome`](TestHost::outcome)
//! - **Status and logs:** [`status`](TestHost::status), [`wait_for_status`](TestHost::wait_for_status),
//!   [`wait_for_log`](TestHost::wait_for_log)
//! - **Shutdown:** [`stop`](TestHost::stop), [`exit`](TestHost::exit)
//!
//! Methods that wait for an event give up after [`WAIT_MAX`], with an error that includes the latest status and the
//! log. They block the calling thread, so run any mock server on another thread, or use a multi-threaded runtime.
//!
//! To test intervals, delays and deadlines without waiting for them, use `TestOptions::with_fake_clock`.
//!
//! A test sees each report after its flawed entries have been fixed or skipped, but before the daemon would apply `allow`
//! and the membership rules.
//!
//! For a [`Registry`], [`check_registry`] is a ready-made test of the main rules that its store must follow.

mod options;
mod recorder;
mod registry;

use std::{sync::Arc, time::Duration};

use cluster_types::{Reason, Report, View};
use serde_json::Value;

use self::recorder::{Events, Recorder};
pub use self::{
    options::TestOptions,
    recorder::{LogLine, WaitError},
    registry::check_registry,
};
use crate::{
    Connector, Discover, LocalNode, LocalReport, Operation, Registry, StopReason, Strategy,
    host::{
        ConnectionChange, Exit, InstanceStatus, NotRunning, OperationOutcome, PluginError, RunningInstance,
    },
    runtime::clock::{AdvanceResult, ClockControl},
};

/// How long a method waits before giving up, in real time. It is generous enough for a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(20);
/// How long a method waits before giving up, in fake time.
pub const FAKE_WAIT_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// The grace period for stopping an instance.
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// How long a connector gets for an operation. This is the daemon's default for `opts.deadline`.
const DEADLINE: Duration = Duration::from_secs(5);

const STUCK: &str = "the thread of the instance is blocked";

/// Hosts one instance in a test. Dropping the host stops the instance.
///
/// ```
/// use cluster_sdk::{Connector, ConnectorContext, Node, NodeName, Operation, Outcome, Result};
/// use cluster_sdk::{schemars, serde};
/// use cluster_sdk::{host::OperationOutcome, testing::TestHost};
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// #[serde(crate = "cluster_sdk::serde")]
/// #[schemars(crate = "cluster_sdk::schemars")]
/// struct Config {}
/// struct Picky(ConnectorContext);
/// impl Connector for Picky {
///     const NAME: &'static str = "picky";
///     type Config = Config;
///     async fn start(_: Config, ctx: ConnectorContext) -> Result<Self> {
///         Ok(Self(ctx))
///     }
///     async fn connect(&self, node: &Node) -> Outcome {
///         match node.addresses().next() {
///             Some(_) => Outcome::Done,
///             None => Outcome::Unreachable("it has no address".into()),
///         }
///     }
///     async fn disconnect(&self, node: &NodeName) -> Outcome {
///         self.0.connection_down(node, "bye");
///         Outcome::Done
///     }
/// }
///
/// let host = TestHost::connector::<Picky>(serde_json::json!({}))?;
/// let node = Node::try_new("a@h")?;
/// let outcome = host.perform(&Operation::Connect(node.clone()))?;
/// assert_eq!(outcome, OperationOutcome::Unreachable("it has no address".into()));
/// assert_eq!(host.perform(&Operation::Connect(node.address("127.0.0.7")))?, OperationOutcome::Done);
/// assert_eq!(host.perform(&Operation::Disconnect("a@h".parse()?))?, OperationOutcome::Done);
/// assert_eq!(host.next_connection_change()?.reason, Some("bye".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct TestHost {
    running: RunningInstance,
    recorder: Arc<Recorder>,
    next_op: std::sync::atomic::AtomicU64,
    clock_control: Option<ClockControl>,
}

impl TestHost {
    fn new(running: RunningInstance, recorder: Arc<Recorder>) -> Self {
        Self { running, recorder, next_op: std::sync::atomic::AtomicU64::new(1), clock_control: None }
    }

    /// Starts a [`Strategy`] with the default [`TestOptions`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn strategy<S: Strategy>(config: Value) -> Result<Self, PluginError> {
        TestOptions::default().strategy::<S>(config)
    }

    /// Starts a [`Discover`] with the default [`TestOptions`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn discover<D: Discover>(config: Value) -> Result<Self, PluginError> {
        TestOptions::default().discover::<D>(config)
    }

    /// Starts a [`Registry`] with the default [`TestOptions`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn registry<R: Registry>(config: Value) -> Result<Self, PluginError> {
        TestOptions::default().registry::<R>(config)
    }

    /// Starts a [`Connector`] with the default [`TestOptions`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn connector<C: Connector>(config: Value) -> Result<Self, PluginError> {
        TestOptions::default().connector::<C>(config)
    }

    /// Waits for the next report.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no report arrives in time.
    pub fn next_report(&self) -> Result<Report, WaitError> {
        self.wait("report", |events| events.reports.pop_front())
    }

    /// Waits for the next [`View`], which may be partial. Reports that only carry changes are skipped.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no view arrives in time.
    pub fn next_view(&self) -> Result<View, WaitError> {
        self.wait("view", |events| {
            while let Some(report) = events.reports.pop_front() {
                if let Report::Reset(view) = report {
                    return Some(view);
                }
            }
            None
        })
    }

    /// Waits for a report that matches a predicate, skipping any that don't.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no matching report arrives in time.
    pub fn wait_for_report(&self, is_wanted: impl Fn(&Report) -> bool) -> Result<Report, WaitError> {
        self.wait("report with this condition", |events| {
            while let Some(report) = events.reports.pop_front() {
                if is_wanted(&report) {
                    return Some(report);
                }
            }
            None
        })
    }

    /// Takes all reports that haven't been returned yet, without waiting.
    #[must_use]
    pub fn reports(&self) -> Vec<Report> {
        self.recorder.look(|events| events.reports.drain(..).collect())
    }

    /// Returns the latest status.
    #[must_use]
    pub fn status(&self) -> Option<InstanceStatus> {
        self.recorder.look(|events| events.statuses.last().cloned())
    }

    /// Returns every status so far, oldest first. A counter update also counts as a new status.
    #[must_use]
    pub fn statuses(&self) -> Vec<InstanceStatus> {
        self.recorder.look(|events| events.statuses.clone())
    }

    /// Waits until the latest status matches a predicate.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if that doesn't happen in time.
    pub fn wait_for_status(
        &self,
        is_wanted: impl Fn(&InstanceStatus) -> bool,
    ) -> Result<InstanceStatus, WaitError> {
        self.wait("status with this condition", |events| {
            events.statuses.last().filter(|status| is_wanted(status)).cloned()
        })
    }

    /// Returns all log lines.
    #[must_use]
    pub fn logs(&self) -> Vec<LogLine> {
        self.recorder.look(|events| events.logs.clone())
    }

    /// Waits for a log line that contains `text`.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no such line is logged in time.
    pub fn wait_for_log(&self, text: &str) -> Result<LogLine, WaitError> {
        self.wait(&format!("log line with {text:?}"), |events| {
            events.logs.iter().find(|line| line.message.contains(text)).cloned()
        })
    }

    /// Starts a connector operation with the timeout `within`, and returns its ID.
    ///
    /// # Errors
    /// Returns [`NotRunning`] if the instance has exited or isn't a connector.
    pub fn submit(&self, operation: &Operation, within: Duration) -> Result<u64, NotRunning> {
        let op = self.next_op.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        self.running.submit(op, operation, within)?;
        Ok(op)
    }

    /// Waits for the result of an operation.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no result arrives in time.
    pub fn outcome(&self, op: u64) -> Result<OperationOutcome, WaitError> {
        self.wait(&format!("outcome of operation {op}"), |events| events.outcomes.remove(&op))
    }

    /// Runs a connector operation and waits for its result.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no result arrives in time.
    pub fn perform(&self, operation: &Operation) -> Result<OperationOutcome, WaitError> {
        match self.submit(operation, DEADLINE) {
            Ok(op) => self.outcome(op),
            Err(err) => Err(self.recorder.missing(&err.to_string())),
        }
    }

    /// Cancels an operation.
    pub fn cancel(&self, op: u64) {
        self.running.cancel(op);
    }

    /// Waits for the next connection to open or close.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if that doesn't happen in time.
    pub fn next_connection_change(&self) -> Result<ConnectionChange, WaitError> {
        self.wait("change of a connection", |events| events.connection_changes.pop_front())
    }

    /// Waits until the list of open connections matches a predicate.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if that doesn't happen in time.
    pub fn wait_for_connections(
        &self,
        is_wanted: impl Fn(&[cluster_types::NodeName]) -> bool,
    ) -> Result<(), WaitError> {
        self.wait("expected connections", |events| {
            let up: Vec<_> = events.up.iter().cloned().collect();
            is_wanted(&up).then_some(())
        })
    }

    /// Waits until the connector reports whether it can connect to nodes.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no report arrives in time.
    pub fn next_availability(&self) -> Result<Result<(), Reason>, WaitError> {
        self.wait("change of the availability", |events| events.availability.pop_front())
    }

    /// Waits for the next report on the local node's state.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if no report arrives in time.
    pub fn next_local(&self) -> Result<LocalReport, WaitError> {
        self.wait("state of the local node", |events| events.local.pop_front())
    }

    /// Tells the instance that the local node has changed.
    pub fn update(&self, local: &LocalNode) {
        self.running.update(local);
    }

    /// Asks the instance to stop, without waiting for it. `within` is the grace period.
    pub fn request_stop(&self, reason: StopReason, within: Duration) {
        self.running.stop(reason, within);
    }

    /// Stops the instance as if the local node were leaving the cluster, and waits for it to exit.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if it doesn't exit in time.
    pub fn stop(&self) -> Result<Exit, WaitError> {
        self.request_stop(StopReason::Leave, STOP_WITHIN);
        self.exit()
    }

    /// Waits for the instance to exit.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if it doesn't exit in time.
    pub fn exit(&self) -> Result<Exit, WaitError> {
        self.wait("end of the instance", |events| events.exit.clone())
    }

    /// Returns why the instance exited, or `None` if it is still running.
    #[must_use]
    pub fn has_exited(&self) -> Option<Exit> {
        self.recorder.look(|events| events.exit.clone())
    }

    /// Returns the handle to the running instance.
    #[must_use]
    pub fn running(&self) -> &RunningInstance {
        &self.running
    }

    /// Advances the fake clock by `duration`.
    ///
    /// # Errors
    /// Returns a [`WaitError`] if the instance exits first, its thread is blocked, or there is no fake clock.
    pub fn run_for(&self, duration: Duration) -> Result<(), WaitError> {
        let Some(clock_control) = &self.clock_control else {
            return Err(self
                .recorder
                .missing("no fake clock: start the instance with TestOptions::with_fake_clock()"));
        };
        let until = clock_control.now() + duration;
        while clock_control.now() < until {
            match clock_control.advance(until, WAIT_MAX) {
                AdvanceResult::Passed => {}
                AdvanceResult::Ended => {
                    self.exit()?;
                    return Err(self.recorder.missing("end of the instance before that time"));
                }
                AdvanceResult::Stuck => return Err(self.recorder.missing(STUCK)),
            }
        }
        Ok(())
    }

    /// Returns how much time has passed on the fake clock.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.clock_control.as_ref().map(ClockControl::elapsed).unwrap_or_default()
    }

    fn wait<T>(&self, what: &str, found: impl FnMut(&mut Events) -> Option<T>) -> Result<T, WaitError> {
        if let Some(clock_control) = &self.clock_control {
            return self.wait_with_fake_clock(clock_control, what, found);
        }
        self.recorder.wait(what, WAIT_MAX, found)
    }

    /// Advances the clock until the condition is true.
    fn wait_with_fake_clock<T>(
        &self,
        clock_control: &ClockControl,
        what: &str,
        mut found: impl FnMut(&mut Events) -> Option<T>,
    ) -> Result<T, WaitError> {
        let until = clock_control.now() + FAKE_WAIT_MAX;
        loop {
            if let Some(found) = self.recorder.look(&mut found) {
                return Ok(found);
            }
            match clock_control.advance(until, WAIT_MAX) {
                AdvanceResult::Passed if clock_control.now() < until => {}
                AdvanceResult::Passed => return Err(self.recorder.missing(&format!("no {what}"))),
                // A final report may still be on its way.
                AdvanceResult::Ended => return self.recorder.wait(what, WAIT_MAX, found),
                AdvanceResult::Stuck => return Err(self.recorder.missing(STUCK)),
            }
        }
    }
}

impl Drop for TestHost {
    /// Stops the instance and waits for it to exit. If its thread is blocked, the instance is leaked.
    fn drop(&mut self) {
        if self.has_exited().is_none() {
            self.request_stop(StopReason::Restart, Duration::ZERO);
            if let Some(clock_control) = &self.clock_control {
                // The instance reports its exit in the next step.
                clock_control.advance(clock_control.now() + STOP_WITHIN, STOP_WITHIN);
            }
            drop(self.recorder.wait("end", STOP_WITHIN, |events| events.exit.clone()));
        }
    }
}
