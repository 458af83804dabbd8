//! Finds a strategy by its name, for a program whose config file chooses one.

use cluster_core::Reason;

use super::PluginHandle;

/// The strategies that a program can choose from.
///
/// An array of linked plugins implements it, such as `[strategy_gossip::plugin(), strategy_dns::plugin()]`. So does
/// `cluster_loader::PluginRegistry`, which adds the files in a plugin directory.
pub trait Strategies {
    /// Opens the plugin that has a strategy.
    ///
    /// # Errors
    /// Says why there is no such strategy, or why its plugin can't be used, and how to fix that.
    fn open(&self, name: &str) -> Result<PluginHandle, Reason>;
}

#[cfg(feature = "abi")]
impl<const N: usize> Strategies for [&'static crate::abi::PluginEntry; N] {
    fn open(&self, name: &str) -> Result<PluginHandle, Reason> {
        use super::LoadedPlugin;
        use crate::{ExportKind, abi::guard::keep_program_hook, config::suggestion};

        keep_program_hook();
        let mut names = Vec::new();
        for entry in self {
            let plugin = LoadedPlugin::from_entry(entry).map_err(|error| Reason::from_error(&error))?;
            let exports = plugin.describe().map_err(|error| Reason::from_error(&error))?;
            names.extend(exports.into_iter().filter(|it| it.kind == ExportKind::Strategy).map(|it| it.name));
            if names.iter().any(|known| known == name) {
                return Ok(std::sync::Arc::new(plugin));
            }
        }

        let names = Vec::from_iter(names.iter().map(String::as_str));
        Err(Reason::new(format!("no plugin has the strategy {name:?}")).with_help(suggestion(name, &names)))
    }
}
