//! Where a plugin comes from: a file, or this program.

use std::{fmt, path::Path};

use cluster_sdk::{abi::PluginEntry, host::LoadedPlugin};

use crate::{
    error::LoadError,
    inspect::{CodeId, InspectedPlugin, PluginManifest, RejectedPlugin},
};

/// A plugin that is linked into this program.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct BuiltinPlugin {
    /// Entry point of the plugin.
    pub entry: &'static PluginEntry,
    /// Name, version and exports of the plugin.
    pub manifest: PluginManifest,
}

/// A plugin that can be loaded.
///
/// # Examples
///
/// ```
/// use cluster_loader::{PluginRegistry, connectors};
///
/// let registry = PluginRegistry::new().with_builtin(connectors::plugin())?;
/// let source = registry.sources().next().ok_or("no plugin")?;
/// assert_eq!((source.manifest().name.as_str(), source.path()), ("cluster-loader", None));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Copy)]
pub enum Source<'a> {
    /// A plugin file.
    File(&'a InspectedPlugin),
    /// A plugin that is linked into this program.
    Builtin(&'a BuiltinPlugin),
}

impl<'a> Source<'a> {
    /// Returns the plugin's name, version and exports.
    #[must_use]
    pub fn manifest(&self) -> &'a PluginManifest {
        match self {
            Self::File(plugin) => &plugin.manifest,
            Self::Builtin(plugin) => &plugin.manifest,
        }
    }

    /// Whether the plugin is part of this program, or says that it shipped with this very version. That prevents
    /// accidents, but is no defense against a plugin that lies.
    #[must_use]
    pub fn is_shipped(&self) -> bool {
        match self {
            Self::File(plugin) => {
                plugin.manifest.is_shipped && plugin.manifest.version == env!("CARGO_PKG_VERSION")
            }
            Self::Builtin(_) => true,
        }
    }

    /// Returns the identity of the code.
    ///
    /// # Errors
    /// [`RejectedPlugin`] if the file can no longer be read.
    pub fn code_id(&self) -> Result<CodeId, RejectedPlugin> {
        match self {
            Self::File(plugin) => plugin.content_hash().map(CodeId::Content),
            Self::Builtin(_) => Ok(CodeId::BuiltIn),
        }
    }

    /// Returns the path of the file, or `None` for a plugin that is linked into this program.
    #[must_use]
    pub fn path(&self) -> Option<&'a Path> {
        match self {
            Self::File(plugin) => Some(&plugin.path),
            Self::Builtin(_) => None,
        }
    }

    /// Checks that the plugin's function tables match this program's.
    pub(crate) fn check_tables(&self, entry: &'static PluginEntry) -> Result<LoadedPlugin, LoadError> {
        LoadedPlugin::from_entry(entry).map_err(|error| {
            LoadError::Unusable(format!(
                "{self}: {error}; build it with the cluster-sdk of this cluster-host"
            ))
        })
    }
}

impl fmt::Display for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(plugin) => write!(f, "{}", plugin.path.display()),
            Self::Builtin(plugin) => write!(f, "the built-in {}", plugin.manifest.name),
        }
    }
}
