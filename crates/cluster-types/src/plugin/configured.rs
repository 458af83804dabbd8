//! A strategy or connector together with its options.

use std::fmt;

use serde_json::Value;

use super::{Linked, LoadError, PluginHandle};
use crate::ExportKind;

/// A strategy or connector together with its options, which a program passes to `libcluster`.
///
/// The options are validated when the cluster starts. They may contain secrets, so `Debug` leaves them out.
#[derive(Clone)]
pub struct Configured {
    source: Source,
    kind: ExportKind,
    name: String,
    config: Value,
}

/// Where the code comes from.
#[derive(Clone)]
enum Source {
    Linked(&'static dyn Linked),
    Loaded(PluginHandle),
}

impl Configured {
    /// Selects a strategy or connector from a plugin that is linked into this program.
    ///
    /// `entry` comes from the `plugin()` function that the SDK's `plugin!` and
    /// `export_plugin!` define. If the plugin panics, the program's own panic hook runs.
    #[must_use]
    pub fn linked(
        entry: &'static dyn Linked,
        kind: ExportKind,
        name: impl Into<String>,
        config: Value,
    ) -> Self {
        Self { source: Source::Linked(entry), kind, name: name.into(), config }
    }

    /// Selects a strategy or connector from a plugin that is already open.
    #[must_use]
    pub fn loaded(plugin: PluginHandle, kind: ExportKind, name: impl Into<String>, config: Value) -> Self {
        Self { source: Source::Loaded(plugin), kind, name: name.into(), config }
    }

    /// Returns the plugin that provides the strategy or connector.
    ///
    /// # Errors
    /// Returns a [`LoadError`] if a linked plugin is incompatible.
    pub fn open(&self) -> Result<PluginHandle, LoadError> {
        match &self.source {
            Source::Linked(entry) => entry.open(),
            Source::Loaded(plugin) => Ok(PluginHandle::clone(plugin)),
        }
    }

    /// Returns whether this is a strategy or a connector.
    #[must_use]
    pub fn kind(&self) -> ExportKind {
        self.kind
    }

    /// Returns the strategy's or connector's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the options as the plugin receives them. Inline secrets are in plain text, so don't log the result.
    #[must_use]
    pub fn config(&self) -> &Value {
        &self.config
    }

    /// Returns the options for changing them.
    pub fn config_mut(&mut self) -> &mut Value {
        &mut self.config
    }
}

impl fmt::Debug for Configured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Configured")
            .field("kind", &self.kind)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
