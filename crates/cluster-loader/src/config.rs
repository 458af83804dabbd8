//! `[plugins.NAME]`: the exact version of a plugin.

use std::collections::BTreeMap;

use cluster_sdk::config::{OneOrMany, one_or_many};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, de::Error as _};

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
/// assert_eq!(pin.sha256, [sha256.parse()?]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PluginPin {
    /// SHA-256 of the plugin file, or a list with one hash for each platform. The first that matches a file is used.
    #[serde(deserialize_with = "hashes")]
    #[schemars(with = "OneOrMany<String>")]
    pub sha256: Vec<ContentHash>,
}

fn hashes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<ContentHash>, D::Error> {
    let hashes = one_or_many(deserializer)?;
    if hashes.is_empty() {
        return Err(D::Error::custom("the list is empty, so no file would be loaded; add the file's hash"));
    }
    Ok(hashes)
}
