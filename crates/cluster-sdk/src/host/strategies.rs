//! Finds a strategy by its name, for a program whose config file chooses one.

use cluster_types::Reason;

use super::PluginHandle;

/// The strategies that a program can choose from.
///
/// An array of linked plugins implements it, such as `[strategy_gossip::plugin(), strategy_dns::plugin()]`. So does
/// `cluster_loader::PluginRegistry`, which adds the files in a plugin directory.
pub trait Strategies {
    /// Opens the plugin that has a strategy.
    ///
    /// # Errors
    /// Says why there is no such strategy, or why its plugin can't be used.
    fn open(&self, name: &str) -> Result<PluginHandle, Reason>;
}
