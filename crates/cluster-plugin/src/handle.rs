//! Plugins and instances, whether they run in this process or in a process of their own.

use std::{fmt, sync::Arc, time::Duration};

use cluster_sdk::{
    ConfigError, ExportKind, LocalNode, Operation, StopReason,
    host::{Export, HostCallbacks, InstanceArgs, LoadedPlugin, NotRunning, PluginError, RunningInstance},
};
use serde_json::Value;

/// A plugin that was loaded, or that can be started in processes of its own.
pub type PluginHandle = Arc<dyn Plugin>;
/// A running strategy or connector.
pub type InstanceHandle = Box<dyn Instance>;

/// Strategies and connectors of one plugin.
pub trait Plugin: fmt::Debug + Send + Sync {
    /// Whether the code runs in processes of its own.
    fn is_isolated(&self) -> bool {
        false
    }

    /// Returns a description of each strategy and connector.
    ///
    /// # Errors
    /// [`PluginError`] if the plugin fails.
    fn describe(&self) -> Result<Vec<Export>, PluginError>;

    /// Returns the errors in the config of a strategy or connector.
    ///
    /// # Errors
    /// [`PluginError`] if the plugin fails.
    fn validate(
        &self,
        kind: ExportKind,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError>;

    /// Starts a strategy or connector. Its calls go to `host`.
    ///
    /// # Errors
    /// [`PluginError`] if the instance cannot be started. A process of its own reports that later, with
    /// [`HostCallbacks::exited`].
    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError>;
}

/// A running strategy or connector.
pub trait Instance: fmt::Debug + Send + Sync {
    /// Sends the new state of the local node.
    fn update(&self, local: &LocalNode);

    /// Requests the end of the instance within a time. [`HostCallbacks::exited`] follows.
    fn stop(&self, reason: StopReason, within: Duration);

    /// Gives a connector an operation. [`HostCallbacks::completed`] follows with the same `op`.
    ///
    /// # Errors
    /// [`NotRunning`] if the instance does not accept operations.
    fn submit(&self, op: u64, operation: &Operation, within: Duration) -> Result<(), NotRunning>;

    /// Cancels an operation.
    fn cancel(&self, op: u64);

    /// Frees the instance, or returns it if it is still running.
    ///
    /// # Errors
    /// The instance itself, if it is still running.
    fn try_destroy(self: Box<Self>) -> Result<(), InstanceHandle>;
}

impl Plugin for LoadedPlugin {
    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        Self::describe(self)
    }

    fn validate(
        &self,
        kind: ExportKind,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        Self::validate(self, kind, name, config, local)
    }

    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError> {
        Ok(Box::new(Self::start(self, start, host)?))
    }
}

impl Instance for RunningInstance {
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
