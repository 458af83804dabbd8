//! Finds a strategy by its name, for a program whose config file chooses one.

use super::{Linked, PluginHandle};
use crate::{ExportKind, Reason, suggestion::suggestion};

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

impl<L: Linked, const N: usize> Strategies for [&'static L; N] {
    fn open(&self, name: &str) -> Result<PluginHandle, Reason> {
        let mut names = Vec::new();
        for linked in self {
            let plugin = linked.open().map_err(|error| Reason::from_error(&error))?;
            let exports = plugin.describe().map_err(|error| Reason::from_error(&error))?;
            names.extend(exports.into_iter().filter(|it| it.kind == ExportKind::Strategy).map(|it| it.name));
            if names.iter().any(|known| known == name) {
                return Ok(plugin);
            }
        }

        let names = Vec::from_iter(names.iter().map(String::as_str));
        Err(Reason::new(format!("no plugin has the strategy {name:?}")).with_help(suggestion(name, &names)))
    }
}
