//! The manifest of a plugin's release: a TOML file that lists the plugin file and its hash for each platform.
//!
//! Pinning the manifest's hash lets one config file cover machines of different platforms.

use std::collections::BTreeMap;

use cluster_sdk::abi::handshake::TARGET;
use serde::Deserialize;

use crate::inspect::ContentHash;

/// The largest manifest that is accepted. A real one has about 150 bytes per platform.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 64 * 1024;

/// A manifest's entry for one platform.
#[derive(Debug, Deserialize)]
#[non_exhaustive]
pub struct ReleaseFile {
    /// Name of the plugin file, which is published next to the manifest.
    pub file: String,
    /// Hash of that file.
    pub sha256: ContentHash,
}

/// Why a manifest has no file for this machine.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The bytes are something else, such as a login page.
    #[error("neither a plugin nor a manifest: {0}; check the address")]
    Invalid(String),
    /// The release has only these targets.
    #[error("the release has no file for {TARGET}, only for {0:?}; build the plugin from its source")]
    OtherTargets(Vec<String>),
}

/// Later versions may add keys, so unknown ones are allowed.
#[derive(Deserialize)]
struct ReleaseManifest {
    targets: BTreeMap<String, ReleaseFile>,
}

impl ReleaseFile {
    /// Parses a manifest in TOML, and returns its entry for this machine.
    ///
    /// # Errors
    /// [`ReleaseError`] if it isn't a manifest, or has no such entry.
    pub fn from_manifest(bytes: &[u8]) -> Result<Self, ReleaseError> {
        if bytes.len() as u64 > MANIFEST_BYTES_MAX {
            return Err(ReleaseError::Invalid("it is too large".to_owned()));
        }

        let ReleaseManifest { mut targets } =
            toml::from_slice(bytes).map_err(|error| ReleaseError::Invalid(error.message().to_owned()))?;
        targets.remove(TARGET).ok_or_else(|| ReleaseError::OtherTargets(targets.into_keys().collect()))
    }
}
