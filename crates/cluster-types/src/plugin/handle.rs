//! A common interface for plugins and their instances, whether they run in this process or in their own.

use std::{fmt, sync::Arc, time::Duration};

use serde_json::Value;

use super::{Export, HostCallbacks, InstanceArgs, LoadError, NotRunning, PluginError};
use crate::{ConfigError, ExportKind, LocalNode, Operation, StopReason, StrategyProperties};

/// A plugin that's ready to start, either here or in separate processes.
pub type PluginHandle = Arc<dyn Plugin>;
/// A running strategy or connector.
pub type InstanceHandle = Box<dyn Instance>;

/// A plugin that is linked into the program, as its `plugin()` function returns it.
pub trait Linked: Sync {
    /// Opens the plugin. If it panics later, the program's own panic hook runs.
    ///
    /// # Errors
    /// [`LoadError`] if the plugin is incompatible.
    fn open(&'static self) -> Result<PluginHandle, LoadError>;
}

/// The strategies and connectors of one plugin.
pub trait Plugin: fmt::Debug + Send + Sync {
    /// Whether the code runs in separate processes.
    fn is_isolated(&self) -> bool {
        false
    }

    /// Returns a description of each strategy and connector.
    ///
    /// # Errors
    /// [`PluginError`] if the plugin fails.
    fn describe(&self) -> Result<Vec<Export>, PluginError>;

    /// Returns the errors in a strategy's or connector's config.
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

    /// Returns a strategy's properties.
    ///
    /// # Errors
    /// [`PluginError`] if the plugin fails, or ignores the question, as the ABI lets it.
    fn properties(
        &self,
        _name: &str,
        _config: &Value,
        _local: &LocalNode,
    ) -> Result<StrategyProperties, PluginError> {
        Ok(StrategyProperties::default())
    }

    /// Starts a strategy or connector. Its calls go to `host`.
    ///
    /// # Errors
    /// [`PluginError`] if the instance cannot be started. If an isolated plugin's process starts but the instance
    /// doesn't, [`HostCallbacks::broke_down`] reports that instead.
    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError>;
}

/// A running strategy or connector.
pub trait Instance: fmt::Debug + Send + Sync {
    /// Tells the instance that the local node has changed.
    fn update(&self, local: &LocalNode);

    /// Asks the instance to stop within the given time, which it may overrun. Once it has ended,
    /// [`HostCallbacks::exited`] or [`HostCallbacks::broke_down`] is called.
    fn stop(&self, reason: StopReason, within: Duration);

    /// Hands an operation to a connector. [`HostCallbacks::completed`] follows with the same `op`.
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
