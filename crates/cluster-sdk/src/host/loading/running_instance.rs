//! A handle to a running strategy or connector.

#![allow(unsafe_code, reason = "calls the functions of a plugin")]

use std::{fmt, sync::Arc, thread, time::Duration};

use cluster_types::{LocalNode, Operation, StopReason};

use crate::{
    host::{self, InstanceHandle, NotRunning, RawHostCalls},
    interface::table::{Bytes, Code, Instance, OperationCode, PluginTable_Ref, StopCode},
};

/// How many times `drop` checks whether the instance's thread has exited.
const DROP_CHECKS_MAX: u32 = 200;
/// How long to wait between those checks. Yielding instead would cost a whole time slice on a busy machine.
const DROP_CHECK_INTERVAL: Duration = Duration::from_micros(500);

/// A running strategy or connector.
///
/// To free it, call [`stop`](Self::stop), wait for [`exited`](crate::host::HostCallbacks::exited), and then drop it.
/// Dropping it while its thread is still running leaks its memory.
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
/// # use cluster_sdk::{Report, ReportError};
/// # use cluster_sdk::host::{Exit, HostCallbacks, InstanceStatus, LogRecord};
/// # struct Ignore;
/// # impl HostCallbacks for Ignore {
/// #     fn log(&self, _: &LogRecord<'_>) {}
/// #     fn report(&self, _: Report) -> Result<(), ReportError> { Ok(()) }
/// #     fn status(&self, _: InstanceStatus) {}
/// #     fn exited(&self, _: Exit) {}
/// # }
/// use std::{sync::Arc, thread, time::Duration};
///
/// use cluster_sdk::{LocalNode, ExportKind, Operation, StopReason, tracing::level_filters::LevelFilter};
/// use cluster_sdk::host::{InstanceArgs, LoadedPlugin, NotRunning};
///
/// let start = InstanceArgs::new(ExportKind::Strategy, "here", serde_json::json!({}), "shop");
/// // `Ignore` implements `HostCallbacks` with empty methods.
/// let mut running = LoadedPlugin::from_entry(plugin())?.start(&start, Arc::new(Ignore))?;
/// running.update(&LocalNode::default().with_present(false));
/// // A strategy has no operations.
/// assert_eq!(running.submit(1, &Operation::List, Duration::from_secs(1)), Err(NotRunning));
/// running.stop(StopReason::Restart, Duration::from_secs(2));
/// // The thread exits a moment later.
/// while let Err(busy) = running.try_destroy() {
///     running = busy;
///     thread::yield_now();
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct RunningInstance {
    table: PluginTable_Ref,
    instance: Instance,
    calls: Arc<dyn RawHostCalls>,
    destroyed: bool,
}

// SAFETY: the functions of a plugin may be called from any thread.
unsafe impl Send for RunningInstance {}
// SAFETY: as above, even concurrently. Only `destroy` must come last, and it takes the value.
unsafe impl Sync for RunningInstance {}

impl RunningInstance {
    pub(super) fn new(table: PluginTable_Ref, instance: Instance, calls: Arc<dyn RawHostCalls>) -> Self {
        Self { table, instance, calls, destroyed: false }
    }

    /// Tells the instance that the local node has changed.
    pub fn update(&self, local: &LocalNode) {
        let local = serde_json::to_vec(local).unwrap_or_default();
        // SAFETY: the instance exists until `destroy`. The bytes outlive the call.
        unsafe { self.table.update()(self.instance, Bytes::new(&local)) }
    }

    /// Asks the instance to stop within the grace period `within`, after which it calls `exited`. Only the first
    /// request has any effect.
    pub fn stop(&self, reason: StopReason, within: Duration) {
        let reason = match reason {
            StopReason::Leave => StopCode::LEAVE,
            StopReason::Restart => StopCode::RESTART,
        };
        // SAFETY: the instance exists until `destroy`.
        unsafe { self.table.stop()(self.instance, reason, millis(within)) }
    }

    /// Starts a connector operation. Unless it is cancelled, `completed` is called within the given time.
    ///
    /// `op` is the operation's ID, and must be unique among the operations in flight.
    ///
    /// # Errors
    /// Returns [`NotRunning`] if the instance has exited or isn't a connector. `completed` won't be called.
    pub fn submit(&self, op: u64, operation: &Operation, within: Duration) -> Result<(), NotRunning> {
        let (kind, record) = operation.encode();
        let kind = OperationCode(kind);
        self.calls.expect(op);
        // SAFETY: the instance exists until `destroy`. The bytes outlive the call.
        let code =
            unsafe { self.table.submit()(self.instance, op, kind, Bytes::new(&record), millis(within)) };
        if code != Code::OK {
            self.calls.forget(op);
            return Err(NotRunning);
        }
        Ok(())
    }

    /// Cancels an operation. `completed` won't be called for it.
    pub fn cancel(&self, op: u64) {
        if self.calls.forget(op) {
            // SAFETY: the instance exists until `destroy`.
            unsafe { self.table.cancel()(self.instance, op) }
        }
    }

    /// Frees the instance.
    ///
    /// # Errors
    /// Hands the instance back if its thread is still running.
    pub fn try_destroy(mut self) -> Result<(), Self> {
        if self.destroy() { Ok(()) } else { Err(self) }
    }

    /// Tries to free the instance, and returns whether it has been freed.
    fn destroy(&mut self) -> bool {
        if !self.destroyed {
            // SAFETY: the instance is not used again after OK.
            self.destroyed = unsafe { self.table.destroy()(self.instance) } == Code::OK;
        }
        self.destroyed
    }
}

impl host::Instance for RunningInstance {
    fn update(&self, local: &LocalNode) {
        Self::update(self, local);
    }

    fn stop(&self, reason: StopReason, within: Duration) {
        Self::stop(self, reason, within);
    }

    fn submit(&self, op: u64, operation: &Operation, within: Duration) -> Result<(), NotRunning> {
        Self::submit(self, op, operation, within)
    }

    fn cancel(&self, op: u64) {
        Self::cancel(self, op);
    }

    fn try_destroy(self: Box<Self>) -> Result<(), InstanceHandle> {
        Self::try_destroy(*self).map_err(|running| Box::new(running) as InstanceHandle)
    }
}

impl Drop for RunningInstance {
    fn drop(&mut self) {
        // The thread finishes within microseconds of calling `exited`.
        let checks = if self.calls.has_exited() { DROP_CHECKS_MAX } else { 1 };
        for _ in 0..checks {
            if self.destroy() {
                return;
            }
            thread::park_timeout(DROP_CHECK_INTERVAL);
        }
        // The thread may still call the host.
        leak(Arc::clone(&self.calls));
        tracing::debug!("instance was dropped while its thread runs: its memory is not freed");
    }
}

impl fmt::Debug for RunningInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningInstance").field("exited", &self.calls.has_exited()).finish_non_exhaustive()
    }
}

#[expect(clippy::mem_forget, reason = "the thread may use it at any time")]
fn leak(calls: Arc<dyn RawHostCalls>) {
    std::mem::forget(calls);
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
