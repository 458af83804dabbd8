//! Lists the versions in a plugin directory, so that an operator can pin one of them.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use cluster_loader::{ContentHash, ReleaseFile, inspect_content, is_plugin_file, version_hash};
use serde::Serialize;

use super::directory::entries;
use crate::config;

/// One version of a third-party plugin.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Version {
    pub(super) plugin: String,
    pub(super) version: String,
    /// The pin that selects it. If it came from a release, that's the manifest's hash, which covers every platform.
    pub(super) sha256: String,
}

/// Returns the installed versions, sorted by name.
pub(super) fn installed(directories: &[PathBuf]) -> Vec<Version> {
    let mut plugins = BTreeMap::new();
    let mut releases = BTreeMap::new();
    let paths = directories.iter().flat_map(|directory| entries(directory));
    for path in paths.filter(|path| is_plugin_file(path) || version_hash(path).is_some()) {
        match inspect_content(&path) {
            Ok(plugin) if plugin.manifest.is_shipped => {}
            Ok(plugin) => plugins.extend(plugin.content.map(|hash| (hash.to_string(), plugin.manifest))),
            Err(_) => releases.extend(release(&path)),
        }
    }

    let mut versions = Vec::new();
    for (hash, manifest) in plugins {
        let sha256 = releases.remove(&hash).unwrap_or(hash);
        versions.push(Version { plugin: manifest.name, version: manifest.version, sha256 });
    }
    versions.sort();
    versions
}

/// Returns the hash of the plugin file that a release's manifest names, and the manifest's own hash.
fn release(path: &Path) -> Option<(String, String)> {
    let text = path.is_file().then(|| config::read(path))?.ok()?;
    let file = ReleaseFile::from_manifest(text.as_bytes()).ok()?;
    Some((file.sha256.to_string(), ContentHash::of_bytes(text.as_bytes()).to_string()))
}
