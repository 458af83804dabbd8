//! Finds a strategy among the plugins that are linked into a program.

use cluster_types::Reason;

use super::loaded_plugin::LoadedPlugin;
use crate::{
    host::{PluginHandle, Strategies},
    interface::guard::keep_program_hook,
    options::config::suggestion,
    runtime::entry::PluginEntry,
    values::export_kind::ExportKind,
};

impl<const N: usize> Strategies for [&'static PluginEntry; N] {
    fn open(&self, name: &str) -> Result<PluginHandle, Reason> {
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
