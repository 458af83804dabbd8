//! `[plugins.NAME]`: the exact version of a plugin.

use std::collections::BTreeMap;

use cluster_sdk::Secret;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::inspect::ContentHash;

/// The pinned plugins, each under the name of its strategy or connector.
pub type PluginsConfig = BTreeMap<String, PluginPin>;

/// Pins a plugin to one version. Name the table after its strategy or connector. Other plugins are unaffected.
///
/// # Examples
///
/// ```
/// use cluster_loader::PluginPin;
/// use serde_json::json;
///
/// let sha256 = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
/// let pin: PluginPin = serde_json::from_value(json!({ "sha256": sha256 }))?;
/// assert_eq!(pin.source, None);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PluginPin {
    /// SHA-256 of the release manifest, which covers every platform, or of the plugin file.
    #[schemars(with = "String")]
    pub sha256: ContentHash,
    /// URL or path that `cluster-host plugins install` fetches; the daemon never does. Omit it if you deploy
    /// the file yourself.
    #[serde(default)]
    pub source: Option<String>,
    /// Bearer token for a private `source`. Only `cluster-host plugins install` reads it.
    #[serde(default)]
    pub token: Option<Secret>,
}
