//! `[plugins]`: which plugin files may be loaded.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::{inspect::ContentHash, signature::TrustedKey};

/// Limit of `trusted_keys`.
const TRUSTED_KEYS_MAX: usize = 16;

/// `[plugins]`. If it is empty, each file is loaded that only root and the daemon's user can write to.
///
/// # Examples
///
/// ```
/// use cluster_plugin::PluginsConfig;
/// use serde_json::json;
///
/// let config: PluginsConfig = serde_json::from_value(json!({ "lock": "plugins.lock" }))?;
/// assert!(config.requires_approval());
/// assert!(!PluginsConfig::default().requires_approval());
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PluginsConfig {
    /// Lock file, written by `cluster-host plugins lock`. Only the plugin files in it are loaded. With
    /// `trusted_keys`, signed files of other plugins are loaded too. A relative path starts at the directory
    /// of the configuration file.
    #[serde(default)]
    pub lock: Option<PathBuf>,
    /// Public keys of minisign. If there are any, one of them must have signed the lock file, and each plugin
    /// that the lock file does not list.
    #[serde(default, deserialize_with = "trusted_keys")]
    #[schemars(with = "Vec<String>")]
    pub trusted_keys: Vec<TrustedKey>,
    /// Hashes of plugin files that may be loaded. As with `lock`, their owner and mode do not matter, and other files
    /// are refused, except those that were installed with `cluster-host`.
    #[serde(default)]
    #[schemars(with = "Vec<String>")]
    pub sha256: Vec<ContentHash>,
}

impl PluginsConfig {
    /// Whether plugin files need a known hash or a signature.
    #[must_use]
    pub fn requires_approval(&self) -> bool {
        self.lock.is_some() || !self.trusted_keys.is_empty() || !self.sha256.is_empty()
    }

    /// Resolves relative paths from the directory of the configuration file.
    pub fn resolve(&mut self, config_file: &Path) {
        if let (Some(lock), Some(directory)) = (&mut self.lock, config_file.parent()) {
            *lock = directory.join(&lock);
        }
    }
}

fn trusted_keys<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<TrustedKey>, D::Error> {
    let keys = Vec::deserialize(deserializer)?;
    if keys.len() > TRUSTED_KEYS_MAX {
        return Err(D::Error::custom(format_args!(
            "{} keys: at most {TRUSTED_KEYS_MAX} are possible",
            keys.len()
        )));
    }
    Ok(keys)
}
