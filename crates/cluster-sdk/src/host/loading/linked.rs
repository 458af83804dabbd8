//! Opens a plugin that is linked into the program.

use std::sync::Arc;

use super::loaded_plugin::LoadedPlugin;
use crate::{
    host::{Linked, LoadError, PluginHandle},
    interface::panics::keep_program_hook,
    runtime::entry::PluginEntry,
};

impl Linked for PluginEntry {
    fn open(&'static self) -> Result<PluginHandle, LoadError> {
        keep_program_hook();
        Ok(Arc::new(LoadedPlugin::from_entry(self)?))
    }
}
